//! Command errors and their exit codes.

use crate::dialect::Dialect;
use std::fmt;
use std::process::ExitCode;

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ErrorKind {
    Failed,
    /// etcdctl's `ExitBadConnection`, which covers failed authentication and failed lease queries.
    BadConnection,
    /// Invalid standard input.
    InvalidInput,
    Unsupported,
    /// A stream ended early.
    Interrupted,
    Usage,
    /// The reader of standard output has exited.
    BrokenPipe,
    /// The user's command failed with this exit code.
    Child(u8),
    /// The exit code of `quorate status --check`.
    Verdict(u8),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Error {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
    /// Details for a separate line, if scripts expect the exact message.
    pub(crate) cause: Option<String>,
    /// Whether no endpoint was available, and the request is safe to send again.
    pub(crate) is_retryable: bool,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl fmt::Display) -> Error {
        // The alternate form includes the causes of an `anyhow::Error`.
        Error { kind, message: format!("{message:#}"), cause: None, is_retryable: false }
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

    pub(crate) fn invalid_input(message: impl fmt::Display) -> Error {
        Error::new(ErrorKind::InvalidInput, message)
    }

    /// A failure that the command has already printed.
    pub(crate) fn reported() -> Error {
        Error::failed("")
    }

    pub(crate) fn reword(self, reword: impl FnOnce(String) -> String) -> Error {
        Error { message: reword(self.message), ..self }
    }

    /// Prints the cause, if any, and returns the error without it.
    pub(crate) fn report_cause(self) -> Error {
        if let Some(cause) = &self.cause {
            eprintln!("Warning: {cause}");
        }
        Error { cause: None, ..self }
    }

    /// Prints the error, and returns the exit code.
    pub(crate) fn report(self, dialect: Dialect) -> ExitCode {
        let Error { kind, message, .. } = self.report_cause();
        match dialect {
            Dialect::Quorate if message.is_empty() => {}
            Dialect::Quorate => eprintln!("quorate: {message}"),
            Dialect::Etcdctl if message.is_empty() || kind == ErrorKind::BrokenPipe => {}
            Dialect::Etcdctl => eprintln!("Error: {message}"),
        }
        ExitCode::from(match (dialect, kind) {
            (_, ErrorKind::Verdict(code)) => code,
            (Dialect::Quorate, _) | (_, ErrorKind::Failed) => 1,
            (_, ErrorKind::BadConnection) => 2,
            (_, ErrorKind::InvalidInput) => 3,
            (_, ErrorKind::Unsupported) => 4,
            (_, ErrorKind::Interrupted) => 5,
            (_, ErrorKind::Usage) => 128,
            // A shell reports SIGPIPE with this code.
            (_, ErrorKind::BrokenPipe) => 141,
            (_, ErrorKind::Child(code)) => code,
        })
    }
}

impl std::error::Error for Error {}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
