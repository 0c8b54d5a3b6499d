//! The sources of a member's configuration (flags, `ETCD_*` variables or a file), and their precedence.
//!
//! ```text
//!   --config-file or ETCD_CONFIG_FILE ──▶ the file alone; flags and variables are ignored
//!   otherwise                         ──▶ a flag, else its variable, else the default
//! ```

use super::error::{ConfigFault, Source};
use super::file;
use super::flags::{self, Flag, FlagSupport};
use super::value::{FlagKind, ParsedFlagValue};
use cli::nearest::nearest;
use etcd_wire::url::Url;
use std::collections::BTreeMap;
use std::time::Duration;

/// Explicitly set values, by flag name. Other flags have their defaults.
#[derive(Debug, Default)]
pub(super) struct FlagValues {
    values: BTreeMap<&'static str, (ParsedFlagValue, Source)>,
    /// Warnings to log at startup.
    pub warnings: Vec<String>,
}

/// The action that the command line selects.
#[derive(Debug)]
pub(super) enum CommandLine {
    /// Run a member.
    Member(FlagValues),
    /// `--help`.
    Help,
    /// `--version`.
    Version,
}

/// Reads the arguments after the program's name, and the environment.
pub(super) fn read(
    arguments: &[String],
    environment: impl Iterator<Item = (String, String)>,
) -> Result<CommandLine, ConfigFault> {
    let mut given = FlagValues::default();
    if given.read_arguments(arguments)? {
        return Ok(CommandLine::Help);
    }
    if given.bool("version") {
        return Ok(CommandLine::Version);
    }
    let mut environment: BTreeMap<String, String> =
        environment.filter(|(name, value)| name.starts_with("ETCD_") && !value.is_empty()).collect();
    let path = match given.text("config-file") {
        "" => environment.remove("ETCD_CONFIG_FILE").unwrap_or_default(),
        path => path.to_owned(),
    };
    if path.is_empty() {
        given.read_environment(environment)?;
    } else {
        // This Quorate-only flag is passed deliberately for a single start, so it applies even with a configuration file.
        let found_anew = given.values.remove_entry("found-anew");
        let others = given.values.keys().any(|name| *name != "config-file") || !environment.is_empty();
        given = FlagValues { values: file::read(&path)?, warnings: Vec::new() };
        given.values.extend(found_anew);
        if others {
            given.warnings.push(format!("flags and ETCD_* variables are ignored, because the configuration file {path} is used"));
        }
    }
    given.judge()?;
    Ok(CommandLine::Member(given))
}

impl FlagValues {
    /// Parses Go's flag syntax: `-name value`, `--name=value`, `--bool`. Returns whether help was requested.
    fn read_arguments(&mut self, arguments: &[String]) -> Result<bool, ConfigFault> {
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            if argument == "--" {
                return match rest.next() {
                    Some(word) => Err(ConfigFault::NotAFlag { word: word.clone() }),
                    None => Ok(false),
                };
            }
            let Some(name) = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-')).filter(|name| !name.is_empty())
            else {
                return Err(ConfigFault::NotAFlag { word: argument.clone() });
            };
            let (name, inline) = match name.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (name, None),
            };
            if matches!(name, "help" | "h") {
                return Ok(true);
            }
            let flag = flags::find(name).ok_or_else(|| ConfigFault::UnknownFlag {
                name: name.to_owned(),
                nearest: nearest(name, flags::all().map(|flag| flag.name)),
            })?;
            let value = match inline {
                Some(value) => value,
                // As in Go, only a boolean flag may omit its value, and setting it to false requires `=`.
                None if flag.kind == FlagKind::Bool => "true",
                None => rest.next().ok_or(ConfigFault::NoValue { flag: flag.name })?,
            };
            self.set(flag, value, Source::Flag)?;
        }
        Ok(false)
    }

    fn read_environment(&mut self, mut environment: BTreeMap<String, String>) -> Result<(), ConfigFault> {
        // Container images set this variable to their etcd version. It does not mean `--version`.
        environment.remove("ETCD_VERSION");
        for flag in flags::all() {
            let Some(value) = environment.remove(&flag.variable()) else { continue };
            if self.is_given(flag.name) {
                self.warnings.push(format!("{} is ignored, because --{} is set", flag.variable(), flag.name));
            } else {
                self.set(flag, &value, Source::Environment)?;
            }
        }
        // Only warn: Kubernetes injects variables such as ETCD_SERVICE_HOST if a service is named etcd.
        for name in environment.keys() {
            let guess = nearest(name, flags::all().map(|flag| flag.variable()).collect::<Vec<_>>().iter().map(String::as_str))
                .map_or_else(String::new, |near| format!("; did you mean {near}?"));
            self.warnings.push(format!("unrecognized environment variable {name}{guess}"));
        }
        Ok(())
    }

    fn set(&mut self, flag: &'static Flag, text: &str, source: Source) -> Result<(), ConfigFault> {
        let value = ParsedFlagValue::parse(flag.kind, text).map_err(|wanted| ConfigFault::BadValue {
            flag: flag.name,
            value: text.to_owned(),
            source,
            wanted,
        })?;
        self.values.insert(flag.name, (value, source));
        Ok(())
    }

    /// Rejects unsupported flags that are unsafe to ignore, and warns about the other unsupported ones.
    fn judge(&mut self) -> Result<(), ConfigFault> {
        for (name, (value, source)) in &self.values {
            let flag = flags::find(name).expect("the flag is in the table");
            if *value == flag.default_value() || turned_off(flag, value) {
                continue;
            }
            match flag.state {
                FlagSupport::Built => {}
                FlagSupport::Refused(why) => {
                    return Err(ConfigFault::NotBuilt { flag: flag.name, source: *source, why });
                }
                FlagSupport::Warned(why) => self.warnings.push(format!("{} has no effect: {why}", source.name_of(flag))),
            }
        }
        Ok(())
    }

    /// Whether the flag was set explicitly.
    pub(super) fn is_given(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    fn value(&self, name: &str) -> ParsedFlagValue {
        match self.values.get(name) {
            Some((value, _)) => value.clone(),
            None => flags::find(name).expect("the flag is in the table").default_value(),
        }
    }

    pub(super) fn text(&self, name: &'static str) -> &str {
        match self.values.get(name) {
            Some((ParsedFlagValue::Text(text), _)) => text,
            _ => flags::find(name).expect("the flag is in the table").default,
        }
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        match self.value(name) {
            ParsedFlagValue::Number(number) => number,
            other => unreachable!("--{name}: expected a number, got {other:?}"),
        }
    }

    pub(super) fn bool(&self, name: &str) -> bool {
        self.value(name) == ParsedFlagValue::Bool(true)
    }

    pub(crate) fn signed(&self, name: &str) -> i64 {
        match self.value(name) {
            ParsedFlagValue::Signed(number) => number,
            other => unreachable!("--{name}: expected a signed number, got {other:?}"),
        }
    }

    /// Negative durations are clamped to zero.
    pub(super) fn span(&self, name: &str) -> Duration {
        match self.value(name) {
            ParsedFlagValue::Span(nanoseconds) => Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0)),
            other => unreachable!("--{name}: expected a duration, got {other:?}"),
        }
    }

    /// Whether the values came from a configuration file.
    pub(crate) fn is_given_by_file(&self) -> bool {
        self.values.values().any(|(_, source)| *source == Source::File)
    }

    pub(super) fn urls(&self, name: &str) -> Vec<Url> {
        match self.value(name) {
            ParsedFlagValue::Urls(urls) => urls,
            other => unreachable!("--{name}: expected URLs, got {other:?}"),
        }
    }

    pub(super) fn words(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            ParsedFlagValue::Words(words) => words,
            other => unreachable!("--{name}: expected a list, got {other:?}"),
        }
    }
}

/// Whether a non-default value also leaves the feature disabled.
fn turned_off(flag: &Flag, value: &ParsedFlagValue) -> bool {
    match (flag.name, value) {
        // etcd treats an empty list as "allow all".
        ("host-whitelist" | "cors", ParsedFlagValue::Words(words)) => {
            words.iter().all(String::is_empty) || words.iter().any(|w| w == "*")
        }
        ("auto-compaction-retention", ParsedFlagValue::Text(text)) => matches!(text.as_str(), "" | "0" | "0s" | "0m" | "0h"),
        (_, ParsedFlagValue::Text(text)) => text.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
