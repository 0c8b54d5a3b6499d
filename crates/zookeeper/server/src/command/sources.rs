//! Collects the configured values by key, and checks that they are supported.

use super::container::EntrypointFiles;
use super::error::{ConfigError, KeySource};
use super::flags::{SystemPropertyFlag, SystemPropertyFlags};
use super::keys::{self, BUILT_IN_PROVIDERS, JavaKeyLookup, KeySupport, ZooCfgKey};
use super::properties::{self, Property};
use super::system_properties::SystemProperties;
use super::value::{truth, whole};
use cli::nearest::nearest;
use cli::text;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

mod from_flags;

/// Values by key. Absent keys have their defaults.
#[derive(Clone, Debug, Default)]
pub(super) struct ConfiguredValues {
    /// `None` if the values did not come from a file.
    file: Option<PathBuf>,
    values: BTreeMap<&'static str, LocatedValue>,
    /// The keys set in the file, with members of a key family listed individually.
    in_file: BTreeSet<String>,
    /// `server.N`, `group.N` and `weight.N`, in file order.
    members: Vec<Property>,
    /// Class names of the configured authentication providers.
    providers: BTreeSet<String>,
    /// User names by `superUser.N` key.
    super_users: BTreeMap<String, String>,
    /// The system properties that Java's server would have.
    pub(super) system_properties: SystemProperties,
    /// Info log messages about values from sources other than the file.
    pub(super) notes: Vec<String>,
    /// Warnings to log at startup.
    pub(super) warnings: Vec<String>,
}

/// A value and its source location.
#[derive(Clone, Debug)]
struct LocatedValue {
    /// The key as written in the source.
    key: String,
    value: String,
    place: KeySource,
}

impl ConfiguredValues {
    /// Reads the keys from a file, and adds the JVM flags that Java's server would get.
    pub(super) fn read(path: &Path, flags: SystemPropertyFlags) -> Result<ConfiguredValues, ConfigError> {
        let given = ConfiguredValues { file: Some(path.to_owned()), ..ConfiguredValues::default() };
        given.with(load(path)?)?.with_flags(flags)
    }

    /// Takes the keys from command-line arguments, and adds the JVM flags that Java's server would get.
    pub(super) fn of(arguments: Vec<Property>, flags: SystemPropertyFlags) -> Result<ConfiguredValues, ConfigError> {
        ConfiguredValues::default().with(arguments)?.with_flags(flags)
    }

    /// Takes the keys from the container's `ZOO_*` variables instead of a file.
    pub(super) fn of_variables(files: &EntrypointFiles, flags: SystemPropertyFlags) -> Result<ConfiguredValues, ConfigError> {
        let place = PathBuf::from("zoo.cfg generated from ZOO_* variables");
        let properties = parse(&place, files.text.as_bytes())?;
        let given = ConfiguredValues { file: Some(place), ..ConfiguredValues::default() }.with(properties)?;
        ConfiguredValues { file: None, ..given }.with_flags(flags)
    }

    fn with(mut self, properties: Vec<Property>) -> Result<ConfiguredValues, ConfigError> {
        for property in properties {
            let key = keys::find(&property.key).ok_or_else(|| self.fault(property.line, unknown(&property.key)))?;
            let Property { key: name, value, line } = property.clone();
            let stated = LocatedValue { key: name, value, place: self.place(line) };
            if !stated.counts(key, &mut self.warnings)? {
                continue;
            }
            if matches!(key.name, "server.*" | "group.*" | "weight.*") {
                self.members.push(property);
                continue;
            }
            self.judge(key, &stated)?;
            if key.place != JavaKeyLookup::File {
                self.system_properties.define(format!("zookeeper.{}", property.key), Ok(property.value));
            }
            self.in_file.insert(property.key);
            if let Some(earlier) = self.values.insert(key.name, stated)
                && !key.name.ends_with('*')
                && let KeySource::Line(_, earlier) | KeySource::Argument(earlier) = earlier.place
            {
                let warning = format!("{} is set twice, on lines {earlier} and {line}: using the last value", key.name);
                self.warnings.push(warning);
            }
        }
        Ok(self)
    }

    /// Rejects an unsupported key if ignoring it is unsafe, and otherwise warns about it.
    fn judge(&mut self, key: &ZooCfgKey, stated: &LocatedValue) -> Result<(), ConfigError> {
        let is_built_in = key.name == "authProvider.*" && BUILT_IN_PROVIDERS.contains(&stated.value.as_str());
        if is_built_in {
            self.providers.insert(stated.value.clone());
        }
        if key.name == "superUser.*" {
            self.super_users.insert(stated.key.clone(), stated.value.clone());
        }
        if stated.value.is_empty() || key.kind.is_same(&stated.value, key.default) || is_built_in {
            return Ok(());
        }
        let shown = stated.shown();
        match key.state {
            KeySupport::Built | KeySupport::Ours(_) => {}
            KeySupport::Partly(what) => self.warnings.push(format!("{shown} is only partially supported: {what}")),
            KeySupport::Warned(why) => self.warnings.push(format!("{shown} has no effect: {why}")),
            KeySupport::Refused(why) => return Err(stated.refusal(why)),
        }
        Ok(())
    }

    pub(super) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    pub(super) fn members(&self) -> &[Property] {
        &self.members
    }

    fn place(&self, line: usize) -> KeySource {
        match &self.file {
            Some(path) => KeySource::Line(path.clone(), line),
            None => KeySource::Argument(line),
        }
    }

    pub(super) fn fault(&self, line: usize, sentence: String) -> ConfigError {
        ConfigError::At { place: self.place(line), sentence }
    }

    /// Builds the error `KEY=VALUE <problem>`, located where the key was set.
    pub(super) fn wrong(&self, name: &'static str, right: &str) -> ConfigError {
        match self.values.get(name) {
            Some(stated) => {
                ConfigError::At { place: stated.place.clone(), sentence: format!("{}={} {right}", stated.key, stated.value) }
            }
            None => ConfigError::Rule(format!("{name} is not set, and its default {right}")),
        }
    }

    /// Whether the key is set to a non-empty value.
    pub(super) fn is_given(&self, name: &'static str) -> bool {
        self.values.get(name).is_some_and(|stated| !stated.value.is_empty())
    }

    /// The key's value or default. Empty if it has neither.
    pub(super) fn text(&self, name: &'static str) -> &str {
        match self.values.get(name) {
            Some(stated) if !stated.value.is_empty() => &stated.value,
            _ => keys::find(name).expect("key is in the table").default,
        }
    }

    pub(super) fn number(&self, name: &'static str) -> i64 {
        whole(self.text(name)).expect("numbers are validated on load")
    }

    /// The value of a size or duration key, or `None` if it is negative (unset).
    pub(super) fn size(&self, name: &'static str) -> Option<u64> {
        u64::try_from(self.number(name)).ok()
    }

    /// Whether `authProvider.N` names this class.
    pub(super) fn has_provider(&self, class: &str) -> bool {
        self.providers.contains(class)
    }

    /// The users that `superUser` and `superUser.N` name.
    pub(super) fn super_users(&self) -> Vec<String> {
        let names = self.super_users.values().map(String::as_str).chain([self.text("superUser")]);
        names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
    }

    pub(super) fn is(&self, name: &'static str) -> bool {
        truth(self.text(name)) == Some(true)
    }

    pub(super) fn says_yes(&self, name: &'static str) -> bool {
        self.text(name) == "yes"
    }
}

impl LocatedValue {
    /// Rejects an invalid value. If Java would fall back to the default, warns and returns false instead.
    fn counts(&self, key: &ZooCfgKey, warnings: &mut Vec<String>) -> Result<bool, ConfigError> {
        let Some(right) = key.kind.fault_in(&self.value).filter(|_| !(self.value.is_empty() && key.default.is_empty())) else {
            return Ok(true);
        };
        if key.is_passed_over() {
            let default = if key.default.is_empty() { "nothing" } else { key.default };
            warnings.push(format!("{} must be {right}: ignored as in Java (default: {default})", self.shown()));
            return Ok(false);
        }
        Err(ConfigError::At { place: self.place.clone(), sentence: format!("{}={} must be {right}", self.key, self.value) })
    }

    fn refusal(&self, why: &str) -> ConfigError {
        let shown = self.shown();
        let sentence =
            format!("{shown} is not supported and cannot be safely ignored: {why}; remove it, or keep using Java ZooKeeper");
        ConfigError::At { place: self.place.clone(), sentence }
    }

    /// Formats as `KEY=VALUE`, with passwords redacted.
    fn shown(&self) -> String {
        let secret = self.key.to_ascii_lowercase().contains("passw");
        format!("{}={}", self.key, if secret { "…" } else { &self.value })
    }
}

/// Reads and parses a properties file.
pub(super) fn load(path: &Path) -> Result<Vec<Property>, ConfigError> {
    let bytes = text::read(path).map_err(|error| ConfigError::File { path: path.to_owned(), why: error.to_string() })?;
    parse(path, &bytes)
}

fn parse(path: &Path, bytes: &[u8]) -> Result<Vec<Property>, ConfigError> {
    properties::parse(bytes).map_err(|bad| ConfigError::At {
        place: KeySource::Line(path.to_owned(), bad.line),
        sentence: "\\u must be followed by four hexadecimal digits".to_owned(),
    })
}

fn unknown(key: &str) -> String {
    let known = |name: &str| keys::find(name).is_some();
    if let Some(name) = key.strip_prefix("zookeeper.").filter(|name| known(name)) {
        return format!("unknown key {key}, which Java also ignores: in zoo.cfg, use {name}");
    }
    let names = keys::all().map(|key| key.name);
    match nearest(key, names) {
        Some(near) => format!("unknown key {key}; did you mean {near}?"),
        None => format!("unknown key {key}; see docs/reference/zookeeper-keys.md"),
    }
}
