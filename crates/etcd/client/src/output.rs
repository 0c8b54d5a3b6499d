//! Prints responses in the formats of `--write-out`.

pub(super) mod fields;
mod json;
mod table;

pub(super) use json::{inlined, object, text};
pub(super) use table::table;

use super::arguments::ParsedCommand;
use super::fault::Fault;
use etcd_wire::pb::mvccpb::KeyValue;
use prost::Message;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OutputFormat {
    Simple,
    Table,
    Json,
    Fields,
    Protobuf,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Printer {
    pub(super) form: OutputFormat,
    /// Keys and values as hexadecimal numbers.
    pub(super) hex: bool,
}

impl Printer {
    pub(super) fn new(given: &ParsedCommand) -> Result<Printer, Fault> {
        let form = match given.text("write-out") {
            "simple" => OutputFormat::Simple,
            "table" => OutputFormat::Table,
            "json" => OutputFormat::Json,
            "fields" => OutputFormat::Fields,
            "protobuf" => OutputFormat::Protobuf,
            other => {
                let sentence = format!("unsupported output format {other:?}; expected simple, table, json, fields or protobuf");
                return Err(Fault::bad_feature(sentence));
            }
        };
        Ok(Printer { form, hex: given.is("hex") })
    }

    /// An answer in the forms that are made of the message alone. `name` is the message's.
    pub(super) fn message<M: Message>(&self, name: &str, message: &M) -> Result<Vec<u8>, Fault> {
        match self.form {
            OutputFormat::Json => Ok(format!("{}\n", object(name, message)).into_bytes()),
            OutputFormat::Protobuf => Ok(message.encode_to_vec()),
            OutputFormat::Simple | OutputFormat::Table | OutputFormat::Fields => Err(self.unsupported()),
        }
    }

    pub(super) fn unsupported(&self) -> Fault {
        Fault::bad_feature(format!("{} not supported as output format", format!("{:?}", self.form).to_lowercase()))
    }

    /// A key and its value, a line each, byte for byte.
    pub(super) fn pair(&self, kv: &KeyValue, value_only: bool, text: &mut Vec<u8>) {
        let parts = [&kv.key[..], &kv.value];
        for part in &parts[usize::from(value_only)..] {
            if self.hex {
                part.iter().for_each(|byte| text.extend(format!("\\x{byte:02x}").into_bytes()));
            } else {
                text.extend_from_slice(part);
            }
            text.push(b'\n');
        }
    }
}

/// Prints at once.
pub(super) fn out(text: &[u8]) -> Result<(), Fault> {
    cli::text::write_stdout(text).map_err(|error| Fault::new(format!("cannot print: {error}")))
}
