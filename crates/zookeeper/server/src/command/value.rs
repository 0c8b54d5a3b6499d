//! The value types of keys.

use std::time::Duration;

/// The type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueKind {
    Text,
    /// `true` or `false`, case-insensitive.
    Bool,
    /// `yes` or `no`. Java compares against one of them and treats any other value as the opposite.
    YesNo,
    /// An integer in this inclusive range.
    Number(i64, i64),
    Float,
    /// See [`parse_interval`].
    Interval,
}

pub(super) const PORT: ValueKind = ValueKind::Number(0, 65535);
/// A count or duration, or -1 for unset.
pub(super) const OPTIONAL_COUNT: ValueKind = ValueKind::Number(-1, i32::MAX as i64);
/// A non-negative count or duration.
pub(super) const COUNT: ValueKind = ValueKind::Number(0, i32::MAX as i64);
/// A positive count or duration.
pub(super) const POSITIVE: ValueKind = ValueKind::Number(1, i32::MAX as i64);
/// A Java `long`.
pub(super) const LONG: ValueKind = ValueKind::Number(i64::MIN, i64::MAX);

impl ValueKind {
    /// Describes the expected value if `text` is invalid.
    pub(super) fn validation_error(self, text: &str) -> Option<String> {
        match self {
            ValueKind::Text => None,
            ValueKind::Bool => parse_bool(text).is_none().then(|| "true or false".to_owned()),
            ValueKind::YesNo => (!matches!(text, "yes" | "no")).then(|| "yes or no".to_owned()),
            ValueKind::Number(i64::MIN, i64::MAX) => {
                parse_integer(text).is_none().then(|| "an integer".to_owned())
            }
            ValueKind::Number(from, to) => {
                let in_range =
                    parse_integer(text).is_some_and(|number| (from..=to).contains(&number));
                (!in_range).then(|| format!("an integer from {from} to {to}"))
            }
            ValueKind::Float => text.parse::<f64>().is_err().then(|| "a number".to_owned()),
            ValueKind::Interval => parse_interval(text).is_none().then(|| {
                "a number of hours, or an integer followed by ms, s, m, h or d".to_owned()
            }),
        }
    }

    /// Whether two strings parse to the same value.
    pub(super) fn is_same(self, left: &str, right: &str) -> bool {
        match self {
            ValueKind::Text | ValueKind::YesNo => left == right,
            ValueKind::Bool => parse_bool(left) == parse_bool(right),
            ValueKind::Number(..) => parse_integer(left) == parse_integer(right),
            ValueKind::Float => left.parse::<f64>().ok() == right.parse().ok(),
            ValueKind::Interval => parse_interval(left) == parse_interval(right),
        }
    }
}

/// Parses `true` or `false`, case-insensitively (Java: `QuorumPeerConfig.parseBoolean`).
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

/// Parses like Java's `Long.parseLong`. Also accepts hex (`0xfffff`), as `Integer.getInteger` does
/// for system properties.
pub(super) fn parse_integer(text: &str) -> Option<i64> {
    match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        // `from_str_radix` would accept a sign after the prefix.
        Some(digits) if digits.starts_with(['+', '-']) => None,
        Some(digits) => i64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

/// Parses an integer with a unit, or a number of hours. A negative interval is zero (Java:
/// `Time.parseTimeInterval`).
pub(super) fn parse_interval(text: &str) -> Option<Duration> {
    let number = text.trim_end_matches(|char: char| char.is_ascii_alphabetic());
    let unit_millis = match text[number.len()..].to_ascii_lowercase().as_str() {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" | "" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };
    let count = u64::try_from(number.parse::<i32>().ok()?).unwrap_or(0);
    Some(Duration::from_millis(count * unit_millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validation_error_describes_expected_value() {
        assert_eq!(PORT.validation_error("2181"), None);
        assert_eq!(PORT.validation_error("70000").as_deref(), Some("an integer from 0 to 65535"));
        assert_eq!(
            (parse_integer("0xfffff"), parse_integer("0x-1"), parse_integer("-7")),
            (Some(1_048_575), None, Some(-7))
        );
        assert_eq!(LONG.validation_error("1k").as_deref(), Some("an integer"));
        assert_eq!(ValueKind::Bool.validation_error("TRUE"), None);
        assert_eq!(ValueKind::Bool.validation_error("yes").as_deref(), Some("true or false"));
        assert_eq!(ValueKind::YesNo.validation_error("true").as_deref(), Some("yes or no"));
        assert_eq!(ValueKind::Float.validation_error("0.33"), None);
    }

    #[test]
    fn interval_has_a_unit_or_counts_hours() {
        let valid = [
            ("2", 7_200_000),
            ("30m", 1_800_000),
            ("5S", 5000),
            ("7ms", 7),
            ("1h", 3_600_000),
            ("30d", 2_592_000_000),
            ("-1", 0),
        ];
        for (text, millis) in valid {
            assert_eq!(parse_interval(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "m", "1w", "1.5h", "1 h", "1hs"] {
            assert_eq!(parse_interval(text), None, "{text}");
        }
    }

    #[test]
    fn values_are_compared_after_parsing() {
        assert!(
            ValueKind::Bool.is_same("True", "true")
                && POSITIVE.is_same("+3", "3")
                && ValueKind::Float.is_same("0.330", "0.33")
        );
        assert!(!ValueKind::Text.is_same("A", "a"));
    }
}
