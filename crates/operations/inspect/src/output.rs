//! Prints many records, each as a line of text or of JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cli::progress::Progress;
use serde_json::Value;
use std::io::{self, BufWriter, ErrorKind, IsTerminal, StdoutLock, Write};
use std::process::ExitCode;

/// Buffered standard output. Lines must have their control characters escaped.
pub(crate) struct Lines {
    stdout: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
    progress: Option<Progress>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot write to standard output: {0}")]
pub(crate) struct OutputError(io::Error);

impl Lines {
    pub(crate) fn new() -> Lines {
        let stdout = io::stdout().lock();
        Lines { is_terminal: stdout.is_terminal(), stdout: BufWriter::new(stdout), progress: None }
    }

    /// Shows progress until a line goes to the terminal.
    pub(crate) fn show_progress(&mut self, activity: &'static str) {
        self.progress = Some(Progress::start(activity));
    }

    pub(crate) fn print(&mut self, line: &str) -> Result<(), OutputError> {
        if self.is_terminal {
            self.progress = None;
        }
        writeln!(self.stdout, "{line}").map_err(OutputError)?;
        if self.is_terminal { self.flush() } else { Ok(()) }
    }

    pub(crate) fn flush(&mut self) -> Result<(), OutputError> {
        self.progress = None;
        self.stdout.flush().map_err(OutputError)
    }
}

/// Prints an error, unless the reader of standard output has merely exited.
pub(crate) fn fail(command: &str, error: &anyhow::Error, code: u8) -> ExitCode {
    if !matches!(error.downcast_ref(), Some(OutputError(error)) if error.kind() == ErrorKind::BrokenPipe)
    {
        eprintln!("quorate {command}: {error:#}");
    }
    code.into()
}

/// Escapes invalid UTF-8 and control characters.
pub fn printable_name(name: &[u8]) -> String {
    storage::escape_controls(&cli::text::printable(name), &[])
}

/// A value in quotes, or a dash for none.
pub(crate) fn quoted(value: Option<&[u8]>) -> String {
    match value.map(|value| (str::from_utf8(value), value)) {
        None => "-".to_owned(),
        Some((Ok(text), _)) => format!("{text:?}"),
        Some((Err(_), bytes)) => format!("\"{}\"", bytes.escape_ascii()),
    }
}

/// JSON has no byte strings, so bytes that are not UTF-8 go to the field `NAME_base64`.
pub(crate) fn insert_bytes(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (str::from_utf8(bytes), bytes)) {
        None => object[name] = Value::Null,
        Some((Ok(text), _)) => object[name] = text.into(),
        Some((Err(_), bytes)) => object[format!("{name}_base64")] = STANDARD.encode(bytes).into(),
    }
}

/// serde_json leaves the C1 controls unescaped, which a terminal would execute.
pub(crate) fn json_line(object: &Value) -> String {
    storage::escape_controls(&object.to_string(), &[])
}
