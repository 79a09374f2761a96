//! Prints an error with its sources.

use std::error::Error;

/// The messages of an error and its sources, joined with colons. A source that the text already ends with is left out.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |&it| it.source()) {
        let message = source.to_string();
        if !text.ends_with(&message) {
            text = format!("{text}: {message}");
        }
    }
    text
}
