//! Prints responses in the formats of `--write-out`. [`Printer`] has a method for each kind of
//! response.

mod auth;
mod endpoint;
mod fields;
pub(crate) mod go;
mod json;
mod kv;
mod lease;
mod member;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use auth::key_range;
pub(crate) use endpoint::{EndpointRow, Health};
pub(crate) use json::Response;
pub(crate) use kv::Selection;

use crate::dialect::Dialect;
use crate::error::{Error, ErrorKind, Result};
use fields::Fields;
use std::cell::RefCell;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Format {
    Simple,
    Table,
    Json,
    Fields,
    Protobuf,
    /// The borderless tables of `quorate … -w table`.
    #[value(skip)]
    Columns,
}

impl Format {
    pub(crate) fn unsupported(self) -> Error {
        Error::unsupported(format!("{self:?} not supported as output format").to_lowercase())
    }
}

pub(crate) struct Printer {
    pub(crate) format: Format,
    dialect: Dialect,
    hex: bool,
    /// If present, collects the output instead of standard output.
    buffer: Option<RefCell<Vec<u8>>>,
}

impl Printer {
    pub(crate) fn new(dialect: Dialect, format: Format, hex: bool) -> Printer {
        Printer { format, dialect, hex, buffer: None }
    }

    /// Prints `text` in the human-readable formats, and the encoded response in the others.
    pub(crate) fn text(
        &self,
        response: &impl Response,
        text: &(impl AsRef<[u8]> + ?Sized),
    ) -> Result {
        match self.format {
            Format::Simple | Format::Columns => self.print(text),
            _ => self.encoded(response),
        }
    }

    /// Prints the outcome of a request whose response has only a header.
    pub(crate) fn confirmation(
        &self,
        response: &impl Response,
        line: &(impl AsRef<[u8]> + ?Sized),
    ) -> Result {
        match self.format {
            Format::Fields => self.print(self.fields(response)),
            _ => self.text(response, &[line.as_ref(), b"\n"].concat()),
        }
    }

    /// Like [`Printer::confirmation`], for the commands where etcdctl ignores `--write-out`.
    pub(crate) fn notice(&self, response: &impl Response, line: &str) -> Result {
        match self.dialect {
            Dialect::Quorate => self.confirmation(response, line),
            Dialect::Etcdctl => self.print(format!("{line}\n")),
        }
    }

    /// Prints a response as JSON or protobuf, and rejects every other format.
    fn encoded(&self, response: &impl Response) -> Result {
        match self.format {
            Format::Json => self.json(json::response(response)),
            Format::Protobuf => self.print(response.encode_to_vec()),
            format => Err(format.unsupported()),
        }
    }

    /// Starts the `fields` format with the response's header.
    fn fields(&self, response: &impl Response) -> Fields {
        Fields::header(response, self.hex)
    }

    fn json(&self, json: String) -> Result {
        self.print(match self.dialect {
            Dialect::Quorate => json::sort_keys(&json) + "\n",
            Dialect::Etcdctl => json + "\n",
        })
    }

    /// Prints rows as comma-separated lines or as a table, and rejects every other format.
    fn rows<const N: usize>(
        &self,
        headings: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Result {
        match self.format {
            Format::Simple => self.print(lines(rows.into_iter().map(|row| row.join(", ")))),
            Format::Table => self.print(table::bordered(headings, &Vec::from_iter(rows))),
            Format::Columns => self.print(table::columns(headings, rows)),
            format => Err(format.unsupported()),
        }
    }

    /// Prints several parts with a single write, so that a reader such as `head -1` cannot cause a
    /// broken pipe between them.
    fn batch(&self, parts: impl FnOnce(&mut Printer) -> Result) -> Result {
        self.print(self.capture(parts)?)
    }

    fn capture(&self, parts: impl FnOnce(&mut Printer) -> Result) -> Result<Vec<u8>> {
        let mut printer = Printer { buffer: Some(RefCell::default()), ..*self };
        parts(&mut printer)?;
        Ok(printer.buffer.unwrap_or_default().into_inner())
    }

    fn print(&self, bytes: impl AsRef<[u8]>) -> Result {
        match &self.buffer {
            Some(buffer) => buffer.borrow_mut().extend_from_slice(bytes.as_ref()),
            None => write(bytes)?,
        }
        Ok(())
    }
}

/// Writes to standard output and flushes it.
pub(crate) fn write(bytes: impl AsRef<[u8]>) -> Result {
    cli::text::write_stdout(bytes.as_ref()).map_err(|error| {
        let kind = if error.kind() == std::io::ErrorKind::BrokenPipe {
            ErrorKind::BrokenPipe
        } else {
            ErrorKind::Failed
        };
        Error::new(kind, format!("cannot print: {error}"))
    })
}

fn lines(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    items.into_iter().fold(String::new(), |text, line| text + line.as_ref() + "\n")
}
