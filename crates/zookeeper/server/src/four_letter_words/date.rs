//! Dates as Java's `Date.toString` writes them.

use jiff::Timestamp;
use std::time::Duration;

/// Formats Unix milliseconds as `Sun Nov 22 00:31:48 UTC 2026`.
pub(super) fn date(millis: u64) -> String {
    let time =
        Timestamp::UNIX_EPOCH.checked_add(Duration::from_millis(millis)).unwrap_or(Timestamp::MAX);
    time.strftime("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_matches_java() {
        for (millis, text) in [
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (951_782_399_000, "Mon Feb 28 23:59:59 UTC 2000"),
            (951_827_696_789, "Tue Feb 29 12:34:56 UTC 2000"),
            (1_795_307_508_000, "Sun Nov 22 00:31:48 UTC 2026"),
        ] {
            assert_eq!(date(millis), text);
        }
    }
}
