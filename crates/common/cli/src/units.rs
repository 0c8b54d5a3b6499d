//! Parses durations and formats sizes.

use jiff::SignedDuration;
use std::time::Duration;

/// Parses a number of seconds, such as `2.5`, or a duration with units, such as `2.5s` or `500ms`.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let seconds =
        text.trim_end_matches('s').parse().or_else(|_| text.parse().map(|duration: SignedDuration| duration.as_secs_f64()));
    let seconds =
        seconds.map_err(|_| format!("invalid duration {text:?}: expected seconds, such as 2.5, or a unit, as in 500ms"))?;
    Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
}

/// Formats a size like etcdutl (go-humanize): SI units, with at least two significant digits.
pub fn size(bytes: u64) -> String {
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
    fn sizes_match_etcdutl() {
        let sizes = [7, 999, 1000, 24_576, 131_072, 9_949_999, 2_147_483_648].map(size);
        assert_eq!(sizes, ["7 B", "999 B", "1.0 kB", "25 kB", "131 kB", "9.9 MB", "2.1 GB"]);
    }

    #[test]
    fn parses_fractional_seconds() {
        assert_eq!(seconds("2.5s"), Ok(Duration::from_millis(2500)));
        assert_eq!(["500ms", "1m30s"].map(seconds), [500, 90_000].map(|millis| Ok(Duration::from_millis(millis))));
        assert!(seconds("soon").is_err() && seconds("-1").is_err());
    }
}
