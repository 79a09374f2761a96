//! What a parser finds besides parameters, so that one reading names everything.

use std::{cell::Cell, fmt};

use serde::de::Error;

use super::FormatError;

/// Collected while a file is read. With problems, its parameters are not used.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<FormatError>,
    /// Whether null is a problem.
    pub(super) refuses_nulls: bool,
    /// Keys whose value is null, which no parameter can be.
    pub(super) nulls: Vec<String>,
    /// Keys whose text contains `$NAME`, which some readers replace.
    pub(super) variables: Vec<String>,
    /// Keys whose text contains what some readers take for a comment.
    pub(super) comments: Vec<String>,
}

impl Findings {
    pub(super) fn add(&mut self, problem: FormatError) {
        self.problems.push(problem);
    }

    /// Returns the result, or notes why there is none.
    pub(super) fn check<T>(&mut self, result: Result<T, FormatError>) -> Option<T> {
        result.map_err(|problem| self.add(problem)).ok()
    }

    /// Repeats a parser that ends at its first problem, each time with one more problem ignored: only errors tell their
    /// lines. `None` if there were problems.
    pub(super) fn repeat<T>(
        &mut self,
        parse: impl Fn(&Tolerance) -> Result<T, FormatError>,
    ) -> Option<T> {
        for ignored in 0..MAX_REPETITIONS {
            let tolerance = Tolerance {
                refuses_nulls: self.refuses_nulls,
                left: Cell::new(ignored),
            };
            match parse(&tolerance) {
                Ok(parsed) if ignored == 0 => return Some(parsed),
                Ok(_) => break,
                // This one cannot be ignored.
                Err(problem) if self.problems.last() == Some(&problem) => break,
                Err(problem) => self.add(problem),
            }
        }
        None
    }
}

/// How many problems a parser ignores before it ends.
pub(super) struct Tolerance {
    pub(super) refuses_nulls: bool,
    left: Cell<usize>,
}

impl Tolerance {
    /// Ignores a problem, or returns it as an error.
    pub(super) fn ignore<E: Error>(&self, problem: impl fmt::Display) -> Result<(), E> {
        match self.left.get().checked_sub(1) {
            Some(left) => {
                self.left.set(left);
                Ok(())
            }
            None => Err(E::custom(problem)),
        }
    }
}

/// Limits the time that a large file with many problems takes.
const MAX_REPETITIONS: usize = 10;
