//! Keys and user names as printable text. Every printed prefix can be passed back as an argument.

/// Writes control characters, backslashes and invalid UTF-8 as `\xNN`.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().split_inclusive(|_| true) {
            if character != "\\" && storage::escape_controls(character, &[]) == character {
                text += character;
            } else {
                text += &hex(character.as_bytes());
            }
        }
        text += &hex(chunk.invalid());
    }
    text
}

/// Returns `None` if an escape is invalid.
pub(crate) fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let digits = part
            .strip_prefix('x')
            .and_then(|rest| rest.get(..2))
            .filter(|digits| !digits.starts_with('+'));
        bytes.push(u8::from_str_radix(digits?, 16).ok()?);
        bytes.extend_from_slice(&part.as_bytes()[3..]);
    }
    Some(bytes)
}
