//! `java.util.Properties`: the syntax of zoo.cfg.
//!
//! ```text
//! # a comment          ! another
//! key=value            key : value          key value          key
//! key = the value \
//!       continues      (leading whitespace is ignored)
//! a\ key\:=a\tvalue\u0021
//! ```
//!
//! As in Java, the input is decoded as ISO 8859-1, so non-ASCII characters should be written as
//! `\uXXXX`.
//!
//! The parser is our own, so that it matches Java's in every detail and errors can name a line.

use super::error::{ConfigError, KeySource};
use cli::text;
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Property {
    pub key: String,
    pub value: String,
    /// The 1-based line number at which the property starts.
    pub line: usize,
}

/// A line with an invalid escape, which Java rejects too.
#[derive(Clone, PartialEq, Eq, Debug)]
struct BadEscape {
    line: usize,
}

/// Reads and parses a properties file.
pub fn load(path: &Path) -> Result<Vec<Property>, ConfigError> {
    let bytes = text::read(path)
        .map_err(|error| ConfigError::File { path: path.to_owned(), reason: error.to_string() })?;
    parse_file(path, &bytes)
}

/// Parses the content of the file at `path`.
pub fn parse_file(path: &Path, bytes: &[u8]) -> Result<Vec<Property>, ConfigError> {
    let properties = parse(bytes).map_err(|bad| ConfigError::InvalidSetting {
        location: KeySource::Line(path.to_owned(), bad.line),
        message: "\\u must be followed by four hexadecimal digits".to_owned(),
    })?;
    if properties.len() > text::SETTINGS_MAX {
        return Err(ConfigError::File { path: path.to_owned(), reason: text::too_many_settings() });
    }
    Ok(properties)
}

/// Returns all properties in file order, including duplicates. Keys and values are trimmed, as in
/// ZooKeeper.
fn parse(bytes: &[u8]) -> Result<Vec<Property>, BadEscape> {
    let text: String = bytes.iter().map(|&byte| byte as char).collect();
    let mut properties = Vec::new();
    for (line, text) in logical_lines(&text) {
        let (key, value) = split(&text);
        let unescape = |text: &str| unescape(text).ok_or(BadEscape { line });
        let key = unescape(key)?;
        let value = unescape(value)?;
        properties.push(Property {
            key: key.trim().to_owned(),
            value: value.trim().to_owned(),
            line,
        });
    }
    Ok(properties)
}

/// Drops comments and blank lines and joins continuation lines. Each result has its starting line
/// number.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let normalized = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = normalized.split('\n').zip(1..);
    let mut logical = Vec::new();
    while let Some((line, number)) = lines.next() {
        let mut joined = line.trim_start_matches(is_blank).to_owned();
        if joined.is_empty() || joined.starts_with(['#', '!']) {
            continue;
        }
        // An unescaped trailing backslash continues the line. The earlier parts end with escaped
        // ones, which do not change the result.
        let mut last_part = line;
        while last_part.chars().rev().take_while(|&c| c == '\\').count() % 2 == 1 {
            joined.pop();
            let Some((next, _)) = lines.next() else { break };
            joined.push_str(next.trim_start_matches(is_blank));
            last_part = next;
        }
        logical.push((number, joined));
    }
    logical
}

/// Splits a line into key and value at the first unescaped `=`, `:` or whitespace.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (matches!(c, '=' | ':') || is_blank(c));
        escaped = c == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, rest.trim_start_matches(is_blank))
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\x0c')
}

fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        if c != '\\' {
            units.push(c as u16);
            continue;
        }
        units.push(match chars.next() {
            Some('t') => 0x9,
            Some('n') => 0xa,
            Some('r') => 0xd,
            Some('f') => 0xc,
            Some('u') => code_unit(&mut chars)?,
            // Any other escaped character is literal. A trailing backslash is dropped.
            Some(other) => other as u16,
            None => break,
        });
    }
    // Java strings are UTF-16, so two escapes may form a surrogate pair.
    Some(String::from_utf16_lossy(&units))
}

/// Parses the four hex digits of `\uXXXX`.
fn code_unit(chars: &mut Peekable<Chars<'_>>) -> Option<u16> {
    let mut code_unit = 0;
    for _ in 0..4 {
        code_unit = code_unit << 4 | chars.next()?.to_digit(16)? as u16;
    }
    Some(code_unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were captured from Java's `Properties`, except for trailing whitespace,
    /// which ZooKeeper trims.
    #[test]
    fn parsing_matches_java() {
        for (text, expected) in [
            ("a=b", ("a", "b")),
            ("a = b c ", ("a", "b c")),
            ("a:b", ("a", "b")),
            ("a b=c", ("a", "b=c")),
            ("  a\t:=b", ("a", "=b")),
            ("a", ("a", "")),
            ("a=", ("a", "")),
            ("=b", ("", "b")),
            (r"a\=b\ c=d", ("a=b c", "d")),
            (r"a\\=b", (r"a\", "b")),
            (r"a=C:\temp\new", ("a", "C:\temp\new")),
            (r"a=C:\\temp", ("a", r"C:\temp")),
            (r"a=\q\u00e9\u0041", ("a", "qéA")),
            ("a=b\\\n   c\\\n#d", ("a", "bc#d")),
            ("a=b\\\\\nc=d", ("a", r"b\")),
            ("a=b\\\n\nc=d", ("a", "b")),
            ("a=b\\", ("a", "b")),
            ("a=b # no comment", ("a", "b # no comment")),
        ] {
            let parsed = parse(text.as_bytes()).unwrap();
            assert_eq!((parsed[0].key.as_str(), parsed[0].value.as_str()), expected, "{text:?}");
        }
    }

    #[test]
    fn line_numbers_include_comments_and_continuations() {
        let text = "# a comment \\\n\r\n  ! another\na=\\\r\n  1\n\nb=2\rc=3\n";
        let lines: Vec<(String, usize)> =
            parse(text.as_bytes()).unwrap().into_iter().map(|p| (p.key, p.line)).collect();
        assert_eq!(lines, [("a".to_owned(), 4), ("b".to_owned(), 7), ("c".to_owned(), 8)]);
    }

    #[test]
    fn non_ascii_bytes_are_iso_8859_1() {
        assert_eq!(parse(b"a=\xe9").unwrap()[0].value, "é");
    }

    #[test]
    fn invalid_escape_is_rejected() {
        assert_eq!(parse(b"a=b\nc=\\u00g0"), Err(BadEscape { line: 2 }));
        assert_eq!(parse(b"c=\\u12"), Err(BadEscape { line: 1 }));
    }

    #[test]
    fn settings_are_limited() {
        let parse = |count| parse_file(Path::new("zoo.cfg"), "a\n".repeat(count).as_bytes());
        assert!(parse(text::SETTINGS_MAX).is_ok());
        assert!(parse(text::SETTINGS_MAX + 1).unwrap_err().to_string().contains("2000 settings"));
    }
}
