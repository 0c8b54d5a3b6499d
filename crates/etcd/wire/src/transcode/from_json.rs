//! Converts JSON to protobuf by the protobuf JSON mapping: field names may be camelCase, numbers
//! may be strings, and null means unset. Unknown fields are skipped, as in etcd, because a client
//! may be newer than this member.
//!
//! etcd is built with grpc-gateway v1 or v2, and the spellings of both are accepted. An unknown
//! enum name is an error, as in v1: with the default value, a misspelled comparison would become
//! its opposite.

use super::DEPTH_MAX;
use super::schema::{Field, FieldType, MessageType, variants};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{
    DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};
use std::fmt;

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// Invalid JSON for a message. The text gives the location and the expected value.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct JsonError(serde_json::Error);

/// Encodes the first JSON value in `text` as protobuf.
pub fn from_json(kind: &'static MessageType, text: &[u8]) -> Result<Vec<u8>, JsonError> {
    let mut json = serde_json::Deserializer::from_slice(text);
    json.disable_recursion_limit();
    json.deserialize_any(ObjectVisitor { kind, depth: 0 }).map_err(JsonError)
}

/// Encodes the fields of a JSON object.
struct ObjectVisitor {
    kind: &'static MessageType,
    depth: usize,
}

impl<'de> Visitor<'de> for ObjectVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an object with the fields of {}", self.kind.name())
    }

    fn visit_unit<E: Error>(self) -> Result<Vec<u8>, E> {
        Ok(Vec::new())
    }

    /// The default error would repeat the string, which may be very long.
    fn visit_str<E: Error>(self, _: &str) -> Result<Vec<u8>, E> {
        Err(E::invalid_type(Unexpected::Other("string"), &self))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Vec<u8>, A::Error> {
        if self.depth > DEPTH_MAX {
            return Err(A::Error::custom("recursion limit exceeded"));
        }
        let fields = &self.kind.fields;
        // The last occurrence of a duplicate field wins. Within a oneof, the highest field number
        // wins, as in v1.
        let mut encoded = vec![Vec::new(); fields.len()];
        while let Some(key) = map.next_key::<String>()? {
            let Some(index) =
                fields.iter().position(|field| field.name == key || field.json_name == key)
            else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let field = &fields[index];
            let Some(bytes) =
                map.next_value_seed(FieldVisitor { field, is_item: false, depth: self.depth })?
            else {
                continue;
            };
            encoded[index] = bytes;
        }
        Ok(encoded.concat())
    }
}

/// Encodes a field value or one item of a repeated field. Yields `None` for null.
#[derive(Clone, Copy)]
struct FieldVisitor {
    field: &'static Field,
    is_item: bool,
    depth: usize,
}

impl FieldVisitor {
    /// Returns the expected type, or `None` if a list is expected.
    fn kind(self) -> Option<FieldType> {
        (self.is_item || !self.field.is_repeated).then_some(self.field.kind)
    }

    fn integer<E: Error>(
        self,
        number: i128,
        unexpected: Unexpected<'_>,
    ) -> Result<Option<Vec<u8>>, E> {
        let fits = match self.kind() {
            Some(FieldType::Int64) => i64::try_from(number).is_ok(),
            Some(FieldType::Uint64) => u64::try_from(number).is_ok(),
            Some(FieldType::Uint32) => u32::try_from(number).is_ok(),
            Some(FieldType::Enum(_)) => i32::try_from(number).is_ok(),
            _ => return Err(E::invalid_type(unexpected, &self)),
        };
        if fits {
            Ok(self.encode(WireType::Varint, number as u64, &[]))
        } else {
            Err(E::invalid_value(unexpected, &self))
        }
    }

    fn bytes(self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.encode(WireType::LengthDelimited, bytes.len() as u64, bytes)
    }

    fn encode(self, kind: WireType, number: u64, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut encoded = Vec::with_capacity(bytes.len() + 16);
        encode_key(self.field.number, kind, &mut encoded);
        encode_varint(number, &mut encoded);
        encoded.extend_from_slice(bytes);
        Some(encoded)
    }
}

impl<'de> DeserializeSeed<'de> for FieldVisitor {
    type Value = Option<Vec<u8>>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = Option<Vec<u8>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let expected = match self.kind() {
            None => "a list",
            Some(FieldType::Bool) => "true or false",
            Some(FieldType::Int64) => "a signed 64-bit integer",
            Some(FieldType::Uint32) => "an unsigned 32-bit integer",
            Some(FieldType::Uint64) => "an unsigned 64-bit integer",
            Some(FieldType::Text) => "a string",
            Some(FieldType::Bytes) => "a base64 string",
            Some(FieldType::Enum(_)) => "an enum name or number",
            Some(FieldType::Message(_)) => "an object",
        };
        write!(f, "{expected} for {}", self.field.name)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        if self.is_item { Err(E::invalid_type(Unexpected::Unit, &self)) } else { Ok(None) }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        match self.kind() {
            Some(FieldType::Bool) => Ok(self.encode(WireType::Varint, value.into(), &[])),
            _ => Err(E::invalid_type(Unexpected::Bool(value), &self)),
        }
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        self.integer(value.into(), Unexpected::Signed(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        self.integer(value.into(), Unexpected::Unsigned(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        // JavaScript rounds the maximum 64-bit integers up to the next power of two.
        let number = match (self.kind(), value as i128) {
            (Some(FieldType::Int64), number) if number == 1 << 63 => number - 1,
            (Some(FieldType::Uint64), number) if number == 1 << 64 => number - 1,
            (_, number) => number,
        };
        if value.fract() == 0.0 {
            self.integer(number, Unexpected::Float(value))
        } else {
            Err(E::invalid_type(Unexpected::Float(value), &self))
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        // Keep the text out of errors: it may be a password, or very long.
        let unexpected = Unexpected::Other("string");
        match self.kind() {
            Some(FieldType::Text) => Ok(self.bytes(text.as_bytes())),
            Some(FieldType::Bytes) => match decode_base64(text) {
                Ok(bytes) => Ok(self.bytes(&bytes)),
                Err(error) => {
                    Err(E::custom(format_args!("invalid base64 in {}: {error}", self.field.name)))
                }
            },
            Some(FieldType::Enum(index)) => {
                match variants(index).iter().find(|(name, _)| name == text) {
                    Some(&(_, number)) => self.integer(number.into(), unexpected),
                    None => {
                        let names: Vec<_> =
                            variants(index).iter().map(|(name, _)| name.as_str()).collect();
                        let names = names.join(", ");
                        let field = &self.field.name;
                        Err(E::custom(format_args!(
                            "unknown value \"{text:.64}\" for enum {field}, expected one of {names}"
                        )))
                    }
                }
            }
            _ => self.integer(
                parse_integer(text).ok_or_else(|| E::invalid_value(unexpected, &self))?,
                unexpected,
            ),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        if let Some(FieldType::Bytes) = self.kind() {
            // v1 uses Go's encoding/json, which also reads bytes from an array of numbers.
            let bytes: Result<Vec<u8>, _> =
                std::iter::from_fn(|| list.next_element().transpose()).collect();
            return Ok(
                self.bytes(&bytes.map_err(|_| A::Error::invalid_value(Unexpected::Seq, &self))?)
            );
        }
        if self.kind().is_some() {
            return Err(A::Error::invalid_type(Unexpected::Seq, &self));
        }
        let mut encoded = Vec::new();
        while let Some(item) = list.next_element_seed(FieldVisitor { is_item: true, ..self })? {
            encoded.append(&mut item.unwrap_or_default());
        }
        Ok(Some(encoded))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        match self.kind() {
            Some(FieldType::Message(index)) => Ok(self.bytes(
                &ObjectVisitor { kind: MessageType::by_index(index), depth: self.depth + 1 }
                    .visit_map(map)?,
            )),
            _ => Err(A::Error::invalid_type(Unexpected::Map, &self)),
        }
    }
}

/// Go's decoder skips line breaks, which `base64` and MIME encoders insert.
fn decode_base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let engine = if text.contains(['-', '_']) { URL_SAFE } else { STANDARD };
    engine.decode(text).or_else(|_| engine.decode(text.replace(['\r', '\n'], "")))
}

/// Parses a quoted integer without rounding. v1 allows surrounding whitespace; v2 allows a fraction
/// and an exponent, as in `1.5e3`.
fn parse_integer(text: &str) -> Option<i128> {
    let text = text.trim_ascii();
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    whole.parse::<i128>().ok()?;
    let digits: i128 = [whole, fraction].concat().parse().ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    if exponent >= 0 {
        digits.checked_mul(scale)
    } else {
        (digits % scale == 0).then(|| digits / scale)
    }
}
