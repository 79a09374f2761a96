//! Settings files. The first line of an input names its format.

use holdfast_client::formats::{FileFormat, ReadOptions, read_file, write_file};
use holdfast_proto::Value;

/// What is imported and then exported in the same format imports as the same parameters.
pub(crate) fn file(data: &[u8]) -> bool {
    let imported = FileFormat::ALL.into_iter().find_map(|format| {
        let file = data.strip_prefix(format!("{}\n", format.as_str()).as_bytes())?;
        Some((format, import(file, format).ok()?))
    });
    let Some((format, parameters)) = imported else {
        return false;
    };
    if let Ok(exported) = write_file(&parameters, format) {
        let shown = String::from_utf8_lossy(&exported);
        assert_eq!(import(&exported, format), Ok(parameters), "{shown:?}");
    }
    true
}

fn import(file: &[u8], format: FileFormat) -> Result<Vec<(String, Value)>, String> {
    let content = read_file(file, format, &ReadOptions::default());
    let entries = content.map_err(|error| error.to_string())?.document.entries;
    let mut parameters: Vec<_> = entries.into_iter().map(|it| (it.key, it.value)).collect();
    parameters.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(parameters)
}
