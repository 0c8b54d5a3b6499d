//! Converts a request to the compact text format of etcd's log, such as `key:"a" value_size:3`.

use super::DEPTH_MAX;
use super::schema::{FieldType, MessageType, variants};
use super::wire::{self, Value};
use std::fmt::Write;

/// The only string fields that are shown. Values, passwords, tokens and future fields are therefore
/// never logged.
const SHOWN: [&str; 9] =
    ["key", "range_end", "name", "user", "username", "role", "peerURLs", "version", "ver"];
/// Maximum number of bytes shown of one field.
const FIELD_BYTES_MAX: usize = 256;
/// Length after which no further field is shown.
const TEXT_BYTES_MAX: usize = 2048;

/// Describes a message in printable ASCII of bounded length. `...` marks an omission.
pub fn to_redacted_text(kind: &MessageType, message: &[u8]) -> String {
    let mut text = String::new();
    if write_fields(&mut text, kind, message, 0).is_none() {
        text += "...";
    }
    text
}

/// Removes everything up to the host if a URL, which may be invalid, contains credentials.
pub fn redact_url(url: &[u8]) -> &[u8] {
    &url[url.iter().rposition(|&byte| byte == b'@').unwrap_or(0)..]
}

fn write_fields(
    text: &mut String,
    kind: &MessageType,
    mut rest: &[u8],
    depth: usize,
) -> Option<()> {
    while !rest.is_empty() {
        if text.len() >= TEXT_BYTES_MAX || depth >= DEPTH_MAX {
            return None;
        }
        let (number, value) = wire::next(&mut rest)?;
        let Some(field) = kind.fields.iter().find(|field| field.number == number) else { continue };
        let name = field.name.as_str();
        let space = if text.is_empty() || text.ends_with('<') { "" } else { " " };
        match (field.kind, value) {
            (FieldType::Message(index), Value::Bytes(bytes)) => {
                write!(text, "{space}{name}:<").ok()?;
                write_fields(text, MessageType::by_index(index), bytes, depth + 1)?;
                write!(text, ">")
            }
            (_, Value::Bytes(bytes)) if name == "value" => {
                write!(text, "{space}value_size:{}", bytes.len())
            }
            (_, Value::Bytes(bytes)) if SHOWN.contains(&name) => {
                let bytes = if name == "peerURLs" { redact_url(bytes) } else { bytes };
                let (shown, omitted) = bytes.split_at(bytes.len().min(FIELD_BYTES_MAX));
                write!(
                    text,
                    "{space}{name}:\"{}\"{}",
                    shown.escape_ascii(),
                    if omitted.is_empty() { "" } else { "..." }
                )
            }
            (_, Value::Bytes(_)) => continue,
            (FieldType::Bool, Value::Number(number)) => {
                write!(text, "{space}{name}:{}", number != 0)
            }
            (FieldType::Enum(index), Value::Number(number)) => {
                let variant = variants(index).iter().find(|(_, known)| *known == number as i32);
                write!(
                    text,
                    "{space}{name}:{}",
                    variant.map_or("UNKNOWN", |(variant, _)| variant.as_str())
                )
            }
            // etcdctl prints the ids of members and leases in hexadecimal.
            (_, Value::Number(number)) if name.ends_with("ID") => {
                write!(text, "{space}{name}:{number:x}")
            }
            (_, Value::Number(number)) => write!(text, "{space}{name}:{}", number as i64),
        }
        .ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(name: &str, message: &[u8]) -> String {
        to_redacted_text(MessageType::by_name(&format!("etcdserverpb.{name}")).unwrap(), message)
    }

    #[test]
    fn values_and_passwords_are_omitted() {
        let txn = b"\x0a\x05\x10\x03\x3a\x01v\x12\x0b\x12\x09\x0a\x03\"\n\xff\x12\x02vv";
        assert_eq!(
            text("TxnRequest", txn),
            r#"compare:<target:VALUE value_size:1> success:<request_put:<key:"\"\n\xff" value_size:2>>"#
        );
        assert_eq!(text("AuthUserAddRequest", b"\x0a\x01u\x12\x01p\x22\x01h"), r#"name:"u""#);
        assert_eq!(text("MemberAddRequest", b"\x0a\x0chttp://u:p@h"), r#"peerURLs:"@h""#);
    }

    #[test]
    fn long_and_truncated_messages_end_with_a_mark() {
        let long = text("PutRequest", &[&b"\x0a\x80\x20"[..], &[b'k'; 4096]].concat().repeat(100));
        assert!(long.len() < 2400 && long.ends_with("..."));
        assert_eq!(text("PutRequest", b"\x0a\x05k"), "...");
    }
}
