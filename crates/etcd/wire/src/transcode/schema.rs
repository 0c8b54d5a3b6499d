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
    pub is_client_streaming: bool,
    /// Whether the server sends a stream of responses.
    pub is_server_streaming: bool,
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
    for file in bytes_fields(DESCRIPTORS, 1) {
        collect_types(string_field(file, 2), file, [4, 5], &mut messages, &mut enums);
    }
    let variants = |descriptor| {
        bytes_fields(descriptor, 2).map(|value| (string_field(value, 1), number(value, 2).unwrap_or(0) as i32)).collect()
    };
    Schema {
        messages: messages
            .iter()
            .map(|(name, descriptor)| MessageType { name: name.clone(), fields: fields(descriptor, &messages, &enums) })
            .collect(),
        enums: enums.iter().map(|(_, descriptor)| variants(descriptor)).collect(),
    }
});

impl MessageType {
    /// Looks up a message by its fully qualified name, such as `etcdserverpb.PutRequest`.
    pub fn by_name(name: &str) -> Option<&'static MessageType> {
        SCHEMA.messages.iter().find(|message| message.name == name)
    }

    /// Returns the fully qualified name.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn by_index(index: usize) -> &'static MessageType {
        &SCHEMA.messages[index]
    }
}

impl MethodDescriptor {
    /// Looks up a method by its path, such as `etcdserverpb.KV/Put`.
    pub fn by_path(path: &str) -> Option<MethodDescriptor> {
        let (service, name) = path.split_once('/')?;
        let (package, service) = service.rsplit_once('.')?;
        let files = bytes_fields(DESCRIPTORS, 1).filter(|file| string_field(file, 2) == package);
        let service = files.flat_map(|file| bytes_fields(file, 6)).find(|found| string_field(found, 1) == service)?;
        let method = bytes_fields(service, 2).find(|found| string_field(found, 1) == name)?;
        let message = |field| MessageType::by_name(string_field(method, field).trim_start_matches('.'));
        let is_set = |field| number(method, field) == Some(1);
        Some(MethodDescriptor {
            input: message(2)?,
            output: message(3)?,
            is_client_streaming: is_set(5),
            is_server_streaming: is_set(6),
        })
    }
}

pub(super) fn variants(index: usize) -> &'static EnumVariants {
    &SCHEMA.enums[index]
}

/// Collects the messages and enums declared in a file or message. `field_numbers` identifies the descriptor fields that hold
/// them.
fn collect_types(
    scope: &str,
    parent: &'static [u8],
    field_numbers: [u32; 2],
    messages: &mut EncodedDescriptorsByName,
    enums: &mut EncodedDescriptorsByName,
) {
    for message in bytes_fields(parent, field_numbers[0]) {
        let name = format!("{scope}.{}", string_field(message, 1));
        collect_types(&name, message, [3, 4], messages, enums);
        messages.push((name, message));
    }
    enums.extend(bytes_fields(parent, field_numbers[1]).map(|found| (format!("{scope}.{}", string_field(found, 1)), found)));
}

fn fields(message: &'static [u8], messages: &EncodedDescriptorsByName, enums: &EncodedDescriptorsByName) -> Vec<Field> {
    const REPEATED: u64 = 3;
    let mut fields: Vec<Field> = Vec::new();
    for field in bytes_fields(message, 2) {
        let type_name = string_field(field, 6).trim_start_matches('.');
        let index = |descriptors: &EncodedDescriptorsByName| {
            descriptors.iter().position(|(name, _)| name == type_name).expect("the type is defined in the .proto files")
        };
        let kind = match number(field, 5) {
            Some(3) => FieldType::Int64,
            Some(4) => FieldType::Uint64,
            Some(8) => FieldType::Bool,
            Some(9) => FieldType::Text,
            Some(11) => FieldType::Message(index(messages)),
            Some(12) => FieldType::Bytes,
            Some(13) => FieldType::Uint32,
            Some(14) => FieldType::Enum(index(enums)),
            other => unreachable!("etcd's messages do not use field type {other:?}"),
        };
        let field = Field {
            name: string_field(field, 1),
            json_name: string_field(field, 10),
            number: number(field, 3).unwrap_or(0) as u32,
            kind,
            is_repeated: number(field, 4) == Some(REPEATED),
            oneof: number(field, 9)
                .and_then(|index| bytes_fields(message, 8).nth(index as usize))
                .map(|group| string_field(group, 1)),
        };
        fields.insert(fields.partition_point(|other| other.number < field.number), field);
    }
    fields
}

fn bytes_fields(descriptor: &'static [u8], field: u32) -> impl Iterator<Item = &'static [u8]> {
    wire::values(descriptor, field).filter_map(|value| if let Value::Bytes(bytes) = value { Some(bytes) } else { None })
}

fn string_field(descriptor: &'static [u8], field: u32) -> &'static str {
    bytes_fields(descriptor, field).next().and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or_default()
}

fn number(descriptor: &[u8], field: u32) -> Option<u64> {
    wire::values(descriptor, field).find_map(|value| if let Value::Number(number) = value { Some(number) } else { None })
}
