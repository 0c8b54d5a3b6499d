//! Formats values as Go does, to match etcdctl's output.

use std::time::Duration;

/// `%q`: text between quotation marks, with escapes for what cannot be printed.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' => text += "\\\"",
                '\\' => text += "\\\\",
                '\u{7}' => text += "\\a",
                '\u{8}' => text += "\\b",
                '\u{c}' => text += "\\f",
                '\n' => text += "\\n",
                '\r' => text += "\\r",
                '\t' => text += "\\t",
                '\u{b}' => text += "\\v",
                letter if letter < ' ' || letter == '\u{7f}' => text += &format!("\\x{:02x}", u32::from(letter)),
                letter if letter.is_control() => text += &format!("\\u{:04x}", u32::from(letter)),
                letter => text.push(letter),
            }
        }
        for byte in chunk.invalid() {
            text += &format!("\\x{byte:02x}");
        }
    }
    text.push('"');
    text
}

/// `time.Duration`, for spans of less than a minute: `1.5s`, `17.874352ms`.
pub(super) fn span(span: Duration) -> String {
    let nanoseconds = span.as_nanos();
    let (unit, name) = match nanoseconds {
        0 => return "0s".to_owned(),
        1..1_000 => (1, "ns"),
        1_000..1_000_000 => (1_000, "µs"),
        1_000_000..1_000_000_000 => (1_000_000, "ms"),
        _ => (1_000_000_000, "s"),
    };
    let digits = unit.to_string().len() - 1;
    let fraction = format!("{:0digits$}", nanoseconds % unit);
    match fraction.trim_end_matches('0') {
        "" => format!("{}{name}", nanoseconds / unit),
        fraction => format!("{}.{fraction}{name}", nanoseconds / unit),
    }
}

/// `humanize.Bytes`: `20 kB`, `1.6 MB`.
pub(super) fn size(bytes: i64) -> String {
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1000.0 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }
    let value = if unit == 0 { value } else { (value * 10.0 + 0.5).floor() / 10.0 };
    let digits = usize::from(unit > 0 && value < 10.0);
    format!("{value:.digits$} {}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_as_go_quotes_it() {
        assert_eq!(quoted(b"a \"b\"\\\n\x00\xff"), r#""a \"b\"\\\n\x00\xff""#);
        assert_eq!(quoted("ü".as_bytes()), "\"ü\"");
    }

    #[test]
    fn spans_and_sizes_are_written_as_go_writes_them() {
        let spans = [0, 7, 1_500, 17_874_352, 2_000_000_000, 1_002_000_000].map(|span_ns| span(Duration::from_nanos(span_ns)));
        assert_eq!(spans, ["0s", "7ns", "1.5µs", "17.874352ms", "2s", "1.002s"]);
        assert_eq!([7, 999, 20_480, 1_600_000].map(size), ["7 B", "999 B", "20 kB", "1.6 MB"]);
    }
}
