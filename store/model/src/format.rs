//! The format version of records in JSON. Those without one have format 1.

use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, Error as _},
};

/// Parses a record of a format that this program knows.
pub(crate) fn read<T: DeserializeOwned>(json: &str) -> Result<T, serde_json::Error> {
    read_up_to(json, FORMAT)
}

/// The same for a kind of record that has later formats.
pub(crate) fn read_up_to<T: DeserializeOwned>(
    json: &str,
    newest: u32,
) -> Result<T, serde_json::Error> {
    #[derive(Deserialize)]
    struct Header {
        format: Option<u32>,
    }

    match serde_json::from_str::<Header>(json)?
        .format
        .unwrap_or(FORMAT)
    {
        format if (FORMAT..=newest).contains(&format) => serde_json::from_str(json),
        other => Err(serde_json::Error::custom(format!(
            "it has format {other}, and this version of Holdfast reads format {newest}"
        ))),
    }
}

/// The text to store.
pub(crate) fn write<T: Serialize>(record: &T) -> String {
    write_as(record, FORMAT)
}

/// The same in a later format, which earlier releases refuse.
pub(crate) fn write_as<T: Serialize>(record: &T, format: u32) -> String {
    #[derive(Serialize)]
    struct Stored<'a, T> {
        #[serde(flatten)]
        record: &'a T,
        format: u32,
    }

    let stored = Stored { record, format };
    serde_json::to_string(&stored).expect("records contain only what JSON can represent")
}

const FORMAT: u32 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Record {
        name: String,
    }

    #[test]
    fn a_record_without_a_format_is_read_and_a_newer_one_is_refused() {
        let record: Record = read(r#"{"name":"a"}"#).unwrap();
        assert_eq!(write(&record), r#"{"name":"a","format":1}"#);
        assert_eq!(read::<Record>(&write(&record)).unwrap(), record);
        let newer = read::<Record>(r#"{"name":"a","format":2}"#).unwrap_err();
        assert!(newer.to_string().contains("format 2"), "{newer}");
    }
}
