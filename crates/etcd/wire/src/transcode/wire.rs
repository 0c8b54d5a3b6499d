//! The fields of an encoded message.

use prost::encoding::{WireType, decode_key, decode_varint};

/// The value of a field. etcd's messages have no fixed-width numbers.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Reads the next field from `rest`. Returns `None` at the end or on invalid input.
pub(super) fn next<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let mut bytes = *rest;
    let (number, kind) = decode_key(&mut bytes).ok()?;
    let value = match (kind, decode_varint(&mut bytes).ok()?) {
        (WireType::Varint, value) => Value::Number(value),
        (WireType::LengthDelimited, length) => {
            Value::Bytes(bytes.split_off(..usize::try_from(length).ok()?)?)
        }
        _ => return None,
    };
    *rest = bytes;
    Some((number, value))
}

/// Returns all values of a field.
pub(super) fn values(mut message: &[u8], field_number: u32) -> impl Iterator<Item = Value<'_>> {
    std::iter::from_fn(move || next(&mut message))
        .filter(move |(number, _)| *number == field_number)
        .map(|(_, value)| value)
}
