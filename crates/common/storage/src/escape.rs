//! Escapes untrusted text for journals, logs and terminals.

/// Whether `c` can end a line, control a terminal, or reorder the text around it.
pub fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the characters of [`needs_escape`], except those in `keep`. The escapes are JSON's, so
/// compact JSON keeps its value.
pub fn escape_controls(text: &str, keep: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !needs_escape(c) || keep.contains(&c) => escaped.push(c),
            '\n' => escaped += "\\n",
            '\r' => escaped += "\\r",
            '\t' => escaped += "\\t",
            _ => escaped += &format!("\\u{:04x}", u32::from(c)),
        }
    }
    escaped
}
