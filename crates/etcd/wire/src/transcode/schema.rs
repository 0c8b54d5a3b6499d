//! The schema of messages and methods, read from the descriptors of the .proto files. The numbers here are those of protobuf's
//! `descriptor.proto`.

use super::wire::{self, Value};
use crate::pb::DESCRIPTORS;
use std::sync::LazyLock;

/// The descriptor of a message type.
#[derive(Debug)]
pub struct MessageType {
    name: String,
    /// Sorted by field number.
    pub(super) fields: Vec<Field>,
}

/// A method of a service.
#[derive(Clone, Copy, Debug)]
pub struct MethodDescriptor {
    /// The request type.
    pub input: &'static MessageType,
    /// The response type.
    pub output: &'static MessageType,
    /// Whether the client sends a stream of requests.
    pub takes_many: bool,
    /// Whether the server sends a stream of responses.
    pub answers_many: bool,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) json_name: &'static str,
    pub(super) number: u32,
    pub(super) kind: FieldType,
    pub(super) is_repeated: bool,
    /// The name of the enclosing oneof.
    pub(super) oneof: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum FieldType {
    Bool,
    Int64,
    Uint32,
    Uint64,
    Text,
    Bytes,
    /// An index into the schema's enums.
    Enum(usize),
    Message(usize),
}

/// The names and numbers of an enum.
pub(super) type EnumVariants = Vec<(&'static str, i32)>;

struct Schema {
    messages: Vec<MessageType>,
    enums: Vec<EnumVariants>,
}

/// Encoded descriptors with their fully qualified names.
type EncodedDescriptorsByName = Vec<(String, &'static [u8])>;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let (mut messages, mut enums) = (EncodedDescriptorsByName::new(), EncodedDescriptorsByName::new());
    for file in parts(DESCRIPTORS, 1) {
        gather(text(file, 2), file, [4, 5], &mut messages, &mut enums);
    }
    let variants = |of| parts(of, 2).map(|value| (text(value, 1), number(value, 2).unwrap_or(0) as i32)).collect();
    Schema {
        messages: messages
            .iter()
            .map(|(name, of)| MessageType { name: name.clone(), fields: fields(of, &messages, &enums) })
            .collect(),
        enums: enums.iter().map(|(_, of)| variants(of)).collect(),
    }
});

impl MessageType {
    /// Looks up a message by its fully qualified name, such as `etcdserverpb.PutRequest`.
    pub fn named(name: &str) -> Option<&'static MessageType> {
        SCHEMA.messages.iter().find(|message| message.name == name)
    }

    /// Returns the fully qualified name.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn at(place: usize) -> &'static MessageType {
        &SCHEMA.messages[place]
    }
}

impl MethodDescriptor {
    /// Looks up a method by its path, such as `etcdserverpb.KV/Put`.
    pub fn named(path: &str) -> Option<MethodDescriptor> {
        let (service, name) = path.split_once('/')?;
        let (package, service) = service.rsplit_once('.')?;
        let files = parts(DESCRIPTORS, 1).filter(|file| text(file, 2) == package);
        let service = files.flat_map(|file| parts(file, 6)).find(|found| text(found, 1) == service)?;
        let method = parts(service, 2).find(|found| text(found, 1) == name)?;
        let message = |field| MessageType::named(text(method, field).trim_start_matches('.'));
        let is_set = |field| number(method, field) == Some(1);
        Some(MethodDescriptor { input: message(2)?, output: message(3)?, takes_many: is_set(5), answers_many: is_set(6) })
    }
}

pub(super) fn variants(place: usize) -> &'static EnumVariants {
    &SCHEMA.enums[place]
}

/// Collects the messages and enums declared in a file or message. `field_numbers` identifies the descriptor fields that hold
/// them.
fn gather(
    scope: &str,
    within: &'static [u8],
    at: [u32; 2],
    messages: &mut EncodedDescriptorsByName,
    enums: &mut EncodedDescriptorsByName,
) {
    for message in parts(within, at[0]) {
        let name = format!("{scope}.{}", text(message, 1));
        gather(&name, message, [3, 4], messages, enums);
        messages.push((name, message));
    }
    enums.extend(parts(within, at[1]).map(|found| (format!("{scope}.{}", text(found, 1)), found)));
}

fn fields(message: &'static [u8], messages: &EncodedDescriptorsByName, enums: &EncodedDescriptorsByName) -> Vec<Field> {
    const REPEATED: u64 = 3;
    let mut fields: Vec<Field> = Vec::new();
    for field in parts(message, 2) {
        let wanted = text(field, 6).trim_start_matches('.');
        let place = |among: &EncodedDescriptorsByName| {
            among.iter().position(|(name, _)| name == wanted).expect("the type is defined in the .proto files")
        };
        let kind = match number(field, 5) {
            Some(3) => FieldType::Int64,
            Some(4) => FieldType::Uint64,
            Some(8) => FieldType::Bool,
            Some(9) => FieldType::Text,
            Some(11) => FieldType::Message(place(messages)),
            Some(12) => FieldType::Bytes,
            Some(13) => FieldType::Uint32,
            Some(14) => FieldType::Enum(place(enums)),
            other => unreachable!("etcd's messages do not use field type {other:?}"),
        };
        let field = Field {
            name: text(field, 1),
            json_name: text(field, 10),
            number: number(field, 3).unwrap_or(0) as u32,
            kind,
            is_repeated: number(field, 4) == Some(REPEATED),
            oneof: number(field, 9).and_then(|place| parts(message, 8).nth(place as usize)).map(|group| text(group, 1)),
        };
        fields.insert(fields.partition_point(|other| other.number < field.number), field);
    }
    fields
}

fn parts(of: &'static [u8], field: u32) -> impl Iterator<Item = &'static [u8]> {
    wire::values(of, field).filter_map(|value| if let Value::Bytes(bytes) = value { Some(bytes) } else { None })
}

fn text(of: &'static [u8], field: u32) -> &'static str {
    parts(of, field).next().and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or_default()
}

fn number(of: &[u8], field: u32) -> Option<u64> {
    wire::values(of, field).find_map(|value| if let Value::Number(number) = value { Some(number) } else { None })
}
