//! Formats values as Go does, to match etcdctl's output.

use std::time::Duration;

/// `%q`: a double-quoted string with unprintable characters escaped.
pub(crate) fn quote(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' => text += "\\\"",
                '\\' => text += "\\\\",
                '\u{7}' => text += "\\a",
                '\u{8}' => text += "\\b",
                '\u{c}' => text += "\\f",
                '\n' => text += "\\n",
                '\r' => text += "\\r",
                '\t' => text += "\\t",
                '\u{b}' => text += "\\v",
                character if character < ' ' || character == '\u{7f}' => {
                    text += &format!("\\x{:02x}", u32::from(character))
                }
                character if character.is_ascii() || is_printable(character) => {
                    text.push(character)
                }
                ..='\u{ffff}' => text += &format!("\\u{:04x}", u32::from(character)),
                _ => text += &format!("\\U{:08x}", u32::from(character)),
            }
        }
        for byte in chunk.invalid() {
            text += &format!("\\x{byte:02x}");
        }
    }
    text.push('"');
    text
}

/// Rust escapes the same Unicode categories as Go, provided that a combining mark does not start
/// the string.
fn is_printable(character: char) -> bool {
    format!("a{character}").escape_debug().count() == 2
}

/// `%016x`, which prints a negative number with a sign.
pub(super) fn lease_id(id: i64) -> String {
    if id < 0 { format!("-{:015x}", id.unsigned_abs()) } else { format!("{id:016x}") }
}

/// `time.Duration`, with seconds as the largest unit: `1.5s`, `17.874352ms`.
pub(crate) fn duration(duration: Duration) -> String {
    if duration.is_zero() { "0s".to_owned() } else { format!("{duration:?}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_as_go_quotes_it() {
        assert_eq!(quote(b"a \"b\"\\\n\x00\xff"), r#""a \"b\"\\\n\x00\xff""#);
        assert_eq!(quote("ü".as_bytes()), "\"ü\"");
    }

    #[test]
    fn durations_are_formatted_as_in_go() {
        let durations = [0, 7, 1_500, 17_874_352, 2_000_000_000, 1_002_000_000]
            .map(|nanos| duration(Duration::from_nanos(nanos)));
        assert_eq!(durations, ["0s", "7ns", "1.5µs", "17.874352ms", "2s", "1.002s"]);
    }
}
