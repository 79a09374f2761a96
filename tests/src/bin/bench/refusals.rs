//! The time and the memory that `kvctl import` needs to refuse the worst files of each format.

use std::{
    fs,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use holdfast_client::formats::limits::{FILE_BYTES, LINES, VALUES};
use holdfast_tests::{figures, harness::binaries};

/// How a file of a format begins, names a text (`#` is a number, `*` the text), goes wrong, and ends.
struct Shape {
    format: &'static str,
    begin: &'static str,
    line: &'static str,
    wrong: &'static str,
    end: &'static str,
    /// What takes the most memory for its size.
    dense: &'static [&'static str],
}

pub(crate) fn measure() -> anyhow::Result<()> {
    let title = "Refusal of the largest and densest files: the worst of each format";
    figures::table(title, &["format", "time", "memory"]);
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("file");
    for shape in &SHAPES {
        let (mut longest, mut largest) = (Duration::ZERO, 0);
        for body in bodies(shape) {
            fs::write(&path, [shape.begin, &body, shape.wrong, shape.end].concat())?;
            let mut command = Command::new(binaries::kvctl());
            command
                .arg("import")
                .arg(&path)
                .args(["--prefix", "a", "--format", shape.format]);
            let (took, kilobytes) = refuse(&mut command)?;
            (longest, largest) = (longest.max(took), largest.max(kilobytes));
        }
        let (time, memory) = (
            figures::rounded(longest.as_secs_f64(), "s"),
            format!("{} MB", largest * 1024 / 1_000_000),
        );
        figures::row(&[&format!("`{}`", shape.format), &time, &memory]);
    }
    Ok(())
}

/// Files just within the limits, whose problem is at their end, and files that exceed one.
fn bodies(shape: &Shape) -> impl Iterator<Item = String> {
    let room = FILE_BYTES - 1024;
    let texts = move |count: usize| -> String {
        let line = shape
            .line
            .replace('*', &"x".repeat(room / count - shape.line.len() - 8));
        (0..count)
            .map(|number| line.replace('#', &number.to_string()))
            .collect()
    };
    let dense = shape.dense.iter().map(move |piece| {
        let most = if piece.contains('\n') {
            LINES - 9
        } else {
            usize::MAX
        };
        let pieces = (0..most).map(|number| piece.replace('#', &number.to_string()));
        let mut length = 0;
        pieces
            .take_while(|piece| {
                length += piece.len();
                length < room
            })
            .collect()
    });
    [VALUES - 100, VALUES * 5 / 7, 100, 1]
        .into_iter()
        .map(texts)
        .chain(dense)
}

/// Also returns the peak of the resident memory, in KiB.
fn refuse(command: &mut Command) -> anyhow::Result<(Duration, u64)> {
    let began = Instant::now();
    let mut child = command.stderr(Stdio::null()).spawn()?;
    let mut peak = 0;
    loop {
        if let Some(status) = child.try_wait()? {
            anyhow::ensure!(status.code() == Some(1), "{command:?} ended with {status}");
            return Ok((began.elapsed(), peak));
        }
        let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        peak = line
            .and_then(|line| line.trim_end_matches("kB").trim().parse().ok())
            .unwrap_or(peak);
        std::thread::sleep(Duration::from_millis(2));
    }
}

const SHAPES: [Shape; 9] = [
    Shape {
        format: "json",
        begin: "{",
        line: "\"k#\":\"*\",\n",
        wrong: "\"z\":1e999",
        end: "}",
        dense: &["\"k#\":{\"a\":{}},", "\"k#\":[1,1,1,1,1,1,1,1,1],", "/**/"],
    },
    Shape {
        format: "yaml",
        begin: "a: &a {b: 1}\n",
        line: "k#: *\n",
        wrong: "\nz: .nan\n",
        end: "",
        dense: &[
            "k#: {<<: *a}\n",
            "k#: &k# 2001-01-01 10:00:00\n",
            "[1],",
            "a ",
        ],
    },
    Shape {
        format: "toml",
        begin: "",
        line: "k# = \"*\"\n",
        wrong: "\nz = nan\n",
        end: "",
        dense: &[
            "k#.a.a.a.a.a.a.a=1\n",
            "[k#]\na=1\n",
            "k#={a=1}\n",
            "= = = = = = = = = = =\n",
            "[1,",
        ],
    },
    Shape {
        format: "env",
        begin: "",
        line: "k#=*\n",
        wrong: "\nz z\n",
        end: "",
        dense: &["k#=json:[1,1,1,1]\n", "a__"],
    },
    Shape {
        format: "properties",
        begin: "",
        line: "k#=*\n",
        wrong: "\nz=\\u\n",
        end: "",
        dense: &["\\\\\\\n", "a."],
    },
    Shape {
        format: "ini",
        begin: "[PHP]\n",
        line: "k#=*\n",
        wrong: "\n[z\n",
        end: "",
        dense: &["[k#]\n", "a=1\n", "[not closed\n", "a/"],
    },
    Shape {
        format: "reg",
        begin: "Windows Registry Editor Version 5.00\n[HKEY_USERS\\A]\n",
        line: "\"k#\"=\"*\"\n",
        wrong: "\nz\n",
        end: "",
        dense: &[
            "[HKEY_USERS\\k#\\a\\a\\a\\a\\a\\a]\n",
            "[-HKEY_USERS\\A\\k#]\n",
        ],
    },
    Shape {
        format: "dotnet",
        begin: "<appSettings>",
        line: "<add key='k#' value='*'/>\n",
        wrong: "<add/>",
        end: "</appSettings>",
        dense: &["<clear/>", "<a>", "&amp;"],
    },
    Shape {
        format: "consul",
        begin: "[",
        line: "{\"key\":\"k#\",\"x\":\"*\"},\n",
        wrong: "{\"key\":\"z\",\"value\":\"?\"}",
        end: "]",
        dense: &["{\"key\":\"\"},"],
    },
];
