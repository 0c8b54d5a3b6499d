//! Parses durations and formats sizes.

use jiff::SignedDuration;
use std::time::Duration;

pub use storage::format_size as size;

/// Parses a number of seconds, such as `2.5`, or a duration with units, such as `2.5s` or `500ms`.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let seconds =
        text.trim_end_matches('s').parse().or_else(|_| text.parse().map(|duration: SignedDuration| duration.as_secs_f64()));
    let seconds =
        seconds.map_err(|_| format!("invalid duration {text:?}: expected seconds, such as 2.5, or a unit, as in 500ms"))?;
    Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_fractional_seconds() {
        assert_eq!(seconds("2.5s"), Ok(Duration::from_millis(2500)));
        assert_eq!(["500ms", "1m30s"].map(seconds), [500, 90_000].map(|millis| Ok(Duration::from_millis(millis))));
        assert!(seconds("soon").is_err() && seconds("-1").is_err());
    }
}
