//! The value types of keys.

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
    Fraction,
}

pub(super) const PORT: ValueKind = ValueKind::Number(0, 65535);
/// A count or duration, or -1 for unset.
pub(super) const UNLESS: ValueKind = ValueKind::Number(-1, i32::MAX as i64);
/// A non-negative count or duration.
pub(super) const COUNT: ValueKind = ValueKind::Number(0, i32::MAX as i64);
/// A positive count or duration.
pub(super) const SOME: ValueKind = ValueKind::Number(1, i32::MAX as i64);
/// A Java `long`.
pub(super) const LONG: ValueKind = ValueKind::Number(i64::MIN, i64::MAX);

impl ValueKind {
    /// Describes the expected value if `text` is invalid.
    pub(super) fn fault_in(self, text: &str) -> Option<String> {
        match self {
            ValueKind::Text => None,
            ValueKind::Bool => truth(text).is_none().then(|| "true or false".to_owned()),
            ValueKind::YesNo => (!matches!(text, "yes" | "no")).then(|| "yes or no".to_owned()),
            ValueKind::Number(i64::MIN, i64::MAX) => whole(text).is_none().then(|| "an integer".to_owned()),
            ValueKind::Number(from, to) => {
                let within = whole(text).is_some_and(|number| (from..=to).contains(&number));
                (!within).then(|| format!("an integer from {from} to {to}"))
            }
            ValueKind::Fraction => text.parse::<f64>().is_err().then(|| "a number".to_owned()),
        }
    }

    /// Whether two strings parse to the same value.
    pub(super) fn is_same(self, one: &str, other: &str) -> bool {
        match self {
            ValueKind::Text | ValueKind::YesNo => one == other,
            ValueKind::Bool => truth(one) == truth(other),
            ValueKind::Number(..) => whole(one) == whole(other),
            ValueKind::Fraction => one.parse::<f64>().ok() == other.parse().ok(),
        }
    }
}

/// Parses `true` or `false`, case-insensitively (Java: `QuorumPeerConfig.parseBoolean`).
pub(super) fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

/// Parses like Java's `Long.parseLong`. Also accepts hex (`0xfffff`), as `Integer.getInteger` does for system properties.
pub(super) fn whole(text: &str) -> Option<i64> {
    match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        // `from_str_radix` would accept a sign after the prefix.
        Some(digits) if digits.starts_with(['+', '-']) => None,
        Some(digits) => i64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_says_what_would_be_right() {
        assert_eq!(PORT.fault_in("2181"), None);
        assert_eq!(PORT.fault_in("70000").as_deref(), Some("an integer from 0 to 65535"));
        assert_eq!((whole("0xfffff"), whole("0x-1"), whole("-7")), (Some(1_048_575), None, Some(-7)));
        assert_eq!(LONG.fault_in("1k").as_deref(), Some("an integer"));
        assert_eq!(ValueKind::Bool.fault_in("TRUE"), None);
        assert_eq!(ValueKind::Bool.fault_in("yes").as_deref(), Some("true or false"));
        assert_eq!(ValueKind::YesNo.fault_in("true").as_deref(), Some("yes or no"));
        assert_eq!(ValueKind::Fraction.fault_in("0.33"), None);
    }

    #[test]
    fn values_are_compared_by_what_they_mean() {
        assert!(
            ValueKind::Bool.is_same("True", "true") && SOME.is_same("+3", "3") && ValueKind::Fraction.is_same("0.330", "0.33")
        );
        assert!(!ValueKind::Text.is_same("A", "a"));
    }
}
