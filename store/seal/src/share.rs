//! A share of a recovery key, and its text form for paper.
//!
//! ```text
//! HFS1-5T0QX-9GJ3M-… (17 groups of five letters)
//! ```
//!
//! `HFS1` is the type and its format. Every group ends with a check letter, so a typo can be located, and the last
//! letters are a checksum of the whole share. Case, spaces, line breaks and dashes are ignored; `O` is read as 0, `I`
//! and `L` as 1.

use std::fmt;

use zeroize::{Zeroize, Zeroizing};

use crate::base32::{self, GROUP, GROUP_DATA};
use crate::bind::derived;
use crate::recovery::{SetId, Split};
use crate::secret::{SecretBytes, SymmetricKey};

/// Groups in the text of a share, after `HFS1`.
pub const GROUPS: usize = 17;

const PREFIX: &str = "HFS";
const FORMAT: char = '1';
/// Set, numbers and value. With the checksum these are 336 bits, which fit into 68 letters.
const CONTENT_LENGTH: usize = 5 + 2 + 32;
const CHECKSUM_LENGTH: usize = 3;

/// A share of a recovery key.
pub struct Share {
    set: SetId,
    index: u8,
    split: Split,
    value: SymmetricKey,
}

/// Why a text is not a valid share.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareTextError {
    /// It does not start like a share.
    #[error("this is not a recovery share: it does not start with {PREFIX}{FORMAT}")]
    NotAShare,
    /// Written by a newer version of Holdfast.
    #[error("this share has a newer format than {PREFIX}{FORMAT}; update this program")]
    NewerFormat,
    /// An invalid letter.
    #[error("group {group} of the share has an invalid letter, such as U")]
    Letter {
        /// The group, from 1.
        group: usize,
    },
    /// The number of letters is wrong. The group is known if the text is separated into groups.
    #[error("the share has {found} letters after {PREFIX}{FORMAT}, not {expected}{place}", expected = GROUPS * GROUP, place = place(*group))]
    Length {
        /// The actual number.
        found: usize,
        /// The first group without exactly five letters, from 1.
        group: Option<usize>,
    },
    /// A typo.
    #[error("there is a typo in group {group} of the share")]
    Typo {
        /// The group, from 1.
        group: usize,
    },
    /// Typos that the check letters do not detect.
    #[error("the share has typos, but the affected group is not known")]
    Checksum,
    /// The checksum is right, but the numbers are invalid.
    #[error("the share has invalid numbers: {index} of {shares}, of which {threshold} are needed")]
    Numbers {
        /// Its number.
        index: u8,
        /// The number of shares.
        shares: u8,
        /// How many are needed.
        threshold: u8,
    },
}

impl Share {
    pub(crate) fn new(set: SetId, index: u8, split: Split, value: SymmetricKey) -> Self {
        Self {
            set,
            index,
            split,
            value,
        }
    }

    /// Identifies its key.
    pub fn set(&self) -> SetId {
        self.set
    }

    /// Its number, from 1.
    pub fn index(&self) -> u8 {
        self.index
    }

    /// The number of shares, and how many are needed.
    pub fn split(&self) -> Split {
        self.split
    }

    pub(crate) fn value(&self) -> &SymmetricKey {
        &self.value
    }

    /// Its text form: `HFS1`, then 17 groups of five letters, separated by dashes.
    pub fn to_text(&self) -> SecretBytes {
        let mut content = Zeroizing::new(Vec::with_capacity(CONTENT_LENGTH + CHECKSUM_LENGTH));
        content.extend_from_slice(self.set.as_bytes());
        // Three numbers from 1 to 16, and a zero, of four bits each.
        content.push((self.index - 1) << 4 | (self.split.threshold() - 1));
        content.push((self.split.shares() - 1) << 4);
        content.extend_from_slice(self.value.expose());
        let checksum = checksum(&content);
        content.extend_from_slice(&checksum);
        let mut symbols = Zeroizing::new(base32::symbols(&content));
        symbols.resize(GROUPS * GROUP_DATA, 0);
        let mut text = Vec::with_capacity(PREFIX.len() + 1 + GROUPS * (GROUP + 1));
        text.extend_from_slice(PREFIX.as_bytes());
        text.push(FORMAT as u8);
        for (number, group) in symbols.chunks(GROUP_DATA).enumerate() {
            text.push(b'-');
            text.extend(group.iter().map(|symbol| base32::letter(*symbol)));
            text.push(base32::letter(base32::check(number, group)));
        }
        SecretBytes::new(text)
    }

    /// Parses a text that was typed.
    pub fn parse(text: &str) -> Result<Self, ShareTextError> {
        let groups = groups_after_prefix(text)?;
        let symbols = data_symbols(&groups)?;
        let content = base32::bytes(&symbols)
            .map(Zeroizing::new)
            .ok_or(ShareTextError::Checksum)?;
        Self::from_content(&content)
    }

    fn from_content(bytes: &[u8]) -> Result<Self, ShareTextError> {
        let (content, expected) = bytes
            .split_last_chunk::<CHECKSUM_LENGTH>()
            .ok_or(ShareTextError::Checksum)?;
        let parts = content
            .split_first_chunk::<5>()
            .and_then(|(set, rest)| Some((set, rest.split_first_chunk::<2>()?)));
        let Some((set, ([first, second], value))) = parts else {
            return Err(ShareTextError::Checksum);
        };
        let Some(value) = SymmetricKey::from_slice(value) else {
            return Err(ShareTextError::Checksum);
        };
        if checksum(content) != *expected || second & 15 != 0 {
            return Err(ShareTextError::Checksum);
        }
        let (index, threshold, shares) = ((first >> 4) + 1, (first & 15) + 1, (second >> 4) + 1);
        match Split::new(shares, threshold) {
            Ok(split) if index <= shares => {
                Ok(Self::new(SetId::from_bytes(*set), index, split, value))
            }
            _ => Err(ShareTextError::Numbers {
                index,
                shares,
                threshold,
            }),
        }
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, split) = (self.index, self.split);
        write!(
            formatter,
            "Share({index} of {}, set {}, ..)",
            split.shares(),
            self.set
        )
    }
}

/// Begins the line above each printed share. The share itself is broken into lines after a dash.
pub const PRINTED_HEADING: &str = "Holdfast recovery share ";

/// Divides a file into the texts for [`crate::RecoveryKey::of_texts`]. It has one share in any layout, one share per line,
/// printed shares, or a recovery secret. Lines that begin with `#` are comments.
pub fn entries(file: &[u8]) -> Vec<&str> {
    let mark = crate::spelling::BYTE_ORDER_MARK.as_bytes();
    let file = file.strip_prefix(mark).unwrap_or(file);
    // The parser rejects the empty text.
    let as_text = |entry| str::from_utf8(entry).unwrap_or_default();
    if Share::parse(as_text(file)).is_ok() {
        return vec![as_text(file)];
    }
    let mut entries = Vec::new();
    let mut entry = 0..0;
    for line in file.split_inclusive(|byte| *byte == b'\n') {
        let text = file[entry.clone()].trim_ascii();
        let is_continued = text.starts_with(PREFIX.as_bytes()) && text.ends_with(b"-");
        if !is_continued || Share::parse(as_text(line)).is_ok() {
            entries.push(text);
            entry.start = entry.end;
        }
        entry.end += line.len();
    }
    entries.push(file[entry].trim_ascii());
    entries.retain(|entry| !entry.is_empty());
    // A recovery secret may begin like a comment.
    if entries.len() > 1 {
        entries.retain(|it| !it.starts_with(b"#") && !it.starts_with(PRINTED_HEADING.as_bytes()));
    }
    entries.into_iter().map(as_text).collect()
}

/// The symbols after the prefix, in the groups in which they were typed.
fn groups_after_prefix(text: &str) -> Result<Vec<Zeroizing<Vec<u8>>>, ShareTextError> {
    let mut prefix = PREFIX.chars().chain([FORMAT]);
    let mut groups: Vec<Zeroizing<Vec<u8>>> = Vec::new();
    // Large enough that a group is never reallocated, since the old memory would not be wiped.
    let group = || Zeroizing::new(Vec::with_capacity(GROUPS * GROUP + 1));
    let mut current = group();
    let mut seen = 0;
    for character in text.chars() {
        if is_separator(character) {
            if !current.is_empty() {
                groups.push(std::mem::replace(&mut current, group()));
            }
            continue;
        }
        if let Some(expected) = prefix.next() {
            if base32::symbol(character) != base32::symbol(expected) {
                return Err(if expected == FORMAT && character.is_ascii_digit() {
                    ShareTextError::NewerFormat
                } else {
                    ShareTextError::NotAShare
                });
            }
            continue;
        }
        let symbol = base32::symbol(character).ok_or(ShareTextError::Letter {
            group: seen / GROUP + 1,
        })?;
        seen += 1;
        if seen <= GROUPS * GROUP {
            current.push(symbol);
        }
    }
    if prefix.next().is_some() {
        return Err(ShareTextError::NotAShare);
    }
    if !current.is_empty() {
        groups.push(current);
    }
    if seen != GROUPS * GROUP {
        let odd = groups.iter().position(|group| group.len() != GROUP);
        return Err(ShareTextError::Length {
            found: seen,
            group: odd.filter(|_| groups.len() > 1).map(|place| place + 1),
        });
    }
    Ok(groups)
}

/// Verifies and removes the check letters.
fn data_symbols(groups: &[Zeroizing<Vec<u8>>]) -> Result<Zeroizing<Vec<u8>>, ShareTextError> {
    let mut all = Zeroizing::new(Vec::with_capacity(GROUPS * GROUP));
    for group in groups {
        all.extend_from_slice(group);
    }
    let mut data = Zeroizing::new(Vec::with_capacity(GROUPS * GROUP_DATA));
    for (number, group) in all.chunks(GROUP).enumerate() {
        let (symbols, check) = group.split_at(GROUP_DATA);
        if check != [base32::check(number, symbols)] {
            return Err(ShareTextError::Typo { group: number + 1 });
        }
        data.extend_from_slice(symbols);
    }
    Ok(data)
}

fn is_separator(character: char) -> bool {
    character.is_whitespace()
        || matches!(
            character,
            '-' | '_' | '.' | ',' | ':' | '\u{2010}'..='\u{2015}' | '\u{2212}'
        )
}

fn checksum(content: &[u8]) -> [u8; CHECKSUM_LENGTH] {
    let mut hash = blake3::derive_key(derived::SHARE, content);
    let checksum = [hash[0], hash[1], hash[2]];
    hash.zeroize();
    checksum
}

fn place(group: Option<usize>) -> String {
    group.map_or_else(String::new, |group| {
        format!("; group {group} is the first without {GROUP} letters")
    })
}
