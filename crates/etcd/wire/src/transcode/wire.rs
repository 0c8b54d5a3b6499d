//! The fields of an encoded message.

use prost::encoding::{WireType, decode_key, decode_varint};

/// The value of a field. etcd's messages have no numbers of a fixed width.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Takes the next field off `rest`. `None` at the end, or if what is left is no field.
pub(super) fn next<'a>(rest: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let mut bytes = *rest;
    let (number, kind) = decode_key(&mut bytes).ok()?;
    let value = match (kind, decode_varint(&mut bytes).ok()?) {
        (WireType::Varint, value) => Value::Number(value),
        (WireType::LengthDelimited, length) => Value::Bytes(bytes.split_off(..usize::try_from(length).ok()?)?),
        _ => return None,
    };
    *rest = bytes;
    Some((number, value))
}

/// The values of the field with this number.
pub(super) fn values(mut message: &[u8], wanted: u32) -> impl Iterator<Item = Value<'_>> {
    std::iter::from_fn(move || next(&mut message)).filter(move |(number, _)| *number == wanted).map(|(_, value)| value)
}
