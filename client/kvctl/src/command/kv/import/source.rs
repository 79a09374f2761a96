//! What is imported: a file, standard input, or a folder with a file for each key.

use std::{
    fmt::Display,
    io::{self, Read},
    path::Path,
};

use holdfast_client::{
    Value,
    formats::{
        self, Dialect, Document, FileContent, FileFormat, FileWarning, Parameter, SettingsFile,
        TextEncoding, WarningReason, import_prefix,
    },
};
use holdfast_formats::signatures::{self, Recognised};
use holdfast_model::layer::null_mark;
use holdfast_os::guarded_fs;

use super::folder;
use crate::{error::CommandError, output::Output};

/// How to read a file, in every command that takes one.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct FileArguments {
    /// File format: json, yaml, toml, env, properties, ini, reg, dotnet (web.config, app.config), consul (`consul kv
    /// export`) or etcd (`etcdctl get -w json`) [default: by the file's name and beginning]
    #[arg(long, requires = "file")]
    pub(crate) format: Option<FileFormat>,

    /// Program that reads the file: php, mysql, samba or python for INI, yaml-1.1 or yaml-1.2 for YAML [default: by the
    /// file's name and content]
    #[arg(long, requires = "file")]
    pub(crate) dialect: Option<Dialect>,

    /// Encoding of the file, such as windows-1252 [default: UTF-8 or UTF-16, whichever it is]
    #[arg(long, value_name = "NAME", requires = "file")]
    pub(crate) encoding: Option<TextEncoding>,

    /// Read the file even if it looks encrypted, unfinished, or like the export of another store
    #[arg(long, requires = "file")]
    pub(crate) as_is: bool,
}

/// A file that was read, or a folder.
pub(crate) struct Source {
    pub(crate) content: FileContent,
    /// For reading the file again in another way.
    pub(crate) file: Option<(SettingsFile, Vec<u8>)>,
}

impl FileArguments {
    /// `root` is the registry key for which the prefix stands.
    pub(crate) fn read(
        &self,
        path: &Path,
        prefix: &str,
        root: Option<String>,
    ) -> Result<Source, CommandError> {
        if path.is_dir() {
            let content = self.read_folder(path)?;
            return Ok(Source {
                content,
                file: None,
            });
        }
        let bytes = if path.as_os_str() == "-" {
            read_up_to(io::stdin(), formats::limits::FILE_BYTES)
        } else {
            guarded_fs::open(path).and_then(|file| read_up_to(file, formats::limits::FILE_BYTES))
        };
        let bytes = bytes.map_err(|error| unreadable(path, &error))?;
        self.parse(path, bytes, prefix, root)
    }

    /// Like [`Self::read`], for the content of a file. `path` is only its name.
    pub(crate) fn parse(
        &self,
        path: &Path,
        bytes: Vec<u8>,
        prefix: &str,
        root: Option<String>,
    ) -> Result<Source, CommandError> {
        let file = self.describe(path, &bytes, prefix, root);
        // First, because --format would not help.
        if !self.as_is {
            signatures::check_settings(&bytes, file.as_ref().ok())
                .map_err(|found| not_settings(path, found))?;
        }
        let file = file?;
        Ok(Source {
            content: file
                .read(&bytes)
                .map_err(|invalid| refused(path, invalid))?,
            file: Some((file, bytes)),
        })
    }

    /// The format is detected if none is given.
    pub(crate) fn describe(
        &self,
        path: &Path,
        bytes: &[u8],
        prefix: &str,
        root: Option<String>,
    ) -> Result<SettingsFile, CommandError> {
        let format = self.format.or_else(|| FileFormat::detect(path, bytes));
        let format = format
            .or(self.dialect.map(Dialect::format))
            .ok_or_else(|| {
                let name = path.display();
                CommandError::usage(format!(
                    "cannot tell the format from the name {name}; name the format (--format in `kvctl`)"
                ))
            })?;
        if let Some(dialect) = self.dialect.filter(|dialect| dialect.format() != format) {
            return Err(CommandError::usage(format!(
                "{dialect} is a dialect of {}, but the format is {format}; leave out the dialect, or name the format \
                 (--dialect and --format in `kvctl`)",
                dialect.format()
            )));
        }
        let mut file = SettingsFile::new(format);
        file.dialect = self.dialect;
        file.encoding = self.encoding;
        file.path = path.to_owned();
        file.prefix = import_prefix(prefix);
        file.registry_root = root;
        Ok(file)
    }

    fn read_folder(&self, path: &Path) -> Result<FileContent, CommandError> {
        if self.format.is_some() || self.dialect.is_some() {
            return Err(CommandError::usage(format!(
                "{} is a folder, in which each file is the value of one key; leave out --format and --dialect",
                path.display()
            )));
        }
        let mut content = FileContent::default();
        content.document = folder::read(path, self.as_is)?;
        Ok(content)
    }
}

/// Takes the settings of a file, with a mark for each `null`.
pub(crate) fn take_document(content: &mut FileContent) -> Document {
    let mut document = std::mem::take(&mut content.document);
    document
        .entries
        .extend(content.nulls.iter().map(|field| Parameter {
            key: null_mark(field),
            value: Value::Json("null".to_owned()),
            line: None,
        }));
    document
}

/// Names what is left out, or what other programs would read differently.
pub(crate) fn warn(output: &Output, content: &FileContent) {
    if !content.variables.is_empty() {
        output.warn(format_args!(
            "variables are kept as they are written, ${{NAME}}: {}; exports quote them where they can, so write their \
             values instead unless your program replaces them in any text",
            content.variables.join(", ")
        ));
    }
    if !content.comments.is_empty() {
        output.warn(format_args!(
            "; and # inside a line are part of the value: {}; give comments lines of their own",
            content.comments.join(", ")
        ));
    }
    warn_about(output, &content.warnings);
}

/// One warning for each reason, with the option that ends it.
pub(crate) fn warn_about(output: &Output, warnings: &[FileWarning]) {
    for (reason, sentence) in FileWarning::summarize(warnings) {
        let advice = match reason {
            WarningReason::Dialects => {
                "; name your program as the dialect (--dialect in `kvctl`): php, mysql, samba or python; for another program, \
                 samba changes the fewest characters"
            }
            WarningReason::YamlVersions => {
                "; put them in quotes, or name the dialect (--dialect in `kvctl`): yaml-1.1 (PyYAML, Ansible, SnakeYAML) or yaml-1.2"
            }
            WarningReason::Spelling => {
                "; put them in quotes if your program reads them as text, as .NET does"
            }
            WarningReason::SameSetting => "; delete all but one",
            WarningReason::Marker => "; --plain writes them without",
            WarningReason::Order => "; compare an export with your file before you use it",
            WarningReason::TooLarge => "; export longer prefixes to import them again",
            _ => "",
        };
        output.warn(format_args!("{sentence}{advice}"));
    }
}

/// One byte more than the limit is enough for a refusal.
pub(super) fn read_up_to(source: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn refused(path: &Path, why: impl Display) -> CommandError {
    CommandError::failed(format!("{}: nothing was imported: {why}", path.display()))
}

pub(super) fn not_settings(path: &Path, found: Recognised) -> CommandError {
    refused(
        path,
        format_args!("{found} (if that is a mistake, run `kvctl` with --as-is)"),
    )
}

pub(super) fn unreadable(path: &Path, error: &std::io::Error) -> CommandError {
    CommandError::unreadable(path.display(), error)
}
