//! The audit logs in a backup: for each segment the member's id, the segment's first record and its length (8 bytes each,
//! big-endian) and its content; then 24 zeros.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read, Write},
    path::Path,
};

use holdfast_proto::NodeId;

use super::{
    copy_folder,
    files::{self, SegmentFile},
    segment,
};

/// Writes the log of the node `own` in `folder`, and its copies of these members' logs. A file that cannot be read must not
/// prevent a backup; it shows as a gap.
pub fn write(
    folder: &Path,
    own: NodeId,
    members: impl Iterator<Item = NodeId>,
    to: &mut dyn Write,
) -> io::Result<()> {
    for member in members {
        let list = |folder: &Path| segment::list(folder).unwrap_or_default();
        let mut segments = BTreeMap::from_iter(list(&copy_folder(folder, member)));
        if member == own {
            // The copy of the own log has what was fetched after damage. The original may have grown since.
            let size = |path: &Path| path.metadata().map_or(0, |it| it.len());
            for (first, path) in list(folder) {
                if segments
                    .get(&first)
                    .is_none_or(|copy| size(copy) < size(&path))
                {
                    segments.insert(first, path);
                }
            }
        }
        for (first, path) in segments {
            let Ok(bytes) = fs::read(path) else {
                continue;
            };
            to.write_all(
                [member.0, first, bytes.len() as u64]
                    .map(u64::to_be_bytes)
                    .as_flattened(),
            )?;
            to.write_all(&bytes)?;
        }
    }
    to.write_all(&[0; 24])
}

/// Reads past the logs. With a folder, stores them as the copies in it.
pub fn read(from: &mut dyn Read, folder: Option<&Path>) -> io::Result<()> {
    loop {
        let mut numbers = [[0; 8]; 3];
        from.read_exact(numbers.as_flattened_mut())?;
        let [member, first, length] = numbers.map(u64::from_be_bytes);
        if member == 0 {
            return Ok(());
        }
        let mut content = (&mut *from).take(length);
        let Some(folder) = folder.map(|folder| copy_folder(folder, NodeId(member))) else {
            io::copy(&mut content, &mut io::sink())?;
            continue;
        };
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes)?;
        files::create_folder(&folder)?;
        let path = folder.join(segment::name_of(first));
        // Left by an interrupted restore.
        drop(fs::remove_file(&path));
        SegmentFile::create(&path, &bytes)?;
    }
}
