//! The logging flags.

mod rotation;

use super::error::ConfigError;
use super::sources::FlagValues;
use cli::logging::{self, LogFormat};
use rotation::{RotatingFile, Rotation};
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
            rotation = Some(Rotation::parse(json, warnings).map_err(invalid)?);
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
