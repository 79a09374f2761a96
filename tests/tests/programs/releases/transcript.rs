//! The exit codes and outputs of a script's lines, and their comparison with those of other programs.

use std::{fs, path::Path};

use holdfast_tests::releases;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::shell::Shell;

/// One line of a script with its result.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) line: String,
    code: Option<i32>,
    /// The JSON documents, or else the text.
    pub(super) output: Value,
}

impl Step {
    async fn run(shell: &mut Shell, line: &str) -> (Self, String) {
        let ran = shell.run(line).await;
        let documents = serde_json::Deserializer::from_str(&ran.stdout).into_iter();
        let documents: Result<Vec<Value>, _> = documents.collect();
        let step = Self {
            line: line.to_owned(),
            code: ran.code,
            output: documents.map_or(Value::String(ran.stdout), Value::Array),
        };
        (step, ran.stderr)
    }

    /// Runs the line again, and describes the differences. Fields in `varying` need only the same type.
    pub(super) async fn repeat(&self, shell: &mut Shell, varying: &[&str]) -> Option<String> {
        let (now, said) = Self::run(shell, &self.line).await;
        let mut found = Vec::new();
        if now.code != self.code {
            found.push(format!(
                "exit code {:?}, was {:?}: {said}",
                now.code, self.code
            ));
        }
        let fields = Fields {
            varying,
            ignored: &self.note("ignore"),
        };
        fields.compare("", &self.output, &now.output, &mut found);
        (!found.is_empty()).then(|| format!("{}\n    {}", self.line, found.join("\n    ")))
    }

    /// The words of the comment `# NAME: …`.
    pub(super) fn note(&self, name: &str) -> Vec<&str> {
        let comments = self.line.split(" # ").skip(1);
        let words = comments.filter_map(|comment| comment.strip_prefix(name)?.strip_prefix(':'));
        words.flat_map(str::split_whitespace).collect()
    }
}

/// The lines of a script that a release knows. `# not: RELEASE` excludes the rest of a paragraph.
pub(super) fn script(name: &str, release: &str) -> Vec<String> {
    let text = fs::read_to_string(releases::folder().join(name)).unwrap();
    let excluded = format!("# not: {release}");
    text.split("\n\n")
        .flat_map(|paragraph| paragraph.lines().take_while(|line| *line != excluded))
        .filter(|line| !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// Runs the lines and writes their results. A line may fail only if its comment says so.
pub(super) async fn record(shell: &mut Shell, lines: &[String], file: &Path) {
    let (mut text, mut failed) = (String::new(), String::new());
    for line in lines {
        let (step, said) = Step::run(shell, line).await;
        let is_expected = (step.code != Some(0)) == line.contains(" # fails");
        if !is_expected && step.note("changed").is_empty() {
            failed += &format!("{line}\n    exit code {:?}: {said}\n", step.code);
        }
        text += &(serde_json::to_string(&step).unwrap() + "\n");
    }
    assert!(failed.is_empty(), "{failed}");
    fs::write(file, text).unwrap();
}

pub(super) fn read(file: &Path) -> Vec<Step> {
    let text = fs::read_to_string(file).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Names of fields that are not compared exactly.
struct Fields<'a> {
    /// Must have the same type.
    varying: &'a [&'a str],
    /// Must exist.
    ignored: &'a [&'a str],
}

impl Fields<'_> {
    /// Fields may be added; nothing else may differ.
    fn compare(&self, path: &str, old: &Value, new: &Value, found: &mut Vec<String>) {
        let name = path.rsplit('.').next().unwrap();
        match (old, new) {
            _ if self.ignored.contains(&name) => {}
            (Value::Object(old), Value::Object(new)) => {
                for (name, old) in old {
                    match new.get(name) {
                        Some(new) => self.compare(&format!("{path}.{name}"), old, new, found),
                        None => found.push(format!("{path}.{name} is gone")),
                    }
                }
            }
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                for (old, new) in old.iter().zip(new) {
                    self.compare(path, old, new, found);
                }
            }
            (Value::String(_), Value::String(_)) | (Value::Number(_), Value::Number(_))
                if self.varying.contains(&name) => {}
            _ if old == new => {}
            _ => found.push(format!("{path} is {new}, was {old}")),
        }
    }
}

#[test]
fn only_added_fields_and_varying_values_are_compatible() {
    let old = serde_json::json!({"at": 1, "keys": ["a"]});
    for (new, differences) in [
        (r#"{"at": 2, "keys": ["a"], "added": 0}"#, 0),
        (r#"{"at": "1", "keys": ["b"]}"#, 2),
        (r#"{"keys": []}"#, 2),
    ] {
        let mut found = Vec::new();
        let fields = Fields {
            varying: &["at"],
            ignored: &[],
        };
        fields.compare("", &old, &new.parse().unwrap(), &mut found);
        assert_eq!(found.len(), differences, "{found:?}");
    }
}
