//! Command errors and their exit codes.

use crate::dialect::Dialect;
use std::fmt;
use std::process::ExitCode;

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ErrorKind {
    Failed,
    /// No endpoint could serve the request; a later attempt may succeed.
    Unavailable,
    /// etcdctl's `ExitBadConnection`, which covers failed authentication and failed lease queries.
    BadConnection,
    Unsupported,
    Usage,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Error {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl fmt::Display) -> Error {
        Error { kind, message: message.to_string() }
    }

    pub(crate) fn failed(message: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Failed, message)
    }

    pub(crate) fn usage(message: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Usage, message)
    }

    pub(crate) fn unsupported(message: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Unsupported, message)
    }

    pub(crate) fn into_bad_connection(self) -> Error {
        Error { kind: ErrorKind::BadConnection, ..self }
    }

    pub(crate) fn exit_code(&self, dialect: Dialect) -> ExitCode {
        ExitCode::from(match (dialect, self.kind) {
            (Dialect::Quorate, _) | (_, ErrorKind::Failed | ErrorKind::Unavailable) => 1,
            (_, ErrorKind::BadConnection) => 2,
            (_, ErrorKind::Unsupported) => 4,
            (_, ErrorKind::Usage) => 128,
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
