//! Decodes strings written by Java servers.
//!
//! ```text
//!   U+20BB7   UTF-8    f0 a0 ae b7
//!             Java     ed a1 82  ed be b7     the UTF-16 surrogates U+D842 and U+DFB7, three bytes each
//! ```
//!
//! `BinaryOutputArchive.stringToByteBuffer` uses this encoding in files and on every port. Java's
//! readers expect UTF-8 and replace each surrogate with U+FFFD, so such names do not round-trip in
//! Java. This decoder preserves them.

use alloc::string::String;

/// Decodes a string in UTF-8 or Java's encoding. Invalid sequences are replaced as in Java.
pub fn text(bytes: &[u8]) -> String {
    let mut text = String::new();
    let mut rest = bytes;
    loop {
        let error = match core::str::from_utf8(rest) {
            Ok(valid) if text.is_empty() => return valid.into(),
            Ok(valid) => {
                text.push_str(valid);
                return text;
            }
            Err(error) => error,
        };
        let (valid, invalid) = rest.split_at(error.valid_up_to());
        text.push_str(core::str::from_utf8(valid).expect("prefix is valid UTF-8"));
        let (character, length) =
            match (decode_surrogate(invalid), invalid.get(3..).and_then(decode_surrogate)) {
                (Some(high @ 0xd800..=0xdbff), Some(low @ 0xdc00..=0xdfff)) => {
                    (combine_surrogates(high, low), 6)
                }
                (Some(_), _) => (char::REPLACEMENT_CHARACTER, 3),
                (None, _) => {
                    (char::REPLACEMENT_CHARACTER, error.error_len().unwrap_or(invalid.len()))
                }
            };
        text.push(character);
        rest = &invalid[length..];
    }
}

/// Decodes a three-byte surrogate at the start of `bytes`.
fn decode_surrogate(bytes: &[u8]) -> Option<u32> {
    match *bytes {
        [0xed, second @ 0xa0..=0xbf, third @ 0x80..=0xbf, ..] => {
            Some(0xd000 | u32::from(second & 0x3f) << 6 | u32::from(third & 0x3f))
        }
        _ => None,
    }
}

fn combine_surrogates(high: u32, low: u32) -> char {
    let offset = (high - 0xd800) << 10 | (low - 0xdc00);
    char::from_u32(0x1_0000 + offset).expect("surrogate pair is a valid char")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surrogate_pair_decodes_to_one_char() {
        assert_eq!(text(b"\xed\xa1\x82\xed\xbe\xb7:x"), "\u{20bb7}:x");
        assert_eq!(text("a\u{20bb7}:ü".as_bytes()), "a\u{20bb7}:ü");
        assert_eq!(
            text(b"ab\xed\xa0\x80\xed\xb0\x80\xed\xaf\xbf\xed\xbf\xbf"),
            "ab\u{10000}\u{10ffff}"
        );
        // NUL is one byte, unlike in Java's "modified UTF-8".
        assert_eq!(text(b"a\0b"), "a\0b");
    }

    #[test]
    fn invalid_sequences_are_replaced_as_in_java() {
        assert_eq!(text(b"a\xed\xa1\x82b"), "a\u{fffd}b");
        assert_eq!(text(b"\xed\xbe\xb7\xed\xa1\x82"), "\u{fffd}\u{fffd}");
        assert_eq!(text(b"/\xff"), "/\u{fffd}");
    }
}
