//! Converts a message to the gateway's JSON while its bytes arrive, so that neither form is ever in
//! memory as a whole. The text is that of [`to_json`](super::to_json).

use super::schema::{Field, FieldType, MessageType};
use super::to_json::{JsonForm, Writer};
use super::wire;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};

/// Number of bytes that base64 encodes without padding.
const BASE64_GROUP_BYTES: usize = 3;

/// The conversion of one message. Its fields must be in the order of their numbers, and not packed.
#[derive(Debug)]
pub struct JsonPieces {
    /// The messages that have begun, outermost first.
    objects: Vec<Object>,
    /// The unconverted size of the `bytes` field that has begun.
    missing_value_bytes: usize,
    /// The end of the last piece, which can only be converted together with the next.
    pending: Vec<u8>,
}

#[derive(Debug)]
struct Object {
    kind: &'static MessageType,
    /// The size of the fields that have not begun.
    missing_bytes: usize,
    last_field: Option<&'static Field>,
}

impl JsonPieces {
    /// Begins a message of `length` bytes, and appends its first character to `text`.
    pub fn begin(kind: &'static MessageType, length: usize, text: &mut String) -> JsonPieces {
        text.push('{');
        let object = Object { kind, missing_bytes: length, last_field: None };
        JsonPieces { objects: vec![object], missing_value_bytes: 0, pending: Vec::new() }
    }

    /// Converts the next bytes, and appends them to `text`. Returns `None` if the message is
    /// invalid.
    pub fn write(&mut self, piece: &[u8], text: &mut String) -> Option<()> {
        let input = [&self.pending, piece].concat();
        let mut rest = &input[..];
        let mut writer = Writer { text: std::mem::take(text), form: JsonForm::Gateway };
        while self.continue_value(&mut rest, &mut writer.text)
            && self.close_objects(&mut writer.text)
            && self.begin_field(&mut rest, &mut writer)?
        {}

        *text = writer.text;
        self.pending = rest.to_vec();
        Some(())
    }

    /// Returns whether no `bytes` field remains unfinished.
    fn continue_value(&mut self, rest: &mut &[u8], text: &mut String) -> bool {
        if self.missing_value_bytes == 0 {
            return true;
        }
        let is_complete = self.missing_value_bytes <= rest.len();
        let whole_groups = rest.len() - rest.len() % BASE64_GROUP_BYTES;
        let (value, after) =
            rest.split_at(if is_complete { self.missing_value_bytes } else { whole_groups });

        STANDARD.encode_string(value, text);
        text.extend(is_complete.then_some('"'));
        self.missing_value_bytes -= value.len();
        *rest = after;
        is_complete
    }

    /// Ends the complete objects. Returns whether one remains.
    fn close_objects(&mut self, text: &mut String) -> bool {
        while let Some(object) = self.objects.pop_if(|object| object.missing_bytes == 0) {
            object.close_list(text);
            text.push('}');
        }
        !self.objects.is_empty()
    }

    /// Writes the next field, or its start. Returns false if too little of it has arrived.
    fn begin_field(&mut self, rest: &mut &[u8], writer: &mut Writer) -> Option<bool> {
        let object = self.objects.last_mut()?;
        let available = rest.len();
        if let Some((number, value)) = wire::next(rest) {
            let field = object.field(number)?;
            object.begin(field, available - rest.len(), &mut writer.text)?;
            return writer.value(field.kind, value).map(|()| true);
        }

        let mut after = *rest;
        let Ok((number, WireType::LengthDelimited)) = decode_key(&mut after) else {
            return Some(false);
        };
        let Ok(length) = decode_varint(&mut after) else { return Some(false) };
        let length = usize::try_from(length).ok()?;
        let field = object.field(number)?;
        if !matches!(field.kind, FieldType::Message(_) | FieldType::Bytes) {
            return Some(false);
        }

        object.begin(field, length.checked_add(available - after.len())?, &mut writer.text)?;
        *rest = after;
        if let FieldType::Message(index) = field.kind {
            let kind = MessageType::by_index(index);
            self.objects.push(Object { kind, missing_bytes: length, last_field: None });
            writer.text.push('{');
        } else {
            self.missing_value_bytes = length;
            writer.text.push('"');
        }
        Some(true)
    }
}

impl Object {
    fn field(&self, number: u32) -> Option<&'static Field> {
        self.kind.fields.iter().find(|field| field.number == number)
    }

    /// Writes what precedes a value of `field`, whose encoding has `bytes`.
    fn begin(&mut self, field: &'static Field, bytes: usize, text: &mut String) -> Option<()> {
        self.missing_bytes = self.missing_bytes.checked_sub(bytes)?;
        if self.last_field.is_some_and(|last| last.number == field.number) {
            text.push(',');
            return field.is_repeated.then_some(());
        }

        self.close_list(text);
        text.extend(self.last_field.replace(field).map(|_| ','));
        text.extend(["\"", field.name.as_str(), if field.is_repeated { "\":[" } else { "\":" }]);
        Some(())
    }

    fn close_list(&self, text: &mut String) {
        text.extend(self.last_field.filter(|field| field.is_repeated).map(|_| ']'));
    }
}
