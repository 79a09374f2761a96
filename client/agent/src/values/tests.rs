//! Values for tests, without a cluster.

use holdfast_client::{Revision, Timestamp};

use super::*;

/// Plaintext values.
pub(crate) fn values(prefix: &str, given: &[(&str, Value)]) -> Values {
    let mut values = Values::new(Place::default().node("db7").role("web"), 7, true);
    values.prefixes.push(prefix.to_owned());
    for (key, value) in given {
        let revision = Revision::new(5).unwrap();
        let entry = Entry {
            key: (*key).try_into().unwrap(),
            value: Some(value.clone()),
            created: revision,
            modified: revision,
            version: 1,
            lease: None,
            author: String::new(),
            note: String::new(),
            at: Timestamp::default(),
        };
        let key = (*key).to_owned();
        values.keys.insert(key, Item::Plaintext(Arc::new(entry)));
    }
    values.last_change = 5;
    values
}

/// Adds a key that is no name.
pub(crate) fn with_invalid(mut values: Values, key: &str) -> Values {
    values.invalid.push(InvalidKey {
        key: key.try_into().unwrap(),
        why: "a part of its name is empty",
    });
    values
}

/// One secret without its plaintext.
pub(crate) fn sealed(prefix: &str, key: &str) -> Values {
    let mut values = values(prefix, &[]);
    values.keys.insert(key.to_owned(), Item::Sealed);
    values
}

#[test]
fn keys_outside_the_prefixes_are_rejected() {
    let values = values("web/", &[("web/a", Value::Integer(1))]);
    assert_eq!(values.plain("web/a"), Ok(Some(&Value::Integer(1))));
    assert_eq!(values.plain("web/b"), Ok(None));
    assert_eq!(
        values.plain("other/a"),
        Err(LookupError::Prefix("other/a".to_owned()))
    );
    assert!(values.under("we").is_err());
}
