//! The sources of a member's configuration (flags, `ETCD_*` variables or a file), and their
//! precedence.
//!
//! ```text
//!   --config-file or ETCD_CONFIG_FILE ──▶ the file alone; flags and variables are ignored
//!   otherwise                         ──▶ a flag, else its variable, else the default
//! ```

use super::error::{ConfigError, Source};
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
) -> Result<CommandLine, ConfigError> {
    let mut flag_values = FlagValues::default();
    if flag_values.read_arguments(arguments)? {
        return Ok(CommandLine::Help);
    }
    if flag_values.bool("version") {
        return Ok(CommandLine::Version);
    }

    let mut environment: BTreeMap<String, String> = environment
        .filter(|(name, value)| name.starts_with("ETCD_") && !value.is_empty())
        .collect();
    let path = match flag_values.text("config-file") {
        "" => environment.remove("ETCD_CONFIG_FILE").unwrap_or_default(),
        path => path.to_owned(),
    };

    if path.is_empty() {
        let file = flag_values.text("config").to_owned();
        flag_values.read_environment(environment)?;
        // Go ignores `--config=FILE`, so reject it only if the file was evidently meant to describe
        // the member.
        let is_described = ["name", "data-dir", "initial-cluster", "listen-client-urls"]
            .iter()
            .any(|name| flag_values.is_set(name));
        if !is_described {
            check_obsolete_value("config", &file)?;
        }
    } else {
        // This Quorate-only flag is passed deliberately for a single start, so it applies even with
        // a configuration file.
        let rebootstrap = flag_values.values.remove_entry("found-anew");
        let has_other_settings =
            flag_values.values.keys().any(|name| *name != "config-file") || !environment.is_empty();
        let ignored = std::mem::take(&mut flag_values);
        flag_values.values = file::read(&path, &mut flag_values.warnings)?;
        flag_values.values.extend(rebootstrap);
        if has_other_settings {
            flag_values.warnings.push(format!(
                "flags and ETCD_* variables are ignored, because the configuration file {path} \
                     is used"
            ));
        }
        flag_values.check_ignored_protections(&ignored, &environment, &path)?;
        flag_values.warn_of_ignored_extensions(&ignored, &environment);
    }

    flag_values.check_support()?;
    Ok(CommandLine::Member(flag_values))
}

/// Rejects an obsolete flag whose value shows that a current one was meant. Ignoring it could
/// bootstrap a default cluster.
fn check_obsolete_value(name: &str, value: &str) -> Result<(), ConfigError> {
    let advice = match name {
        _ if ["", "true", "false", "0", "1"]
            .iter()
            .any(|plain| value.eq_ignore_ascii_case(plain)) =>
        {
            return Ok(());
        }
        "config" => "did you mean --config-file?",
        "force" => "did you mean --force-new-cluster?",
        "snapshot" => "did you mean --snapshot-count, or `quorate snapshot restore`?",
        _ => return Ok(()),
    };
    Err(ConfigError::Invalid(format!("--{name} is obsolete, and would ignore {value:?}; {advice}")))
}

impl FlagValues {
    /// Parses Go's flag syntax: `-name value`, `--name=value`, `--bool`. Returns whether help was
    /// requested.
    fn read_arguments(&mut self, arguments: &[String]) -> Result<bool, ConfigError> {
        let mut rest = arguments.iter().peekable();
        while let Some(argument) = rest.next() {
            if argument == "--" {
                return match rest.next() {
                    Some(positional) => Err(ConfigError::NotAFlag { argument: positional.clone() }),
                    None => Ok(false),
                };
            }

            let Some(name) = argument
                .strip_prefix("--")
                .or_else(|| argument.strip_prefix('-'))
                .filter(|name| !name.is_empty())
            else {
                return Err(ConfigError::NotAFlag { argument: argument.clone() });
            };
            let (name, inline) = match name.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (name, None),
            };
            if matches!(name, "help" | "h") {
                return Ok(true);
            }

            let flag = flags::find(name).ok_or_else(|| ConfigError::UnknownFlag {
                name: name.to_owned(),
                nearest: nearest(name, flags::all().map(|flag| flag.name)),
            })?;

            let value = match inline {
                Some(value) => value,
                // As in Go, only a boolean flag may omit its value, and setting it to false
                // requires `=`.
                None if flag.kind == FlagKind::Bool => "true",
                None if flag.kind == FlagKind::OptionalText => {
                    // Go refuses to start with any such word.
                    let word =
                        rest.next_if(|next| !next.starts_with('-')).map_or("true", String::as_str);
                    check_obsolete_value(flag.name, word)?;
                    word
                }
                None => rest.next().ok_or(ConfigError::MissingValue { flag: flag.name })?,
            };
            self.set(flag, value, Source::Flag)?;
        }
        Ok(false)
    }

    fn read_environment(
        &mut self,
        mut environment: BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        // Container images set this variable to their etcd version. It does not mean `--version`.
        environment.remove("ETCD_VERSION");
        for flag in flags::all() {
            let Some(value) = environment.remove(&flag.env_var()) else { continue };
            if self.is_set(flag.name) {
                self.warnings.push(format!(
                    "{} is ignored, because --{} is set",
                    flag.env_var(),
                    flag.name
                ));
            } else {
                self.set(flag, &value, Source::Environment)?;
            }
        }
        // Only warn: Kubernetes injects variables such as ETCD_SERVICE_HOST if a service is named
        // etcd.
        for name in environment.keys() {
            let suggestion = nearest(
                name,
                flags::all()
                    .map(|flag| flag.env_var())
                    .collect::<Vec<_>>()
                    .iter()
                    .map(String::as_str),
            )
            .map_or_else(String::new, |candidate| format!("; did you mean {candidate}?"));
            self.warnings.push(format!("unrecognized environment variable {name}{suggestion}"));
        }
        Ok(())
    }

    /// Rejects a security flag or variable that the configuration file would silently turn off.
    fn check_ignored_protections(
        &self,
        arguments: &FlagValues,
        environment: &BTreeMap<String, String>,
        path: &str,
    ) -> Result<(), ConfigError> {
        for flag in flags::protections().filter(|flag| !self.is_changed(flag.name)) {
            let variable = environment
                .get(&flag.env_var())
                .map(|text| ParsedFlagValue::parse(flag.kind, text));
            let source = match variable {
                _ if arguments.is_changed(flag.name) => Source::Flag,
                Some(value) if value != Ok(flag.default_value()) => Source::Environment,
                _ => continue,
            };
            let name = source.name_of(flag);
            let key = Source::File.name_of(flag);
            return Err(ConfigError::Invalid(format!(
                "the security setting {name} has no effect, because the configuration file {path} \
                 is used; set {key} in the file, or remove {name}"
            )));
        }
        Ok(())
    }

    /// Names each Quorate-only setting that the configuration file overrides. Nobody knows these
    /// from etcd, and a backup that is not running may go unnoticed until it is needed.
    fn warn_of_ignored_extensions(
        &mut self,
        arguments: &FlagValues,
        environment: &BTreeMap<String, String>,
    ) {
        for flag in flags::all().filter(|flag| flag.versions().is_none()) {
            let Some(key) = flag.key else { continue };
            let name = if arguments.is_set(flag.name) {
                format!("--{}", flag.name)
            } else if environment.contains_key(&flag.env_var()) {
                flag.env_var()
            } else {
                continue;
            };

            // In the file, `found-anew` would apply to every later start too.
            let remedy = match flag.name {
                "found-anew" => "the flag --found-anew".to_owned(),
                _ => format!("the key {key} in the configuration file"),
            };
            self.warnings.push(format!("{name} is ignored: only {remedy} has an effect"));
        }
    }

    fn set(&mut self, flag: &'static Flag, text: &str, source: Source) -> Result<(), ConfigError> {
        let is_unspecified = text.is_empty()
            && ["log-level", "log-format", "auto-compaction-mode"].contains(&flag.name);
        let text = if is_unspecified { flag.default } else { text };
        let value = ParsedFlagValue::parse(flag.kind, text).map_err(|expected| {
            ConfigError::InvalidValue { flag: flag.name, value: text.to_owned(), source, expected }
        })?;

        // The last value wins, with the exceptions that etcd's flag types make.
        let value = match (self.value(flag.name), value) {
            (ParsedFlagValue::List(earlier), ParsedFlagValue::List(later))
                if flag.name == "feature-gates" =>
            {
                ParsedFlagValue::List([earlier, later].concat())
            }
            (ParsedFlagValue::Urls(earlier), _)
                if text.is_empty() || earlier.iter().any(|url| url.as_str() == text) =>
            {
                ParsedFlagValue::Urls(earlier)
            }
            (ParsedFlagValue::List(earlier), _)
                if flag.name == "cors" && earlier.iter().any(|origin| origin == text) =>
            {
                ParsedFlagValue::List(earlier)
            }
            (_, later) => later,
        };

        self.values.insert(flag.name, (value, source));
        Ok(())
    }

    /// Rejects unsupported flags that are unsafe to ignore, and warns about the other unsupported
    /// ones.
    fn check_support(&mut self) -> Result<(), ConfigError> {
        for (name, (value, source)) in &self.values {
            let flag = flags::find(name).expect("the flag is in the table");
            let is_default =
                *value == flag.default_value() || *value == ParsedFlagValue::Text(String::new());
            match flag.support {
                FlagSupport::AlwaysOn if *value == ParsedFlagValue::Bool(false) => {
                    let name = source.name_of(flag);
                    self.warnings
                        .push(format!("{name}=false has no effect: the feature is always on"));
                }
                FlagSupport::Supported | FlagSupport::Differs | FlagSupport::AlwaysOn => {}
                _ if is_default => {}
                FlagSupport::Rejected(reason) => {
                    return Err(ConfigError::Unsupported {
                        flag: flag.name,
                        source: *source,
                        reason,
                    });
                }
                FlagSupport::Ignored(reason) | FlagSupport::RejectedAtFirstStart(reason) => {
                    self.warnings.push(format!("{} has no effect: {reason}", source.name_of(flag)))
                }
            }
        }
        Ok(())
    }

    /// Whether the flag was set explicitly.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Whether the flag's value differs from its default.
    pub(super) fn is_changed(&self, name: &str) -> bool {
        self.value(name) != flags::find(name).expect("the flag is in the table").default_value()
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

    /// Returns a number for which 0 selects the default.
    pub(super) fn nonzero(&self, name: &str) -> u64 {
        match self.number(name) {
            0 => FlagValues::default().number(name),
            number => number,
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
    pub(super) fn duration(&self, name: &str) -> Duration {
        match self.value(name) {
            ParsedFlagValue::Duration(nanoseconds) => {
                Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0))
            }
            other => unreachable!("--{name}: expected a duration, got {other:?}"),
        }
    }

    /// Whether the values came from a configuration file.
    pub(crate) fn is_from_file(&self) -> bool {
        self.values.values().any(|(_, source)| *source == Source::File)
    }

    pub(super) fn urls(&self, name: &str) -> Vec<Url> {
        match self.value(name) {
            ParsedFlagValue::Urls(urls) => urls,
            other => unreachable!("--{name}: expected URLs, got {other:?}"),
        }
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            ParsedFlagValue::List(list) => list,
            other => unreachable!("--{name}: expected a list, got {other:?}"),
        }
    }
}

#[cfg(test)]
mod tests;
