//! Keys and half-open key ranges.
//!
//! A key has 1 to [`limits::KEY_BYTES`] bytes and is ordered bytewise. The tools use UTF-8 keys with `/` as a
//! separator, but the store accepts any bytes.

use std::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    ops::Bound,
    str::FromStr,
};

use bytes::Bytes;

use crate::{limits, v1};

/// A key with 1 to [`limits::KEY_BYTES`] bytes.
#[derive(Clone)]
pub struct Key(Repr);

/// Short keys are stored inline: in the ordered maps of the state, comparing them needs no pointer access.
#[derive(Clone)]
enum Repr {
    /// Padded with zeros.
    Short {
        length: u8,
        bytes: [u8; SHORT],
    },
    Long(Bytes),
}

/// Maximum length of an inline key. A larger one would increase the size of [`Key`].
const SHORT: usize = 38;

/// Why bytes are not a valid key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is empty.
    #[error("the key is empty; give it at least one byte")]
    Empty,
    /// The key has more than [`limits::KEY_BYTES`] bytes.
    #[error(
        "the key has {bytes} bytes, but at most {} are allowed",
        limits::KEY_BYTES
    )]
    TooLong {
        /// The length of the rejected key, in bytes.
        bytes: usize,
    },
}

impl Key {
    /// Creates a key from text or bytes, which may be borrowed.
    ///
    /// # Errors
    ///
    /// [`KeyError::Empty`] or [`KeyError::TooLong`], unless there are 1 to [`limits::KEY_BYTES`] bytes.
    pub fn new(bytes: impl AsRef<[u8]>) -> Result<Self, KeyError> {
        let bytes = bytes.as_ref();
        match bytes.len() {
            0 => Err(KeyError::Empty),
            length if length > limits::KEY_BYTES => Err(KeyError::TooLong { bytes: length }),
            length if length > SHORT => Ok(Self(Repr::Long(Bytes::copy_from_slice(bytes)))),
            length => {
                let mut short = [0; SHORT];
                short[..length].copy_from_slice(bytes);
                Ok(Self(Repr::Short {
                    length: length as u8,
                    bytes: short,
                }))
            }
        }
    }

    /// Returns the bytes of the key as a slice.
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Short { length, bytes } => &bytes[..usize::from(*length)],
            Repr::Long(bytes) => bytes,
        }
    }

    /// The padded bytes and the length of an inline key.
    fn short(&self) -> Option<(&[u8; SHORT], u8)> {
        match &self.0 {
            Repr::Short { length, bytes } => Some((bytes, *length)),
            Repr::Long(_) => None,
        }
    }

    /// Returns the bytes of the key as an owned value. A short key is copied, and a long key shares
    /// its buffer.
    pub fn to_bytes(&self) -> Bytes {
        match &self.0 {
            Repr::Short { .. } => Bytes::copy_from_slice(self.as_bytes()),
            Repr::Long(bytes) => bytes.clone(),
        }
    }

    /// The key as text, if it is UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        std::str::from_utf8(self.as_bytes()).ok()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        let (Some((one, length)), Some((other, other_length))) = (self.short(), other.short())
        else {
            return self.as_bytes().cmp(other.as_bytes());
        };
        // The first bytes usually decide, and padding sorts before any longer key.
        number(one)
            .cmp(&number(other))
            .then_with(|| one.cmp(other))
            .then(length.cmp(&other_length))
    }
}

/// The first 16 bytes as a number with the same order.
fn number(bytes: &[u8; SHORT]) -> u128 {
    bytes
        .first_chunk()
        .map_or(0, |first| u128::from_be_bytes(*first))
}

/// Hashes like the bytes, because a key can be borrowed as such.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl TryFrom<&str> for Key {
    type Error = KeyError;

    fn try_from(text: &str) -> Result<Self, KeyError> {
        Self::new(text)
    }
}

impl TryFrom<&&str> for Key {
    type Error = KeyError;

    fn try_from(text: &&str) -> Result<Self, KeyError> {
        Self::try_from(*text)
    }
}

impl TryFrom<String> for Key {
    type Error = KeyError;

    fn try_from(text: String) -> Result<Self, KeyError> {
        Self::new(text)
    }
}

impl TryFrom<&String> for Key {
    type Error = KeyError;

    fn try_from(text: &String) -> Result<Self, KeyError> {
        Self::try_from(text.as_str())
    }
}

impl FromStr for Key {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        Self::try_from(text)
    }
}

impl From<&Key> for Key {
    fn from(key: &Key) -> Self {
        key.clone()
    }
}

impl std::borrow::Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_bytes(f, self.as_bytes())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_bytes(f, self.as_bytes())
    }
}

/// Writes UTF-8 text with escaped control characters, and other bytes as `\xNN`.
pub(crate) fn write_bytes(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() {
                write!(f, "{}", character.escape_default())?;
            } else {
                write!(f, "{character}")?;
            }
        }
        for byte in chunk.invalid() {
            write!(f, "\\x{byte:02x}")?;
        }
    }
    Ok(())
}

/// Bounds of a range, for ordered maps.
pub type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// A half-open key range `[start, end)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    start: Bytes,
    end: End,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum End {
    /// Only the key `start`.
    Single,
    Before(Bytes),
    Unbounded,
}

impl KeyRange {
    /// Creates the range of all keys.
    pub fn all() -> Self {
        Self {
            start: Bytes::new(),
            end: End::Unbounded,
        }
    }

    /// Creates a range that contains a single key.
    pub fn single(key: &Key) -> Self {
        Self {
            start: key.to_bytes(),
            end: End::Single,
        }
    }

    /// Creates the range of all keys that begin with `prefix`. An empty prefix selects all keys.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let start = Bytes::copy_from_slice(prefix.as_ref());
        let end = match successor(&start) {
            Some(end) => End::Before(end),
            None => End::Unbounded,
        };
        Self { start, end }
    }

    /// Creates the range from `start` up to but excluding `end`. If `end` is `None`, the range has
    /// no upper bound.
    pub fn between(start: impl AsRef<[u8]>, end: Option<Bytes>) -> Self {
        Self {
            start: Bytes::copy_from_slice(start.as_ref()),
            end: end.map_or(End::Unbounded, End::Before),
        }
    }

    /// The key, if the range selects a single key.
    pub fn as_single(&self) -> Option<&Bytes> {
        matches!(self.end, End::Single).then_some(&self.start)
    }

    /// The inclusive lower bound of the range.
    pub fn start(&self) -> &Bytes {
        &self.start
    }

    /// Whether the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            End::Single => key == self.start,
            End::Before(end) => key >= &self.start[..] && key < &end[..],
            End::Unbounded => key >= &self.start[..],
        }
    }

    /// Whether `other` contains every key of this range.
    pub fn is_within(&self, other: &Self) -> bool {
        if let Some(key) = self.as_single() {
            return other.contains(key);
        }
        self.start >= other.start
            && match (&self.end, &other.end) {
                (_, End::Unbounded) => true,
                (End::Before(end), End::Before(limit)) => end <= limit,
                _ => false,
            }
    }

    /// Whether both ranges can contain the same key.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self.as_single(), other.as_single()) {
            (Some(key), _) => other.contains(key),
            (_, Some(key)) => self.contains(key),
            _ => self.begins_before_end_of(other) && other.begins_before_end_of(self),
        }
    }

    fn begins_before_end_of(&self, other: &Self) -> bool {
        match &other.end {
            End::Single => self.start <= other.start,
            End::Before(end) => self.start < *end,
            End::Unbounded => true,
        }
    }

    /// The rest of the range from `start` on, to continue a limited read.
    pub fn continue_from(&self, start: impl Into<Bytes>) -> Self {
        Self {
            start: start.into(),
            end: self.end.clone(),
        }
    }

    /// The range as bounds for ordered maps. `None`: it cannot contain any key.
    pub fn bounds(&self) -> Option<KeyBounds<'_>> {
        let start = Bound::Included(&self.start[..]);
        match &self.end {
            End::Single => Some((start, start)),
            End::Before(end) if end[..] <= self.start[..] => None,
            End::Before(end) => Some((start, Bound::Excluded(&end[..]))),
            End::Unbounded => Some((start, Bound::Unbounded)),
        }
    }
}

/// Selects all keys that begin with the text.
impl From<&str> for KeyRange {
    fn from(prefix: &str) -> Self {
        Self::prefix(prefix)
    }
}

/// Selects all keys that begin with the text.
impl From<&&str> for KeyRange {
    fn from(prefix: &&str) -> Self {
        Self::from(*prefix)
    }
}

/// Selects all keys that begin with the text.
impl From<&String> for KeyRange {
    fn from(prefix: &String) -> Self {
        Self::prefix(prefix)
    }
}

/// Selects all keys that begin with the text.
impl From<String> for KeyRange {
    fn from(prefix: String) -> Self {
        Self::prefix(prefix)
    }
}

impl From<v1::KeyRange> for KeyRange {
    fn from(wire: v1::KeyRange) -> Self {
        let end = match &wire.end[..] {
            [] => End::Single,
            [0] => End::Unbounded,
            _ => End::Before(wire.end),
        };
        Self {
            start: wire.key,
            end,
        }
    }
}

impl From<KeyRange> for v1::KeyRange {
    fn from(range: KeyRange) -> Self {
        let end = match range.end {
            End::Single => Bytes::new(),
            End::Before(end) => end,
            End::Unbounded => Bytes::from_static(&[0]),
        };
        Self {
            key: range.start,
            end,
        }
    }
}

/// The smallest byte string above all that begin with `prefix`. `None`: there is none.
fn successor(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|&byte| byte != 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_length_is_limited() {
        assert_eq!(Key::new(Bytes::new()), Err(KeyError::Empty));
        assert!(Key::new(vec![b'k'; limits::KEY_BYTES]).is_ok());
        let error = Key::new(vec![b'k'; limits::KEY_BYTES + 1]).unwrap_err();
        assert_eq!(
            error,
            KeyError::TooLong {
                bytes: limits::KEY_BYTES + 1
            }
        );
    }

    #[test]
    fn inline_and_other_keys_are_ordered_bytewise() {
        let lengths = [
            1,
            2,
            15,
            16,
            17,
            SHORT - 1,
            SHORT,
            SHORT + 1,
            limits::KEY_BYTES,
        ];
        let texts = lengths.into_iter().flat_map(|length| {
            let fill = |byte| vec![byte; length];
            let end = |byte| [&vec![b'k'; length - 1][..], &[byte]].concat();
            [fill(0), fill(b'k'), fill(0xff), end(0), end(b'l')]
        });
        let texts: Vec<Vec<u8>> = texts.collect();
        for one in &texts {
            let key = Key::new(one).unwrap();
            assert_eq!((key.as_bytes(), &key.to_bytes()[..]), (&one[..], &one[..]));
            for other in &texts {
                let other_key = Key::new(other).unwrap();
                assert_eq!(key.cmp(&other_key), one.cmp(other), "{key} {other_key}");
                assert_eq!(key == other_key, one == other, "{key} {other_key}");
            }
        }
        let keys: std::collections::HashSet<Key> =
            texts.iter().map(|text| Key::new(text).unwrap()).collect();
        assert!(texts.iter().all(|text| keys.contains(&text[..])));
    }

    #[test]
    fn prefix_range_ends_before_the_next_prefix() {
        let range = KeyRange::prefix("a/");
        assert!(range.contains(b"a/") && range.contains(b"a/\xff\xff"));
        assert!(!range.contains(b"a0") && !range.contains(b"a"));
        assert!(KeyRange::prefix(vec![0xff, 0xff]).contains(&[0xff, 0xff, 1]));
        assert!(!KeyRange::prefix(vec![b'a', 0xff]).contains(b"b"));
    }

    #[test]
    fn ranges_round_trip_through_the_wire_format() {
        let key = Key::try_from("a").unwrap();
        for range in [
            KeyRange::all(),
            KeyRange::single(&key),
            KeyRange::prefix("a"),
            KeyRange::between("a", None),
        ] {
            assert_eq!(KeyRange::from(v1::KeyRange::from(range.clone())), range);
        }
    }

    #[test]
    fn display_escapes_control_characters_and_invalid_utf8() {
        let key = Key::new(Bytes::from_static(b"a\n\xff\xc3\xa9")).unwrap();
        assert_eq!(key.to_string(), "a\\n\\xffé");
    }
}
