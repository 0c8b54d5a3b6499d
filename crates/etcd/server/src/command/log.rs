//! The logging flags.

use super::error::ConfigError;
use super::sources::FlagValues;
use cli::logging::{self, LogFormat};
use jiff::tz::TimeZone;
use logfile::{AuditOutput, RotatingFile, Rotation};
use serde_json::{Map, Value};
use std::path::Path;

pub(super) struct LogSettings {
    settings: logging::Settings,
    rotation: Option<Rotation>,
}

impl LogSettings {
    pub(super) fn read(
        values: &FlagValues,
        warnings: &mut Vec<String>,
    ) -> Result<LogSettings, ConfigError> {
        let mut outputs = values.list("log-outputs");
        outputs.sort();
        outputs.dedup();
        if outputs.len() > 1 && outputs.iter().any(|output| output == "default") {
            return super::error::invalid(
                "multi logoutput for \"default\" is not supported yet: use \"stderr\" instead of \
                 \"default\" in --log-outputs",
            );
        }

        let settings = logging::Settings {
            level: values.text("log-level").to_owned(),
            format: if values.text("log-format") == "console" {
                LogFormat::Console
            } else {
                LogFormat::Json
            },
            outputs,
        };

        let mut rotation = None;
        if values.bool("enable-log-rotation") {
            rotation = Some(read_rotation(values, "log-rotation-config-json", warnings)?);
            if !settings.writes_files() {
                warnings.push(
                    "--enable-log-rotation has no effect without a file path in --log-outputs"
                        .to_owned(),
                );
            }
        } else if values.is_changed("log-rotation-config-json") {
            warnings.push(
                "--log-rotation-config-json has no effect without --enable-log-rotation".to_owned(),
            );
        }
        Ok(LogSettings { settings, rotation })
    }

    pub(super) fn writes_files(&self) -> bool {
        self.settings.writes_files()
    }

    /// Installs the global logger.
    pub(super) fn start(&self) -> Result<(), ConfigError> {
        let started = match &self.rotation {
            Some(rotation) => logging::start_with(&self.settings, &|path| {
                Ok(Box::new(RotatingFile::open(Path::new(path), rotation)?))
            }),
            None => logging::start(&self.settings),
        };
        started.map_err(|error| ConfigError::Invalid(format!("{error:#}")))
    }
}

/// The destination of the audit log, if it is enabled.
pub(super) fn audit_output(
    values: &FlagValues,
    warnings: &mut Vec<String>,
) -> Result<Option<AuditOutput>, ConfigError> {
    const ROTATION: &str = "audit-log-rotation-config-json";
    let rotation = read_rotation(values, ROTATION, warnings)?;
    let name = values.text("audit-log-path");
    let path = Path::new(name);
    let invalid = |reason| super::error::invalid(format!("--audit-log-path={name} {reason}"));
    let resolve =
        |path: &str| std::fs::canonicalize(path).or_else(|_| std::path::absolute(path)).ok();
    let output = match name {
        "" => None,
        "stdout" | "-" | "/dev/stdout" => Some(AuditOutput::Stdout),
        "stderr" | "/dev/stderr" => Some(AuditOutput::Stderr),
        _ if path.is_dir() || name.ends_with('/') => {
            return invalid("is a directory; name a file in it");
        }
        _ if values.list("log-outputs").iter().any(|output| resolve(output) == resolve(name)) => {
            return invalid("is also in --log-outputs; give the audit log its own file");
        }
        // A device or a named pipe cannot be rotated.
        _ if path.exists() && !path.is_file() => Some(AuditOutput::SharedFile(path.to_owned())),
        _ => return Ok(Some(AuditOutput::RotatedFile(path.to_owned(), rotation))),
    };
    if values.is_changed(ROTATION) {
        warnings.push(format!(
            "--{ROTATION} has no effect unless --audit-log-path names a regular file"
        ));
    }
    Ok(output)
}

fn read_rotation(
    values: &FlagValues,
    flag: &'static str,
    warnings: &mut Vec<String>,
) -> Result<Rotation, ConfigError> {
    let json = values.text(flag);
    parse_rotation(flag, json, warnings)
        .map_err(|reason| ConfigError::Invalid(format!("--{flag}={json}: {reason}")))
}

#[derive(Debug, thiserror::Error)]
enum RotationError {
    #[error("improperly formatted log rotation config: {0}")]
    Json(serde_json::Error),
    #[error("invalid log rotation config: {key} must be {form}")]
    WrongType { key: String, form: &'static str },
}

fn parse_rotation(
    flag: &str,
    json: &str,
    warnings: &mut Vec<String>,
) -> Result<Rotation, RotationError> {
    let fields: Map<String, Value> = serde_json::from_str(json).map_err(RotationError::Json)?;
    let mut rotation = Rotation::default();
    for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
        let expected = |form| RotationError::WrongType { key: key.clone(), form };
        let switch = value.as_bool().ok_or_else(|| expected("true or false"));
        let limit = value.as_i64().ok_or_else(|| expected("an integer"));
        let limit = limit.map(|limit| usize::try_from(limit).ok().filter(|&limit| limit > 0));
        match key.to_lowercase().as_str() {
            "maxsize" => {
                rotation.bytes_max =
                    limit?.map_or(rotation.bytes_max, |size| size.saturating_mul(1 << 20))
            }
            "maxage" => rotation.days_max = limit?,
            "maxbackups" => rotation.backups_max = limit?,
            "localtime" => rotation.zone = if switch? { TimeZone::system() } else { TimeZone::UTC },
            "compress" => rotation.compress = switch?,
            _ => warnings.push(format!(
                "--{flag}: {key:?} has no effect; the keys are maxsize, maxage, maxbackups, \
                 localtime and compress"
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
        let rotation = parse_rotation(
            "flag",
            r#"{"MaxBackups": 2, "maxage": 0, "compress": true}"#,
            &mut Vec::new(),
        )
        .unwrap();
        assert_eq!(
            (rotation.backups_max, rotation.days_max, rotation.compress),
            (Some(2), None, true)
        );
    }

    #[test]
    fn invalid_settings_are_reported() {
        let mut warnings = Vec::new();
        assert!(
            parse_rotation("flag", "{", &mut warnings)
                .unwrap_err()
                .to_string()
                .starts_with("improperly formatted")
        );
        assert!(
            parse_rotation("flag", r#"{"maxsize": "1"}"#, &mut warnings)
                .unwrap_err()
                .to_string()
                .ends_with("maxsize must be an integer")
        );
        assert_eq!(
            parse_rotation("flag", r#"{"maxsize": 0, "max_age": 1}"#, &mut warnings)
                .unwrap()
                .bytes_max,
            100 << 20
        );
        assert_eq!(warnings.len(), 1);
    }
}
