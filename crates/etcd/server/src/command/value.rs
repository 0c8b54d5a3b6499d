//! Parses flag values as Go's flag package and etcd's flag types do.
//!
//! No library accepts exactly Go's syntax. For durations, `jiff` also accepts `5 s` and `1 hour`,
//! but not `0` or `1.5h30m`.

use etcd_wire::url::Url;

/// A flag's value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ParsedFlagValue {
    /// [`FlagKind::Text`] and [`FlagKind::OneOf`].
    Text(String),
    Bool(bool),
    Number(u64),
    Signed(i64),
    /// In nanoseconds.
    Duration(i64),
    /// Sorted and deduplicated.
    Urls(Vec<Url>),
    List(Vec<String>),
}

/// A description of the expected value, for error messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExpectedValue(pub String);

impl ParsedFlagValue {
    /// Reads `text` as a value of `kind`.
    pub(super) fn parse(kind: FlagKind, text: &str) -> Result<ParsedFlagValue, ExpectedValue> {
        match kind {
            FlagKind::Text | FlagKind::OptionalText => Ok(ParsedFlagValue::Text(text.to_owned())),
            FlagKind::Bool => {
                parse_bool(text).map(ParsedFlagValue::Bool).ok_or_else(|| expected("true or false"))
            }
            FlagKind::Number(max) => match parse_uint(text) {
                Some(number) if number <= max => Ok(ParsedFlagValue::Number(number)),
                _ if max == u64::MAX => Err(expected("a non-negative integer")),
                _ => Err(ExpectedValue(format!("an integer from 0 to {max}"))),
            },
            FlagKind::Signed => {
                let (negative, digits) = text
                    .strip_prefix('-')
                    .map_or((false, text.strip_prefix('+').unwrap_or(text)), |rest| (true, rest));
                let number = parse_uint(digits).and_then(|number| i64::try_from(number).ok());
                number
                    .map(|n| ParsedFlagValue::Signed(if negative { -n } else { n }))
                    .ok_or_else(|| expected("an integer"))
            }
            FlagKind::Duration => parse_duration(text)
                .map(ParsedFlagValue::Duration)
                .ok_or_else(|| expected("a duration such as 100ms, 5s or 1h30m")),
            FlagKind::Urls => urls(text).map(ParsedFlagValue::Urls),
            FlagKind::List if text.is_empty() => Ok(ParsedFlagValue::List(Vec::new())),
            FlagKind::List => Ok(ParsedFlagValue::List(
                text.split(',').map(|item| item.trim().to_owned()).collect(),
            )),
            // Go also accepts uppercase log levels.
            FlagKind::OneOf(choices) => {
                match choices.iter().find(|item| item.eq_ignore_ascii_case(text)) {
                    Some(item) => Ok(ParsedFlagValue::Text((*item).to_owned())),
                    None => Err(ExpectedValue(choices.join(" or "))),
                }
            }
        }
    }
}

/// Parses a possibly empty list of URLs. Like etcd, sorts and deduplicates it.
pub(super) fn urls(text: &str) -> Result<Vec<Url>, ExpectedValue> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let mut urls = Url::parse_list(text)
        .map_err(|error| ExpectedValue(format!("URLs such as http://127.0.0.1:2379 ({error})")))?;
    urls.dedup();
    Ok(urls)
}

/// Matches Go's `strconv.ParseBool`.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Matches Go's `strconv.ParseUint` with base 0: accepts 0x, 0o, 0b, and a leading 0 for octal.
fn parse_uint(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase().replace('_', "");
    let (digits, radix) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', b'b', ..] => (&lower[2..], 2),
        [b'0', _, ..] => (&lower[1..], 8),
        _ => (lower.as_str(), 10),
    };
    // `from_str_radix` would accept a sign.
    digits
        .chars()
        .all(|c| c.is_ascii_hexdigit())
        .then(|| u64::from_str_radix(digits, radix).ok())
        .flatten()
}

/// Matches Go's `time.ParseDuration`. Returns nanoseconds.
pub(super) fn parse_duration(text: &str) -> Option<i64> {
    let (sign, mut rest) = match text.as_bytes().first()? {
        b'-' => (-1.0, &text[1..]),
        b'+' => (1.0, &text[1..]),
        _ => (1.0, text),
    };
    if rest == "0" {
        return Some(0);
    }
    if rest.is_empty() {
        return None;
    }

    let mut nanoseconds = 0.0;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let amount: f64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];

        let unit = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
        let scale = match &rest[..unit] {
            "ns" => 1.0,
            "us" | "µs" | "μs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            _ => return None,
        };
        nanoseconds += amount * scale;
        rest = &rest[unit..];
    }

    let signed = sign * nanoseconds;
    (signed.abs() < i64::MAX as f64).then_some(signed.round() as i64)
}

fn expected(description: &str) -> ExpectedValue {
    ExpectedValue(description.to_owned())
}

/// The type of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FlagKind {
    Text,
    /// Text that may be omitted.
    OptionalText,
    /// The flag without a value means true.
    Bool,
    /// An unsigned integer with this inclusive maximum.
    Number(u64),
    /// A signed integer.
    Signed,
    /// A duration such as `1h15m` or `100ms`. The configuration file uses nanoseconds.
    Duration,
    /// Comma-separated URLs.
    Urls,
    /// Comma-separated strings.
    List,
    /// One of a fixed set of values.
    OneOf(&'static [&'static str]),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_parsing_matches_go() {
        for (text, number) in [
            ("0", Some(0)),
            ("0x10", Some(16)),
            ("010", Some(8)),
            ("1_000", Some(1000)),
            ("-1", None),
            ("+1", None),
        ] {
            assert_eq!(parse_uint(text), number, "{text}");
        }
        assert!(ParsedFlagValue::parse(FlagKind::Number(31), "32").is_err());
        assert_eq!(ParsedFlagValue::parse(FlagKind::Signed, "-7"), Ok(ParsedFlagValue::Signed(-7)));
    }

    #[test]
    fn duration_parsing_matches_go() {
        let second = 1_000_000_000;
        for (text, nanoseconds) in [
            ("100ms", Some(second / 10)),
            ("1h15m", Some(4500 * second)),
            ("1.5s", Some(second * 3 / 2)),
            ("0", Some(0)),
            ("2h0m0s", Some(7200 * second)),
            ("-5s", Some(-5 * second)),
            ("5", None),
            ("s", None),
            ("", None),
            ("5 s", None),
        ] {
            assert_eq!(parse_duration(text), nanoseconds, "{text:?}");
        }
    }

    #[test]
    fn urls_are_sorted_and_deduplicated() {
        let list = urls("http://b:1,http://a:1,http://b:1")
            .map(|urls| urls.iter().map(|url| url.as_str().to_owned()).collect::<Vec<_>>());
        assert_eq!(list, Ok(vec!["http://a:1".to_owned(), "http://b:1".to_owned()]));
        assert_eq!(urls(""), Ok(vec![]));
        assert!(urls("http://127.0.0.1").is_err_and(|expected| expected.0.contains("no port")));
    }
}
