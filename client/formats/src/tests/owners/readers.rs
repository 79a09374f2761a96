//! The programs that own files.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::name;

/// The values that a program reads, by key.
pub(super) type Reading = BTreeMap<String, String>;

#[derive(Debug)]
pub(super) enum Reader {
    Php,
    Mysql,
    Samba,
    /// Holds the name of the format to read.
    Python(&'static str),
    Java,
    /// With the folder in which it was built.
    Dotnet(TempDir),
}

impl Reader {
    pub(super) fn dotnet() -> Self {
        let folder = tempfile::tempdir().unwrap();
        for name in ["Read.cs", "read.csproj"] {
            fs::copy(source(name), folder.path().join(name)).unwrap();
        }
        let arguments = "build --disable-build-servers --source . --output bin";
        output(dotnet(folder.path()).args(arguments.split(' ')));
        Self::Dotnet(folder)
    }

    /// Whether its values are the texts themselves.
    pub(super) fn reads_text(&self) -> bool {
        matches!(self, Self::Php | Self::Mysql | Self::Python("ini"))
    }

    /// `None` for each file that it refuses.
    pub(super) fn read(&self, files: &[String]) -> Vec<Option<Reading>> {
        self.read_in(tempfile::tempdir().unwrap().path(), files)
    }

    pub(super) fn read_in(&self, folder: &Path, files: &[String]) -> Vec<Option<Reading>> {
        let paths: Vec<_> = (0..files.len())
            .map(|index| folder.join(format!("{index}.cnf")))
            .collect();
        for (path, text) in paths.iter().zip(files) {
            fs::write(path, text).unwrap();
        }
        let program = |name: &str, script: &str| {
            let mut command = Command::new(name);
            command.arg(source(script));
            command
        };
        let mut command = match self {
            Self::Mysql => return paths.iter().map(|path| mysql(path)).collect(),
            Self::Samba => return paths.iter().map(|path| samba(path)).collect(),
            Self::Php => program("php", "read.php"),
            Self::Python(_) => program("/usr/bin/python3", "read.py"),
            Self::Java => program("java", "Read.java"),
            Self::Dotnet(built) => dotnet(built.path()),
        };
        match self {
            Self::Python(format) => command.arg(format),
            Self::Dotnet(_) => command.arg("bin/read.dll"),
            _ => &mut command,
        };
        type Pairs = Vec<(Vec<String>, String)>;
        let files: Vec<Option<Pairs>> = serde_json::from_str(&output(command.args(paths))).unwrap();
        let reading = |pairs: Pairs| {
            pairs
                .into_iter()
                .map(|(names, value)| (name::join(names.iter()), value))
                .collect()
        };
        files.into_iter().map(|pairs| pairs.map(reading)).collect()
    }
}

/// What the server gets. Of an option that is given twice, it has all values, in their order.
fn mysql(path: &Path) -> Option<Reading> {
    let mut command = Command::new("my_print_defaults");
    let output = command
        .arg(format!("--defaults-file={}", path.display()))
        .arg("mysqld")
        .output()
        .unwrap();
    let printed = format!("\n{}", String::from_utf8_lossy(&output.stdout));
    let mut reading = Reading::new();
    for option in printed.strip_suffix('\n')?.split("\n--").skip(1) {
        let (name, value) = option.split_once('=').unwrap_or((option, "<none>"));
        let all = reading.entry(format!("mysqld/{}", name::encode(name)));
        all.and_modify(|all| *all = format!("{all}|{value}"))
            .or_insert(value.to_owned());
    }
    output.status.success().then_some(reading)
}

/// The settings that differ from the defaults.
fn samba(path: &Path) -> Option<Reading> {
    let output = Command::new("testparm")
        .arg("--suppress-prompt")
        .arg(path)
        .output()
        .unwrap();
    let mut reading = Reading::new();
    let mut section = "";
    let printed = String::from_utf8_lossy(&output.stdout);
    for line in printed.split('\n') {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
        } else if let Some((name, value)) = line
            .strip_prefix('\t')
            .and_then(|line| line.split_once(" = "))
        {
            reading.insert(name::join([section, name].iter()), value.to_owned());
        }
    }
    // What it adds to every file, and to shares without a path.
    reading.retain(|key, _| !key.starts_with("global/idmap") && !key.ends_with("/available"));
    (!printed.is_empty()).then_some(reading)
}

fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/readers")
        .join(name)
}

fn dotnet(folder: &Path) -> Command {
    let mut command = Command::new("dotnet");
    command.current_dir(folder).env("DOTNET_CLI_HOME", folder);
    command
        .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1")
        .env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
    command
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let [printed, said] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(
        output.status.success(),
        "{:?}: {said}{printed}",
        command.get_program()
    );
    printed.into_owned()
}
