//! Command errors and their etcdctl exit codes.

use std::fmt;
use std::process::ExitCode;

/// An error message and an exit code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Fault {
    sentence: String,
    code: u8,
}

impl Fault {
    /// It failed.
    pub(super) fn new(sentence: impl Into<String>) -> Fault {
        Fault { sentence: sentence.into(), code: 1 }
    }

    /// Arguments are missing, too many or wrong.
    pub(super) fn bad_arguments(sentence: impl Into<String>) -> Fault {
        Fault { sentence: sentence.into(), code: 128 }
    }

    /// A flag is known, and its value is not.
    pub(super) fn bad_feature(sentence: impl Into<String>) -> Fault {
        Fault { sentence: sentence.into(), code: 4 }
    }

    /// What etcdctl ends with when it asks about leases, whatever went wrong at the member.
    pub(super) fn bad_connection(self) -> Fault {
        Fault { code: if self.code == 1 { 2 } else { self.code }, ..self }
    }

    /// The same with more before it.
    pub(super) fn within(self, wrap: impl FnOnce(&str) -> String) -> Fault {
        Fault { sentence: wrap(&self.sentence), ..self }
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.code)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence)
    }
}

impl std::error::Error for Fault {}
