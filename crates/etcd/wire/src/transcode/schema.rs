//! The schema of messages and methods: the descriptors of the .proto files, with their type names
//! resolved.

use crate::pb::DESCRIPTORS;
use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto,
};
use std::collections::BTreeMap;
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
    pub(super) name: String,
    pub(super) json_name: String,
    pub(super) number: u32,
    pub(super) kind: FieldType,
    pub(super) is_repeated: bool,
    /// The name of the enclosing oneof.
    pub(super) oneof: Option<String>,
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
pub(super) type EnumVariants = Vec<(String, i32)>;

struct Schema {
    messages: Vec<MessageType>,
    enums: Vec<EnumVariants>,
    methods_by_path: BTreeMap<String, MethodDescriptorProto>,
}

/// The declared types with their fully qualified names, in the order of the schema.
#[derive(Default)]
struct Declarations<'a> {
    messages: Vec<(String, &'a DescriptorProto)>,
    enums: Vec<(String, &'a EnumDescriptorProto)>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let files =
        FileDescriptorSet::decode(DESCRIPTORS).expect("the generated descriptors are valid").file;
    let mut declarations = Declarations::default();
    let mut methods_by_path = BTreeMap::new();
    for file in &files {
        declarations.add(file.package(), &file.message_type, &file.enum_type);
        for service in &file.service {
            for method in &service.method {
                methods_by_path.insert(
                    format!("{}.{}/{}", file.package(), service.name(), method.name()),
                    method.clone(),
                );
            }
        }
    }

    let messages = declarations
        .messages
        .iter()
        .map(|(name, message)| declarations.message_type(name, message))
        .collect();
    let enums = declarations
        .enums
        .iter()
        .map(|(_, kind)| {
            kind.value.iter().map(|value| (value.name().to_owned(), value.number())).collect()
        })
        .collect();
    Schema { messages, enums, methods_by_path }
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
        let method = SCHEMA.methods_by_path.get(path)?;
        Some(MethodDescriptor {
            input: MessageType::by_name(method.input_type().trim_start_matches('.'))?,
            output: MessageType::by_name(method.output_type().trim_start_matches('.'))?,
            is_client_streaming: method.client_streaming(),
            is_server_streaming: method.server_streaming(),
        })
    }
}

pub(super) fn variants(index: usize) -> &'static EnumVariants {
    &SCHEMA.enums[index]
}

impl<'a> Declarations<'a> {
    fn add(
        &mut self,
        scope: &str,
        messages: &'a [DescriptorProto],
        enums: &'a [EnumDescriptorProto],
    ) {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type, &message.enum_type);
            self.messages.push((name, message));
        }
        self.enums.extend(enums.iter().map(|kind| (format!("{scope}.{}", kind.name()), kind)));
    }

    fn message_type(&self, name: &str, message: &DescriptorProto) -> MessageType {
        let mut fields: Vec<Field> =
            message.field.iter().map(|field| self.field(message, field)).collect();
        fields.sort_by_key(|field| field.number);
        MessageType { name: name.to_owned(), fields }
    }

    fn field(&self, message: &DescriptorProto, field: &FieldDescriptorProto) -> Field {
        let kind = match field.r#type() {
            Type::Bool => FieldType::Bool,
            Type::Int64 => FieldType::Int64,
            Type::Uint32 => FieldType::Uint32,
            Type::Uint64 => FieldType::Uint64,
            Type::String => FieldType::Text,
            Type::Bytes => FieldType::Bytes,
            Type::Enum => FieldType::Enum(type_index(&self.enums, field)),
            Type::Message => FieldType::Message(type_index(&self.messages, field)),
            other => unreachable!("etcd's messages do not use field type {other:?}"),
        };
        Field {
            name: field.name().to_owned(),
            json_name: field.json_name().to_owned(),
            number: field.number() as u32,
            kind,
            is_repeated: field.label() == Label::Repeated,
            oneof: field
                .oneof_index
                .map(|index| message.oneof_decl[index as usize].name().to_owned()),
        }
    }
}

fn type_index<T>(types: &[(String, T)], field: &FieldDescriptorProto) -> usize {
    let type_name = field.type_name().trim_start_matches('.');
    types
        .iter()
        .position(|(name, _)| name == type_name)
        .expect("the type is defined in the .proto files")
}
