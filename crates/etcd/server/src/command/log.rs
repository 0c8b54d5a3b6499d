//! The logging flags.

use super::error::ConfigError;
use super::sources::FlagValues;
use cli::logging::{self, LogFormat};
use jiff::tz::TimeZone;
use logfile::{RotatingFile, Rotation};
use serde_json::{Map, Value};
use std::path::Path;

pub(super) struct LogSettings {
    settings: logging::Settings,
    rotation: Option<Rotation>,
}

impl LogSettings {
    pub(super) fn read(values: &FlagValues, warnings: &mut Vec<String>) -> Result<LogSettings, ConfigError> {
        let mut outputs = values.list("log-outputs");
        outputs.sort();
        outputs.dedup();
        if outputs.len() > 1 && outputs.iter().any(|output| output == "default") {
            return super::error::invalid(
                "multi logoutput for \"default\" is not supported yet: use \"stderr\" instead of \"default\" in --log-outputs",
            );
        }
        let settings = logging::Settings {
            level: values.text("log-level").to_owned(),
            format: if values.text("log-format") == "console" { LogFormat::Console } else { LogFormat::Json },
            outputs,
        };
        let mut rotation = None;
        if values.bool("enable-log-rotation") {
            let json = values.text("log-rotation-config-json");
            let invalid = |reason| ConfigError::Invalid(format!("--log-rotation-config-json={json}: {reason}"));
            rotation = Some(parse_rotation(json, warnings).map_err(invalid)?);
            if !settings.writes_files() {
                warnings.push("--enable-log-rotation has no effect without a file path in --log-outputs".to_owned());
            }
        } else if values.is_changed("log-rotation-config-json") {
            warnings.push("--log-rotation-config-json has no effect without --enable-log-rotation".to_owned());
        }
        Ok(LogSettings { settings, rotation })
    }

    pub(super) fn writes_files(&self) -> bool {
        self.settings.writes_files()
    }

    /// Installs the global logger.
    pub(super) fn start(&self) -> Result<(), String> {
        match &self.rotation {
            Some(rotation) => {
                logging::start_with(&self.settings, &|path| Ok(Box::new(RotatingFile::open(Path::new(path), rotation)?)))
            }
            None => logging::start(&self.settings),
        }
    }
}

/// Parses the value of `--log-rotation-config-json`.
fn parse_rotation(json: &str, warnings: &mut Vec<String>) -> Result<Rotation, String> {
    let fields: Map<String, Value> =
        serde_json::from_str(json).map_err(|error| format!("improperly formatted log rotation config: {error}"))?;
    let mut rotation = Rotation::default();
    for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
        let expected = |form: &str| format!("invalid log rotation config: {key} must be {form}");
        let switch = value.as_bool().ok_or_else(|| expected("true or false"));
        let limit = value.as_i64().ok_or_else(|| expected("an integer"));
        let limit = limit.map(|limit| usize::try_from(limit).ok().filter(|&limit| limit > 0));
        match key.to_lowercase().as_str() {
            "maxsize" => rotation.bytes_max = limit?.map_or(rotation.bytes_max, |size| size.saturating_mul(1 << 20)),
            "maxage" => rotation.days_max = limit?,
            "maxbackups" => rotation.backups_max = limit?,
            "localtime" => rotation.zone = if switch? { TimeZone::system() } else { TimeZone::UTC },
            "compress" => rotation.compress = switch?,
            _ => warnings.push(format!(
                "--log-rotation-config-json: {key:?} has no effect; the keys are maxsize, maxage, maxbackups, localtime and compress"
            )),
        }
    }
    Ok(rotation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_keys_ignore_case_and_zero_means_unlimited() {
        let rotation = parse_rotation(r#"{"MaxBackups": 2, "maxage": 0, "compress": true}"#, &mut Vec::new()).unwrap();
        assert_eq!((rotation.backups_max, rotation.days_max, rotation.compress), (Some(2), None, true));
    }

    #[test]
    fn invalid_settings_are_reported() {
        let mut warnings = Vec::new();
        assert!(parse_rotation("{", &mut warnings).unwrap_err().starts_with("improperly formatted"));
        assert!(parse_rotation(r#"{"maxsize": "1"}"#, &mut warnings).unwrap_err().ends_with("maxsize must be an integer"));
        assert_eq!(parse_rotation(r#"{"maxsize": 0, "max_age": 1}"#, &mut warnings).unwrap().bytes_max, 100 << 20);
        assert_eq!(warnings.len(), 1);
    }
}
