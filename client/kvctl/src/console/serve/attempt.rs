//! One attempt to sign in or to confirm a person, between the visit to the provider and the return from it.
//!
//! That of a sign-in exists only in a cookie. So a visitor who has not signed in takes no memory, and any console can
//! complete it.

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use jiff::Timestamp;

use super::problem::Problem;
use crate::console::auth::random;

pub(super) struct Attempt {
    seed: String,
    /// The page to show afterwards, with its query.
    pub(super) page: String,
    pub(super) prompt: Prompt,
}

/// Whether the provider shows its login page.
#[derive(Clone, Copy)]
pub(super) enum Prompt {
    IfNeeded,
    /// Unless the person has passed it within `max_age` seconds.
    Login {
        max_age: u8,
        asked_at: Timestamp,
    },
    Never,
}

impl Attempt {
    pub(super) fn new(page: &str, prompt: Prompt) -> Result<Self, Problem> {
        let half = || random().map_err(|_| Problem::busy());
        Ok(Self::with(&(half()? + &half()?), page, prompt))
    }

    pub(super) fn from_cookie(value: &str) -> Option<Self> {
        let (seed, page, prompt) = match Vec::from_iter(value.split('.'))[..] {
            [seed, page] => (seed, page, Prompt::IfNeeded),
            [seed, page, max_age, asked_at] => {
                let max_age = max_age.parse().ok()?;
                let asked_at = Timestamp::from_second(asked_at.parse().ok()?).ok()?;
                (seed, page, Prompt::Login { max_age, asked_at })
            }
            _ => return None,
        };
        let page = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(page).ok()?).ok()?;
        Some(Self::with(seed, &page, prompt))
    }

    /// Drops a page that would overfill the cookie.
    pub(super) fn to_cookie(&self) -> String {
        let page = Some(&self.page[..]).filter(|page| page.len() <= MAX_PAGE_BYTES);
        let page = BASE64_URL_SAFE_NO_PAD.encode(page.unwrap_or_default());
        match self.prompt {
            Prompt::Login { max_age, asked_at } => {
                format!("{}.{page}.{max_age}.{}", self.seed, asked_at.as_second())
            }
            Prompt::IfNeeded | Prompt::Never => format!("{}.{page}", self.seed),
        }
    }

    /// The address of the page to show afterwards.
    pub(super) fn path(&self) -> String {
        format!("/{}", self.page)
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

    /// Drops a page that could lead to another site, or start a download.
    fn with(seed: &str, page: &str, prompt: Prompt) -> Self {
        let name = page.split('?').next().unwrap_or_default();
        let is_page = name.chars().all(|c| c.is_ascii_lowercase() || c == '-')
            && !name.ends_with("-download")
            && !name.starts_with("sign")
            && page.bytes().all(|byte| byte.is_ascii_graphic());
        Self {
            seed: seed.to_owned(),
            page: if is_page { page } else { "" }.to_owned(),
            prompt,
        }
    }

    fn derive(&self, purpose: &str) -> String {
        hash(&format!("{purpose} {}", self.seed))
    }
}

impl Prompt {
    pub(super) fn login(max_age: u8) -> Self {
        let asked_at = Timestamp::now();
        Self::Login { max_age, asked_at }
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
            let cookie = Attempt::new(page, Prompt::login(0)).unwrap().to_cookie();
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
