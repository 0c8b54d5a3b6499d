//! The error for malformed input.

use std::borrow::Cow;
use std::fmt;

/// A decoding error: its offset, and what was expected there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Malformed {
    /// Byte offset from the start of the input.
    pub offset: usize,
    /// Description of the expected value.
    pub expected: Cow<'static, str>,
    /// The actual value, if it is a number.
    pub found: Option<i64>,
}

impl Malformed {
    pub(crate) fn at(offset: usize, expected: impl Into<Cow<'static, str>>) -> Malformed {
        Malformed { offset, expected: expected.into(), found: None }
    }

    pub(crate) fn number(
        offset: usize,
        expected: impl Into<Cow<'static, str>>,
        found: i64,
    ) -> Malformed {
        Malformed { offset, expected: expected.into(), found: Some(found) }
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "byte {}: expected {}", self.offset, self.expected)?;
        match self.found {
            Some(found) => write!(f, ", found {found}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Malformed {}
