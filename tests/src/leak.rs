//! Searches for leaked secrets.
//!
//! Test secrets contain random [`Markers`]. A [`Scanner`] searches files, folders, arguments and environments of
//! processes, and captured packets for them, in every [encoding](forms) in which a program is likely to leak a
//! secret.

mod forms;
mod monitor;
mod scanner;

pub use forms::forms;
pub use monitor::{Capture, Processes};
pub use scanner::{Leak, Scanner, Searched};

use rand::RngExt as _;

/// What to search for.
#[derive(Clone, Default)]
pub struct Markers(Vec<Marker>);

/// Bytes to search for.
#[derive(Clone)]
pub struct Marker {
    /// Used in reports instead of the bytes.
    pub name: String,
    /// The bytes.
    pub bytes: Vec<u8>,
}

impl Markers {
    /// A new marker of letters and digits.
    pub fn text(&mut self, name: impl Into<String>) -> String {
        let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        let mut random = rand::rng();
        let bytes: Vec<u8> = (0..LENGTH)
            .map(|_| letters[random.random_range(0..letters.len())])
            .collect();
        self.known(name, &bytes);
        bytes.into_iter().map(char::from).collect()
    }

    /// A new marker of random bytes.
    pub fn bytes(&mut self, name: impl Into<String>) -> Vec<u8> {
        let bytes: [u8; LENGTH] = rand::random();
        self.known(name, &bytes);
        bytes.to_vec()
    }

    /// Random bytes of this length with the same marker in every 4 KiB, so that each part of the value is
    /// recognised.
    pub fn large(&mut self, name: impl Into<String>, length: usize) -> Vec<u8> {
        let marker = self.bytes(name);
        let mut bytes = vec![0; length];
        let mut random = rand::rng();
        random.fill(bytes.as_mut_slice());
        for block in bytes.as_chunks_mut::<4096>().0 {
            let offset = random.random_range(0..block.len() - marker.len());
            block[offset..offset + marker.len()].copy_from_slice(&marker);
        }
        bytes
    }

    /// Adds an existing secret.
    pub fn known(&mut self, name: impl Into<String>, bytes: &[u8]) {
        self.0.push(Marker {
            name: name.into(),
            bytes: bytes.to_vec(),
        });
    }

    /// All markers.
    pub fn all(&self) -> &[Marker] {
        &self.0
    }
}

/// Long enough to exclude chance matches, short enough not to be truncated in logs.
const LENGTH: usize = 24;
