//! The program that owns a file is the judge: it reads the same values from a generated file and from its export, unless a
//! warning names the key. It also reads every text exactly as it was stored.

mod files;
mod readers;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::Value;
use proptest::{
    prelude::{Strategy, prop},
    strategy::ValueTree as _,
    test_runner::TestRunner,
};

use self::readers::{Reader, Reading};
use crate::{Dialect, FileFormat, FileWarning, Format, SettingsFile, WarningReason, plain_text};

/// Generates the same values in every run.
fn sample<T>(strategy: impl Strategy<Value = T>, count: usize) -> Vec<T> {
    let count = count * std::env::var_os("HOLDFAST_NIGHTLY").map_or(1, |_| 20);
    let mut runner = TestRunner::deterministic();
    let next = |_| strategy.new_tree(&mut runner).unwrap().current();
    (0..count).map(next).collect()
}

fn file(format: FileFormat, dialect: Option<Dialect>) -> SettingsFile {
    let mut file = SettingsFile::new(format);
    file.dialect = dialect;
    file
}

/// A file after import and export.
struct Exported<'a> {
    original: &'a str,
    before: &'a Reading,
    text: String,
    imported: BTreeMap<String, Value>,
    warned: BTreeSet<String>,
}

impl Exported<'_> {
    fn is_warned(&self, key: &str) -> bool {
        let covers = |warned: &String| {
            let is_below = |key: &str, above: &str| {
                key.strip_prefix(above)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '[', ':']))
            };
            // Python shows the names that are no text in angle brackets, in its own spelling.
            let has_name = key
                .split_once('<')
                .is_some_and(|(above, _)| warned.starts_with(above));
            is_below(key, warned) || is_below(warned, key) || has_name
        };
        // Samba prints names in lower case.
        self.warned
            .iter()
            .any(|warned| covers(warned) || warned.eq_ignore_ascii_case(key))
    }
}

/// Imports and exports each file that the reader accepts, and compares.
fn assert_same_values(file: &SettingsFile, reader: &Reader, originals: &[String]) {
    let before = reader.read(originals);
    let accepted = originals.iter().zip(&before);
    let accepted: Vec<_> = accepted
        .filter_map(|(original, before)| Some((original, before.as_ref()?)))
        .collect();
    let mut refusals = Vec::new();
    let exported = accepted.iter().filter_map(|(original, before)| {
        let exported = import_and_export(file, original, before);
        exported
            .map_err(|why| refusals.push(format!("{why}: {original:?}")))
            .ok()
    });
    let exported: Vec<_> = exported.collect();
    let texts: Vec<_> = exported
        .iter()
        .map(|exported| exported.text.clone())
        .collect();
    let (mut compared, mut excused, mut faults) = (0, 0, Vec::new());
    for (exported, after) in exported.iter().zip(reader.read(&texts)) {
        let Exported {
            original,
            before,
            text,
            ..
        } = exported;
        let Some(after) = after else {
            // Only a file for an unknown program may be unreadable, and then a warning says so.
            if file.dialect.is_some() || exported.warned.is_empty() {
                faults.push(format!("{original:?} became the invalid {text:?}"));
            }
            continue;
        };
        for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let (was, is) = (before.get(key), after.get(key));
            // MySQL cuts a character in two if its last byte is a blank in Latin-1. The export mends that.
            if was.is_some_and(|was| was.contains(char::REPLACEMENT_CHARACTER)) {
                continue;
            }
            let imported = exported
                .imported
                .get(key)
                .filter(|_| reader.reads_text() && file.dialect.is_some());
            let is_misread = matches!((imported, was), (Some(Value::Text(text)), Some(was)) if text != was && !text.contains("E_"));
            match (exported.is_warned(key), was == is && !is_misread) {
                (false, true) => compared += 1,
                (false, false) => faults.push(format!(
                    "{key}: {was:?} became {is:?}, imported as {:?}\n  {original:?}\n  {text:?}",
                    imported.map(plain_text)
                )),
                (true, _) => excused += 1,
            }
        }
    }
    let counts = format!(
        "{} files, {} accepted, {} refused, {compared} keys equal, {excused} warned",
        originals.len(),
        accepted.len(),
        refusals.len()
    );
    println!("{reader:?} {:?}: {counts}", file.dialect);
    assert!(
        faults.is_empty(),
        "{} faults\n{}",
        faults.len(),
        faults[..faults.len().min(8)].join("\n")
    );
    // Refusing everything, or warning about it, would pass too.
    if file.dialect.is_some() || file.format != FileFormat::Ini {
        assert!(
            refusals.len() * 8 < accepted.len(),
            "{counts}\n{}",
            refusals[..refusals.len().min(20)].join("\n")
        );
        assert!(compared > 2 * excused, "{counts}");
    }
    assert!(
        compared * 4 > accepted.len() && accepted.len() * 5 > originals.len(),
        "{counts}"
    );
}

fn import_and_export<'a>(
    file: &SettingsFile,
    original: &'a str,
    before: &'a Reading,
) -> Result<Exported<'a>, String> {
    let content = file
        .read(original.as_bytes())
        .map_err(|invalid| invalid.to_string())?;
    let entries = content.document.entries.into_iter();
    let imported: BTreeMap<_, _> = entries.map(|entry| (entry.key, entry.value)).collect();
    // What the note of an import tells an export.
    let mut file = file.clone();
    let is_named = file.dialect.is_some();
    (file.dialect, file.ruled_out) = (file.dialect.or(content.dialect), content.ruled_out);
    let written = match file.write(&Vec::from_iter(imported.clone())) {
        Ok(written) => written,
        Err(refused) if is_named => panic!("imported, but not exported: {refused}\n{original:?}"),
        Err(refused) => return Err(refused.to_string()),
    };
    let warnings = content.warnings.into_iter().chain(written.warnings);
    // These excuse nothing, except that MySQL counts how often a flag is given.
    let excuses = |warning: &FileWarning| match warning.reason {
        WarningReason::Ignored => file.dialect == Some(Dialect::Mysql),
        reason => !matches!(
            reason,
            WarningReason::LeftOut | WarningReason::Percent | WarningReason::Retyped
        ),
    };
    let warnings = warnings.filter(excuses);
    let variables = content
        .variables
        .into_iter()
        .filter(|_| file.format == FileFormat::Ini);
    Ok(Exported {
        original,
        before,
        text: String::from_utf8(written.bytes).unwrap(),
        imported,
        warned: warnings
            .map(|warning| warning.key)
            .chain(content.nulls)
            .chain(variables)
            .collect(),
    })
}

/// No text changes on its way to the program, and none adds a setting.
fn assert_text_stays_text(file: &SettingsFile, reader: &Reader, key: &str, count: usize) {
    let texts = sample(
        prop::collection::vec(files::fragment(), 0..5).prop_map(|parts| parts.concat()),
        count,
    );
    let last = format!("{key}z");
    let written = texts.iter().filter_map(|text| {
        let entries = [
            (key.to_owned(), super::text(text)),
            (last.clone(), super::text("end")),
        ];
        let written = file.write(&entries).ok()?;
        Some((text, String::from_utf8(written.bytes).unwrap()))
    });
    let (stored, written): (Vec<_>, Vec<_>) =
        written.filter(|(text, _)| !text.contains("E_")).unzip();
    assert!(
        stored.len() * 2 > texts.len(),
        "{} of {}",
        stored.len(),
        texts.len()
    );
    for ((text, written), reading) in stored.iter().zip(&written).zip(reader.read(&written)) {
        let mut reading = reading.unwrap_or_else(|| panic!("invalid: {written:?}"));
        reading.retain(|_, value| value != "<section>");
        let expected = [
            (key.to_owned(), (*text).clone()),
            (last.clone(), "end".to_owned()),
        ];
        assert_eq!(reading, Reading::from(expected), "{written:?}");
    }
}

fn assert_dialect(dialect: Dialect, reader: &Reader, key: &str, count: usize) {
    let mut originals = sample(files::ini(dialect), count);
    let (named, unknown) = (
        file(FileFormat::Ini, Some(dialect)),
        file(FileFormat::Ini, None),
    );
    assert_same_values(&named, reader, &originals);
    // A file of which the program silently drops lines cannot be recognised as its own.
    let is_dropped = |warning: &FileWarning| warning.key.is_empty();
    originals.retain(|original| {
        let content = named.read(original.as_bytes());
        content.is_ok_and(|content| !content.warnings.iter().any(is_dropped))
    });
    assert_same_values(&unknown, reader, &originals);
    assert_text_stays_text(&named, reader, key, count);
}

#[test]
#[ignore = "ci: needs PHP"]
fn php_reads_the_same_values() {
    assert_dialect(Dialect::Php, &Reader::Php, "a/b", 1000);
}

#[test]
#[ignore = "ci: needs my_print_defaults"]
fn mysql_reads_the_same_values() {
    assert_dialect(Dialect::Mysql, &Reader::Mysql, "mysqld/b", 100);
}

#[test]
#[ignore = "ci: needs testparm"]
fn samba_reads_the_same_values() {
    assert_dialect(Dialect::Samba, &Reader::Samba, "a/x:b", 20);
}

#[test]
#[ignore = "ci: needs Python"]
fn configparser_reads_the_same_values() {
    assert_dialect(Dialect::Python, &Reader::Python("ini"), "a/b", 500);
}

#[test]
#[ignore = "ci: needs PyYAML"]
fn pyyaml_reads_the_same_values() {
    let originals = sample(files::yaml(), 400);
    for dialect in [Some(Dialect::Yaml11), None] {
        assert_same_values(
            &file(Format::Yaml.into(), dialect),
            &Reader::Python("yaml"),
            &originals,
        );
    }
}

#[test]
#[ignore = "ci: needs Python"]
fn tomllib_and_json_read_the_same_values() {
    let (toml, json) = (
        file(Format::Toml.into(), None),
        file(Format::Json.into(), None),
    );
    assert_same_values(&toml, &Reader::Python("toml"), &sample(files::toml(), 400));
    assert_same_values(&json, &Reader::Python("json"), &sample(files::json(), 200));
}

#[test]
#[ignore = "ci: needs Java"]
fn java_reads_the_same_values() {
    let file = file(FileFormat::Properties, None);
    assert_same_values(&file, &Reader::Java, &sample(files::properties(), 500));
    assert_text_stays_text(&file, &Reader::Java, "a/b", 500);
}

#[test]
#[ignore = "nightly: needs the .NET SDK"]
fn dotnet_reads_the_same_values() {
    let (file, reader) = (file(FileFormat::Dotnet, None), Reader::dotnet());
    assert_same_values(&file, &reader, &sample(files::dotnet(), 100));
    assert_text_stays_text(&file, &reader, "appSettings/b", 100);

    let folder = tempfile::tempdir().unwrap();
    let mut main = String::from("<configuration>");
    for (section, key) in [
        ("appSettings", "a"),
        ("connectionStrings", "LocalSqlServer/connectionString"),
    ] {
        let mut file = file.clone();
        file.prefix = format!("shop/{section}/");
        let written = file.write(&[(key.to_owned(), super::text("<&>"))]).unwrap();
        std::fs::write(folder.path().join(section), written.bytes).unwrap();
        main += &format!("<{section} configSource=\"{section}\" />");
    }
    let reading = reader
        .read_in(folder.path(), &[main + "</configuration>"])
        .remove(0)
        .unwrap();
    assert_eq!(reading["appSettings/a"], "<&>");
    assert_eq!(
        reading["connectionStrings/LocalSqlServer/connectionString"],
        "<&>"
    );
}
