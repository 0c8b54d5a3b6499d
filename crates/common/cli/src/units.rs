//! Parses durations and formats sizes.

use anyhow::{Result, anyhow};
use jiff::SignedDuration;
use std::time::Duration;

pub use storage::format_size as size;

/// Parses a number of seconds, such as `2.5`, or a duration with units, such as `2.5s` or `500ms`.
pub fn seconds(text: &str) -> Result<Duration> {
    let seconds = text
        .trim_end_matches('s')
        .parse()
        .or_else(|_| text.parse().map(|duration: SignedDuration| duration.as_secs_f64()));
    let seconds = seconds.map_err(|_| {
        anyhow!("invalid duration {text:?}: expected seconds, such as 2.5, or a unit, as in 500ms")
    })?;
    Ok(Duration::try_from_secs_f64(seconds)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_fractional_seconds() {
        assert_eq!(seconds("2.5s").unwrap(), Duration::from_millis(2500));
        assert_eq!(
            ["500ms", "1m30s"].map(|text| seconds(text).unwrap()),
            [500, 90_000].map(Duration::from_millis)
        );
        assert!(seconds("soon").is_err() && seconds("-1").is_err());
    }
}
