//! What is imported: a file, standard input, or a folder with a file for each key.

use std::{io::Read as _, path::Path};

use holdfast_client::formats::{self, FileContent, FileFormat, InvalidFile, ReadOptions};
use holdfast_client::guarded_fs;

use crate::error::CommandError;

/// Reads a file. The format is detected if none is given.
pub(crate) fn read(
    path: &Path,
    format: Option<FileFormat>,
    options: &ReadOptions,
) -> Result<FileContent, CommandError> {
    let name = path.display();
    let invalid = |invalid: InvalidFile| {
        CommandError::failed(format!("{name}: nothing was imported: {invalid}"))
    };
    if path.is_dir() {
        if format.is_some() {
            return Err(CommandError::usage(format!(
                "{name} is a folder, in which each file is the value of one key; leave out --format"
            )));
        }
        let mut files = Vec::new();
        read_folder(path, "", &mut files)?;
        let mut content = FileContent::default();
        content.document = formats::from_files(files).map_err(invalid)?;
        return Ok(content);
    }
    let bytes = match path.as_os_str() == "-" {
        true => {
            let mut bytes = Vec::new();
            std::io::stdin().read_to_end(&mut bytes).map(|_| bytes)
        }
        false => guarded_fs::read(path),
    };
    let bytes = bytes.map_err(|error| unreadable(path, &error))?;
    let format = format.or_else(|| FileFormat::detect(path, &bytes));
    let format = format.ok_or_else(|| {
        CommandError::usage(format!(
            "cannot tell the format from the name {name}; add --format"
        ))
    })?;
    formats::read_file(&bytes, format, options).map_err(invalid)
}

/// Folders below become parts of the keys. Names that begin with `..` are left out: Kubernetes keeps the versions of a
/// mounted volume in them, and links to the current one.
fn read_folder(
    folder: &Path,
    above: &str,
    files: &mut Vec<(String, Vec<u8>)>,
) -> Result<(), CommandError> {
    let failed = |error| unreadable(folder, &error);
    let entries = std::fs::read_dir(folder).map_err(failed)?;
    let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(failed)?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let name = entry.file_name().into_string().map_err(|_| {
            let name = path.display();
            CommandError::failed(format!("the name {name} is not UTF-8; rename the file"))
        })?;
        if name.starts_with("..") {
            continue;
        }
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder {
            read_folder(&path, &format!("{above}{name}/"), files)?;
        } else if path.is_file() {
            let content = guarded_fs::read(&path).map_err(|error| unreadable(&path, &error))?;
            files.push((format!("{above}{name}"), content));
        }
    }
    Ok(())
}

fn unreadable(path: &Path, error: &std::io::Error) -> CommandError {
    CommandError::usage(format!("could not read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_of_a_folder_is_a_key() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        std::fs::create_dir_all(at("..2026_01/x")).unwrap();
        std::fs::create_dir(at("tls")).unwrap();
        std::fs::write(at("..2026_01/port"), "8080\n").unwrap();
        std::os::unix::fs::symlink("..2026_01/port", at("port")).unwrap();
        std::fs::write(at("tls/a@b"), b"\xff\0").unwrap();
        let content = read(folder.path(), None, &ReadOptions::default()).unwrap();
        let found: Vec<_> = content
            .document
            .entries
            .iter()
            .map(|parameter| (parameter.key.as_str(), parameter.value.to_canonical()))
            .collect();
        assert_eq!(
            found,
            [
                ("port", b"8080\n".as_slice().into()),
                ("tls/a%40b", b"\xff\0".as_slice().into())
            ]
        );
    }
}
