//! Counts the list items of an encoded message. Two bytes encode an empty item, which takes a
//! hundred times as much memory once decoded.

use super::DEPTH_MAX;
use super::schema::{FieldType, MessageType};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The number of items in the repeated fields at all depths, without allocating. A packed list
/// counts once. Counting stops where decoding would fail.
pub fn count_list_items(kind: &MessageType, mut message: &[u8]) -> usize {
    let mut items = 0;
    count(kind, &mut message, 0, DEPTH_MAX, &mut items);
    items
}

/// Reads fields until `end` bytes are left. Like prost, it follows a field that overruns its
/// message before it fails.
fn count(
    kind: &MessageType,
    rest: &mut &[u8],
    end: usize,
    depth_left: usize,
    items: &mut usize,
) -> Option<()> {
    while rest.len() > end {
        let (number, wire_type) = decode_key(rest).ok()?;
        let field = kind.fields.iter().find(|field| field.number == number);
        *items += usize::from(field.is_some_and(|field| field.is_repeated));
        if let (Some(FieldType::Message(index)), WireType::LengthDelimited) =
            (field.map(|field| field.kind), wire_type)
        {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            let end = rest.len().checked_sub(length)?;
            count(MessageType::by_index(index), rest, end, depth_left.checked_sub(1)?, items)?;
        } else {
            skip_field(wire_type, number, rest, DecodeContext::default()).ok()?;
        }
    }
    (rest.len() == end).then_some(())
}
