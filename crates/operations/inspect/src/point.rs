//! Parses revisions, zxids and times.

use anyhow::{Context, Result, anyhow};
use archive::Target;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// The formats without an offset that Quorate prints in UTC: in `quorate why`, and in four-letter
/// words and `zkCli.sh`.
const UTC_FORMATS: [&str; 2] = ["%Y-%m-%d %H:%M:%S%.f UTC", "%a %b %d %H:%M:%S UTC %Y"];
/// The format of ZooKeeper's log and audit log, in local time.
const LOCAL_FORMAT: &str = "%Y-%m-%d %H:%M:%S,%f";
const TIMES: &str = "a time with its zone, such as 2026-03-01T14:05:00Z or \"2026-03-01 \
    15:05+01:00\", a time copied from a server's log, or a duration such as \"10m ago\"";

/// Parses a time, or a duration before now, into milliseconds since the Unix epoch.
pub fn parse_time(text: &str) -> Result<u64> {
    time_ms(text, Timestamp::now(), &TimeZone::system())
        .with_context(|| format!("expected {TIMES}"))
}

/// Parses a revision or a zxid.
pub fn parse_point(text: &str) -> Result<u64> {
    let lower = text.trim().to_ascii_lowercase();
    let parsed = lower
        .strip_prefix("0x")
        .map_or_else(|| lower.parse(), |digits| u64::from_str_radix(digits, 16));
    let point = parsed.ok().filter(|point| i64::try_from(*point).is_ok());
    point.context("expected a revision such as 4711, or a zxid such as 0x100000002")
}

/// Parses a revision, a zxid or a time.
pub fn parse_target(text: &str) -> Result<Target> {
    let target =
        parse_point(text).map(Target::Point).or_else(|_| parse_time(text).map(Target::Time));
    target.map_err(|_| {
        anyhow!("expected a revision such as 4711, a zxid such as 0x100000002, {TIMES}")
    })
}

fn time_ms(text: &str, now: Timestamp, local: &TimeZone) -> Option<u64> {
    let text = text.trim();
    let in_zone = |format: &str, zone: &TimeZone| {
        zone.to_ambiguous_timestamp(DateTime::strptime(format, text).ok()?).unambiguous().ok()
    };

    let time = if let Some(duration) = text.strip_suffix("ago") {
        now.checked_sub(archive::parse_duration(duration)?).ok()?
    } else if let Some(millis) = text.strip_suffix(" ms") {
        // `quorate zk stat` prints this.
        Timestamp::from_millisecond(millis.parse().ok()?).ok()?
    } else {
        let utc = || UTC_FORMATS.iter().find_map(|format| in_zone(format, &TimeZone::UTC));
        text.parse().ok().or_else(utc).or_else(|| in_zone(LOCAL_FORMAT, local))?
    };
    time.as_millisecond().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Option<u64> {
        let now = Timestamp::from_second(1_000_000).unwrap();
        time_ms(text, now, &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap())
    }

    #[test]
    fn every_printed_format_is_accepted() {
        for (text, millis) in [
            ("10m ago", 999_400_000),
            ("1 day 2 hours ago", 906_400_000),
            ("1970-01-01 02:00+01:00", 3_600_000),
            ("1970-01-01T00:00:01.875058Z", 1875),
            ("1970-01-01T01:00:01.875+0100", 1875),
            ("1970-01-01 01:00:01,875", 1875),
            ("1970-01-01 00:00:01 UTC", 1000),
            ("Thu Jan 01 00:00:01 UTC 1970", 1000),
            ("1875 ms", 1875),
        ] {
            assert_eq!(parse(text), Some(millis), "{text}");
        }
    }

    #[test]
    fn ambiguous_time_is_rejected() {
        for text in [
            "10m",
            "ago",
            "-10m ago",
            "2026-03-01T14:05:00",
            "1960-01-01T00:00:00Z",
            "yesterday",
            // The hour that repeats when daylight saving time ends.
            "2026-10-25 02:30:00,000",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
