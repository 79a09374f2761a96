//! One attempt to sign in, between the visit to the provider and the return from it.
//!
//! It exists only in a cookie. So a visitor who has not signed in takes no memory, and any console can complete it.

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

use crate::{console::auth::random, error::CommandError};

#[derive(Clone)]
pub(super) struct Attempt {
    seed: String,
    /// The page to show afterwards, with its query.
    pub(super) page: String,
}

impl Attempt {
    pub(super) fn new(page: &str) -> Result<Self, CommandError> {
        Ok(Self::with(&(random()? + &random()?), page))
    }

    pub(super) fn from_cookie(value: &str) -> Option<Self> {
        let (seed, page) = value.split_once('.')?;
        let page = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(page).ok()?).ok()?;
        Some(Self::with(seed, &page))
    }

    pub(super) fn to_cookie(&self) -> String {
        let page = BASE64_URL_SAFE_NO_PAD.encode(&self.page);
        format!("{}.{page}", self.seed)
    }

    pub(super) fn state(&self) -> String {
        self.derive("state")
    }

    pub(super) fn nonce(&self) -> String {
        self.derive("nonce")
    }

    pub(super) fn verifier(&self) -> String {
        self.derive("verifier")
    }

    pub(super) fn challenge(&self) -> String {
        hash(&self.verifier())
    }

    /// Drops a page that could lead to another site, start a download, or overfill the cookie.
    fn with(seed: &str, page: &str) -> Self {
        let name = page.split('?').next().unwrap_or_default();
        let is_page = name.chars().all(|c| c.is_ascii_lowercase() || c == '-')
            && !name.ends_with("-download")
            && !name.starts_with("sign")
            && page.bytes().all(|byte| byte.is_ascii_graphic())
            && page.len() <= MAX_PAGE_BYTES;
        Self {
            seed: seed.to_owned(),
            page: if is_page { page } else { "" }.to_owned(),
        }
    }

    fn derive(&self, purpose: &str) -> String {
        hash(&format!("{purpose} {}", self.seed))
    }
}

fn hash(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

const MAX_PAGE_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_page_of_the_console_follows_a_sign_in() {
        let kept = |page: &str| {
            let cookie = Attempt::new(page).unwrap().to_cookie();
            Attempt::from_cookie(&cookie).unwrap().page
        };
        assert_eq!(kept("escrow?search=pc-17"), "escrow?search=pc-17");
        let long = format!("a?{}", "b".repeat(MAX_PAGE_BYTES));
        for page in [
            "/other.example",
            "\\other.example",
            "a?\r\nb",
            "backups-download?name=a",
            "sign-in",
            &long,
        ] {
            assert_eq!(kept(page), "");
        }
    }
}
