//! Shares of a recovery key: written, shown, printed and read.
//!
//! Invariant: these commands send no share over the network, and every copy in memory is wiped.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_os::guarded_fs;
use holdfast_seal::{
    RecoveryKey, SetId, Share, Split,
    share::{self, PRINTED_HEADING},
};
use zeroize::Zeroizing;

use crate::{
    error::CommandError,
    plaintext::{read_file, write_output, write_private},
    prompt::Prompt,
};

/// The name of a set of shares, with which each of its shares begins.
pub(super) fn set_name(set: &[u8]) -> String {
    match set.try_into() {
        Ok(set) => SetId::from_bytes(set).to_string(),
        Err(_) => hex::encode(set),
    }
}

/// Writes one file per share, readable only by its owner. If one fails, none is left.
pub(super) fn write_files(shares: &[Share], folder: &Path) -> Result<Vec<PathBuf>, CommandError> {
    guarded_fs::create_dir_all(folder, 0o777).map_err(|error| {
        CommandError::failed(format!(
            "could not create {}: {error}; no recovery key was created",
            folder.display()
        ))
    })?;
    let mut written = Vec::new();
    for share in shares {
        let path = folder.join(format!("{}.share", name(share)));
        let mut text = Zeroizing::new(Vec::with_capacity(SHARE_CAPACITY));
        text.extend_from_slice(share.to_text().expose());
        text.push(b'\n');
        if let Err(error) = write_private(&path, &text) {
            remove_files(&written);
            return Err(CommandError::failed(format!(
                "could not write {}: {error}; no recovery key was created",
                path.display()
            )));
        }
        written.push(path);
    }
    Ok(written)
}

/// Deletes the files of [`write_files`] after the cluster has rejected the recovery key.
pub(super) fn remove_files(paths: &[PathBuf]) {
    for path in paths {
        // Shares of an unused key are harmless if they stay.
        let _ = guarded_fs::entry(path).and_then(fs::remove_file);
    }
}

/// Shows each share separately on the alternate screen, which is cleared when Enter is pressed.
pub(super) fn show_one_by_one(shares: &[Share], prompt: Prompt) -> Result<(), CommandError> {
    for share in shares {
        let mut text = heading(share);
        text.push_str("\n\n");
        text.push_str(&in_lines(share));
        text.push_str(
            "\n\nWrite it down or print it, for one person only. It is not shown again.\nPress \
             Enter when you have stored it; the screen is then cleared.",
        );
        prompt.show_on_alternate_screen(&text)?;
    }
    Ok(())
}

/// Prints all shares to standard output.
pub(super) fn print_all(shares: &[Share]) -> Result<(), CommandError> {
    for share in shares {
        let mut text = heading(share);
        text.push('\n');
        text.push_str(&in_lines(share));
        text.push_str("\n\n");
        write_output(text.as_bytes())?;
    }
    Ok(())
}

/// Combines the good shares in these files, and warns of the others.
pub(super) fn combine_files(
    paths: &[PathBuf],
    warn: impl FnMut(String),
) -> Result<RecoveryKey, CommandError> {
    let files = paths.iter().map(|path| read_file(path));
    let files = files.collect::<Result<Vec<_>, _>>()?;
    let mut texts = Vec::new();
    let mut places = Vec::new();
    for (file, path) in files.iter().zip(paths) {
        for (text, number) in share::entries(file.expose()).into_iter().zip(1..) {
            texts.push(text);
            places.push(format!("{}: entry {number}", path.display()));
        }
    }
    let mut wrong = Vec::new();
    let key = RecoveryKey::of_texts(&texts, |position, why| {
        wrong.push(format!("{} was left out: {why}", places[position]));
    });
    if key.is_err() && !wrong.is_empty() {
        return Err(CommandError::usage(not_verified(wrong.join("; "))));
    }
    wrong.into_iter().for_each(warn);
    key.map_err(|error| CommandError::failed(not_verified(error)))
}

/// Asks for shares without echo, until enough are good or the line is empty.
pub(super) fn combine_typed(prompt: Prompt, split: Split) -> Result<RecoveryKey, CommandError> {
    let ask = |missing: Option<u8>| match missing.unwrap_or(split.threshold()) {
        1 => prompt.ask_secret("Last share (not shown): "),
        missing => prompt.ask_secret(&format!("Share, {missing} more needed (not shown): ")),
    };
    RecoveryKey::of_entries(ask, |warning| drop(prompt.print(warning)))?
        .map_err(|why| CommandError::failed(not_verified(why)))
}

fn not_verified(why: impl std::fmt::Display) -> String {
    format!("{why}; the recovery key was not verified")
}

fn name(share: &Share) -> String {
    format!(
        "{}-{}-of-{}",
        share.set(),
        share.index(),
        share.split().shares()
    )
}

fn heading(share: &Share) -> Zeroizing<String> {
    let split = share.split();
    let mut text = Zeroizing::new(String::with_capacity(HEADING_CAPACITY));
    text.push_str(&format!(
        "{PRINTED_HEADING}{} of {}, set {}; any {} shares recover the keyring",
        share.index(),
        split.shares(),
        share.set(),
        split.threshold()
    ));
    text
}

/// The share's text with a few groups per line, which is easier to copy by hand.
fn in_lines(share: &Share) -> Zeroizing<String> {
    let text = share.to_text();
    let mut lines = Zeroizing::new(String::with_capacity(SHARE_CAPACITY));
    let mut groups = 0;
    for byte in text.expose() {
        lines.push(char::from(*byte));
        if *byte == b'-' {
            groups += 1;
            if groups % GROUPS_PER_LINE == 0 {
                lines.push('\n');
            }
        }
    }
    lines
}

const GROUPS_PER_LINE: usize = 6;
/// Bytes for a share's text with line breaks. Buffers are allocated once, so that every copy is wiped.
const SHARE_CAPACITY: usize = 256;
/// Bytes for a share's text, its heading and instructions.
const HEADING_CAPACITY: usize = 1024;

#[cfg(test)]
mod tests {
    use holdfast_seal::OsRandom;

    use super::*;

    fn create_set(shares: u8, threshold: u8) -> (RecoveryKey, Vec<Share>) {
        let split = Split::new(shares, threshold).unwrap();
        RecoveryKey::split_new(&mut OsRandom, split)
    }

    #[test]
    fn enough_share_files_restore_the_key() {
        let folder = tempfile::tempdir().unwrap();
        let (key, shares) = create_set(3, 2);
        let out = folder.path().join("out");
        let files = write_files(&shares, &out).unwrap();
        assert_eq!(files.len(), 3);
        let again = combine_files(&files[1..], drop).unwrap();
        assert_eq!(again.set(), key.set());
        let failure = format!("{:?}", combine_files(&files[..1], drop).unwrap_err());
        assert!(failure.contains("was not verified"), "{failure}");
        // Existing files are never overwritten.
        assert!(write_files(&shares, &out).is_err());
        assert!(files.iter().all(|file| file.exists()));
        remove_files(&files);
        assert_eq!(fs::read_dir(&out).unwrap().count(), 0);
    }

    #[test]
    fn typo_is_reported_by_group_number_without_the_share() {
        let folder = tempfile::tempdir().unwrap();
        let (_, shares) = create_set(3, 2);
        let files = write_files(&shares, folder.path()).unwrap();
        let text = fs::read_to_string(&files[0]).unwrap();
        let mut groups: Vec<_> = text.trim().split('-').map(str::to_owned).collect();
        groups[3] = if groups[3].starts_with('7') {
            groups[3].replacen('7', "8", 1)
        } else {
            format!("7{}", &groups[3][1..])
        };
        fs::write(&files[0], groups.join("-")).unwrap();
        let failure = format!("{:?}", combine_files(&files[..2], drop).unwrap_err());
        assert!(failure.contains("group 3"), "{failure}");
        let mut warning = String::new();
        combine_files(&files, |text| warning += &text).unwrap();
        assert!(warning.starts_with(files[0].to_str().unwrap()), "{warning}");
        for group in groups {
            assert!(!failure.contains(&group) || group == "HFS1", "{failure}");
        }
    }

    #[test]
    fn printed_shares_are_read_with_and_without_their_headings() {
        let folder = tempfile::tempdir().unwrap();
        let files = [folder.path().join("shares.txt")];
        let (key, shares) = create_set(3, 2);
        let bare = |share| format!("# ---\n{}\n", *in_lines(share));
        let printed = |share| format!("{}\n{}\n\n", *heading(share), *in_lines(share));
        for text in [
            String::from_iter(shares.iter().map(bare)),
            String::from_iter(shares.iter().map(printed)).replace('\n', "\r\n"),
        ] {
            fs::write(&files[0], text).unwrap();
            let again = combine_files(&files, |warning| panic!("{warning}"));
            assert_eq!(again.unwrap().set(), key.set());
        }
    }

    #[test]
    fn share_with_line_breaks_parses() {
        let (_, shares) = create_set(2, 2);
        let lines = in_lines(&shares[0]);
        assert!(lines.lines().count() == 3 && lines.lines().all(|line| line.len() < 45));
        let again = Share::parse(&lines).unwrap();
        assert_eq!(again.to_text().expose(), shares[0].to_text().expose());
        let name = set_name(shares[0].set().as_bytes());
        assert!(heading(&shares[0]).contains(&name));
    }
}
