//! The settings of a member's backup.

use crate::{Location, LocationError};
use jiff::{Span, SpanRelativeTo, SpanRound, Unit};
use std::fmt;
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupSettings {
    pub location: Location,
    /// The time within which a committed write is in the archive, even if the uploading member
    /// fails.
    pub interval: Duration,
    /// The age of the oldest point that stays restorable.
    pub retention: Duration,
}

/// An invalid setting. The variants have the product's names for the settings.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("invalid {name} {text:?}: expected a duration {limits}")]
    Duration { name: String, text: String, limits: &'static str },
    #[error("invalid {name}: {error}")]
    Location { name: String, error: LocationError },
    #[error("{interval} and {retention} have no effect without {url}: set it, or remove them")]
    NoUrl { url: String, interval: String, retention: String },
}

impl BackupSettings {
    pub const INTERVAL_DEFAULT: &str = "10s";
    pub const RETENTION_DEFAULT: &str = "7d";

    /// Parses the values of a product's settings, each with its name. An empty URL turns the backup
    /// off.
    pub fn parse(
        [url, interval, retention]: [(&str, &str); 3],
    ) -> Result<Option<BackupSettings>, SettingsError> {
        let duration = |(name, text): (&str, &str),
                        min: Duration,
                        max: Duration,
                        limits: &'static str| match parse_duration(text) {
            Some(duration) if (min..=max).contains(&duration) => Ok(duration),
            _ => Err(SettingsError::Duration {
                name: name.to_owned(),
                text: text.to_owned(),
                limits,
            }),
        };
        let settings = (
            duration(
                interval,
                Duration::from_millis(100),
                Duration::from_secs(3600),
                "from 100ms to 1h, such as 10s",
            )?,
            duration(
                retention,
                Duration::from_secs(1),
                Duration::MAX,
                "of at least 1s, such as 7d or 12h",
            )?,
        );
        if url.1.is_empty() {
            let is_tuned =
                (interval.1, retention.1) != (Self::INTERVAL_DEFAULT, Self::RETENTION_DEFAULT);
            if is_tuned {
                return Err(SettingsError::NoUrl {
                    url: url.0.to_owned(),
                    interval: interval.0.to_owned(),
                    retention: retention.0.to_owned(),
                });
            }
            return Ok(None);
        }
        let location = Location::parse(url.1)
            .map_err(|error| SettingsError::Location { name: url.0.to_owned(), error })?;
        Ok(Some(BackupSettings { location, interval: settings.0, retention: settings.1 }))
    }

    /// Warnings for `quorate check` about the `AWS_` variables: those of the checked environment
    /// file, or else of this process. An invalid one is no error, because the member starts even if
    /// its backup fails.
    pub fn warnings(&self, environment_file: &[(String, String)]) -> Vec<String> {
        self.location.check_variables(environment_file)
    }
}

impl fmt::Display for BackupSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}, interval {}, retention {}",
            self.location,
            format_duration(self.interval),
            format_duration(self.retention)
        )
    }
}

/// Formats a duration so that [`parse_duration`] accepts it.
pub fn format_duration(duration: Duration) -> String {
    let in_days = SpanRound::new().largest(Unit::Day).days_are_24_hours();
    let span = Span::try_from(duration).and_then(|span| span.round(in_days));
    span.map_or_else(|_| format!("{}s", duration.as_secs()), |span| format!("{span:#}"))
}

/// Parses a duration such as `90s`, `1h30m` or `7 days`. A day has 24 hours.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let span: Span = text.trim().parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(
        url: &str,
        interval: &str,
        retention: &str,
    ) -> Result<Option<BackupSettings>, SettingsError> {
        BackupSettings::parse([("url", url), ("interval", interval), ("retention", retention)])
    }

    #[test]
    fn variables_are_checked_only_for_a_bucket() {
        let variables = [
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("AWS_PROFILE", "a"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let warnings =
            |url| parse(url, "10s", "7d").unwrap().unwrap().warnings(&variables).concat();
        assert!(
            warnings("s3://bucket/prod")
                .starts_with("the backup would fail: the profile \"a\" of AWS_PROFILE")
        );
        assert_eq!(warnings("/backup"), "");
    }

    #[test]
    fn settings_are_validated_and_never_ignored() {
        assert_eq!(parse("", "10s", "7d").unwrap(), None);
        let settings = parse("/backup", "1m30s", "2 days").unwrap().unwrap();
        assert_eq!((settings.interval.as_secs(), settings.retention.as_secs()), (90, 2 * 86_400));
        assert_eq!(settings.to_string(), "/backup, interval 1m 30s, retention 2d");
        assert!(parse("", "5s", "7d").unwrap_err().to_string().contains("no effect without url"));
        for (interval, retention) in
            [("10", "7d"), ("0s", "7d"), ("10s", "-1h"), ("10s", "1 month"), ("2h", "7d")]
        {
            assert!(parse("/backup", interval, retention).is_err(), "{interval} {retention}");
        }
    }
}
