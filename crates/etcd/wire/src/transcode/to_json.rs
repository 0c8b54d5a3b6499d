//! Converts protobuf to JSON. Fields use their .proto names, in field number order, and bytes are
//! base64. Fields that were not encoded because they have the default value are omitted.

use super::schema::{Field, FieldType, MessageType, variants};
use super::wire::{self, Value};
use crate::json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::decode_varint;
use std::fmt::Write;

/// The JSON dialect: the gateway's or etcdctl's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonForm {
    /// The standard protobuf mapping: 64-bit integers are strings, and enums are names.
    Gateway,
    /// The encoding of Go's structs: all integers are JSON numbers, and a oneof is a nested object.
    Etcdctl,
}

/// Converts a message to a JSON object. Returns `None` if it is not a valid encoding of `kind`.
pub fn to_json(kind: &MessageType, message: &[u8], form: JsonForm) -> Option<String> {
    let mut writer = Writer { text: String::with_capacity(message.len() / 2 * 3 + 2), form };
    writer.object(kind, message)?;
    Some(writer.text)
}

pub(super) struct Writer {
    pub(super) text: String,
    pub(super) form: JsonForm,
}

impl Writer {
    fn object(&mut self, kind: &MessageType, message: &[u8]) -> Option<()> {
        let mut rest = message;
        while !rest.is_empty() {
            wire::next(&mut rest)?;
        }
        self.text.push('{');
        for field in &kind.fields {
            let mut values = wire::values(message, field.number).peekable();
            if values.peek().is_none() {
                continue;
            }
            self.separate();
            let group = if self.form == JsonForm::Etcdctl { field.oneof.as_deref() } else { None };
            if let Some(group) = group {
                write!(self.text, "\"{}{}\":{{", group[..1].to_uppercase(), &group[1..]).ok()?;
            }
            self.text.extend(["\"", field.name.as_str(), "\":"]);
            if field.is_repeated {
                self.text.push('[');
                values.try_for_each(|value| self.items(field, value))?;
                self.text.push(']');
            } else {
                self.value(field.kind, values.last()?)?;
            }
            self.text.extend(group.map(|_| '}'));
        }
        self.text.push('}');
        Some(())
    }

    /// Writes one item of a repeated field, or all items of a packed one.
    fn items(&mut self, field: &Field, value: Value<'_>) -> Option<()> {
        match (field.kind, value) {
            (FieldType::Text | FieldType::Bytes | FieldType::Message(_), _)
            | (_, Value::Number(_)) => {
                self.separate();
                self.value(field.kind, value)
            }
            (_, Value::Bytes(mut packed)) => {
                while !packed.is_empty() {
                    self.items(field, Value::Number(decode_varint(&mut packed).ok()?))?;
                }
                Some(())
            }
        }
    }

    pub(super) fn value(&mut self, kind: FieldType, value: Value<'_>) -> Option<()> {
        let quote = if self.form == JsonForm::Gateway { "\"" } else { "" };
        match (kind, value) {
            (FieldType::Bool, Value::Number(number)) => {
                write!(self.text, "{}", number != 0).ok()?
            }
            (FieldType::Uint32, Value::Number(number)) => {
                write!(self.text, "{}", number as u32).ok()?
            }
            (FieldType::Int64, Value::Number(number)) => {
                write!(self.text, "{quote}{}{quote}", number as i64).ok()?
            }
            (FieldType::Uint64, Value::Number(number)) => {
                write!(self.text, "{quote}{number}{quote}").ok()?
            }
            (FieldType::Enum(index), Value::Number(number)) => {
                match variants(index).iter().find(|(_, known)| *known == number as i32) {
                    Some((name, _)) if self.form == JsonForm::Gateway => {
                        self.text.extend(["\"", name.as_str(), "\""])
                    }
                    _ => write!(self.text, "{}", number as i32).ok()?,
                }
            }
            (FieldType::Text, Value::Bytes(bytes)) => {
                self.text += &json::to_string(&str::from_utf8(bytes).ok()?)
            }
            (FieldType::Bytes, Value::Bytes(bytes)) => {
                self.text.push('"');
                STANDARD.encode_string(bytes, &mut self.text);
                self.text.push('"');
            }
            (FieldType::Message(index), Value::Bytes(bytes)) => {
                self.object(MessageType::by_index(index), bytes)?
            }
            _ => return None,
        }
        Some(())
    }

    fn separate(&mut self) {
        if !self.text.ends_with(['{', '[']) {
            self.text.push(',');
        }
    }
}
