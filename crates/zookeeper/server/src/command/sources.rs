//! Collects the configured values by key, and checks that they are supported.

use super::container::EntrypointFiles;
use super::error::{ConfigError, KeySource};
use super::flags::{SystemPropertyFlag, SystemPropertyFlags};
use super::jaas::{self, JaasConfig};
use super::keys::{self, BUILT_IN_PROVIDERS, JavaKeyLookup, KeySupport, ZooCfgKey};
use super::properties::{self, Property};
use super::system_properties::SystemProperties;
use super::value::{ValueKind, parse_bool, parse_integer};
use cli::nearest::nearest;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

mod from_flags;
mod inactive;
mod running_java;
mod unknown;

/// Parts of the lowercase name of a key whose value is a secret.
const SECRET_WORDS: [&str; 5] = ["passw", "secret", "token", "credential", "superdigest"];

/// Values by key. Absent keys have their defaults.
#[derive(Clone, Debug, Default)]
pub(super) struct ConfiguredValues {
    /// `None` if the values did not come from a file.
    file: Option<PathBuf>,
    values: BTreeMap<&'static str, LocatedValue>,
    /// The keys set in the file, with members of a key family listed individually.
    in_file: BTreeSet<String>,
    /// The known settings of the file, without secrets. Comments and unknown keys may hold
    /// passwords too.
    public_text: String,
    /// `server.N`, `group.N` and `weight.N`, in file order.
    members: Vec<Property>,
    /// Class names of the configured authentication providers.
    providers: BTreeSet<String>,
    /// The rejected keys that are set, each with its name in the table and the danger of ignoring
    /// it.
    rejected: Vec<(&'static str, LocatedValue, &'static str)>,
    /// The keys and flags that Java would not read, but that look like security settings.
    unread: Vec<unknown::UnreadSetting>,
    /// The keys of the file that are not in the table, with their lines.
    unknown_keys: Vec<(String, usize)>,
    /// User names by `superUser.N` key.
    super_users: BTreeMap<String, String>,
    /// The system properties that Java's server would have.
    pub(super) system_properties: SystemProperties,
    /// Info log messages about values from sources other than the file.
    pub(super) notes: Vec<String>,
    /// Warnings to log at startup.
    pub(super) warnings: Vec<String>,
    /// Whether the values are read only to find a running server. Health probes do that, and must
    /// not wait for a KDC.
    pub(super) is_probe: bool,
}

/// A value and its source location.
#[derive(Clone, Debug)]
struct LocatedValue {
    /// The key as written in the source.
    key: String,
    value: String,
    location: KeySource,
}

impl ConfiguredValues {
    /// Reads the keys from a file, and adds the JVM flags that Java's server would get.
    pub(super) fn read(
        path: &Path,
        flags: SystemPropertyFlags,
    ) -> Result<ConfiguredValues, ConfigError> {
        ConfiguredValues::from_properties(path, properties::load(path)?, flags)
    }

    /// Like [`Self::read`], for keys that were loaded from `path` and then extended.
    pub(super) fn from_properties(
        path: &Path,
        properties: Vec<Property>,
        flags: SystemPropertyFlags,
    ) -> Result<ConfiguredValues, ConfigError> {
        let values =
            ConfiguredValues { file: Some(path.to_owned()), ..ConfiguredValues::default() };
        values.with_properties(properties)?.with_flags(flags)
    }

    /// Takes the keys from command-line arguments, and adds the JVM flags that Java's server would
    /// get.
    pub(super) fn from_arguments(
        arguments: Vec<Property>,
        flags: SystemPropertyFlags,
    ) -> Result<ConfiguredValues, ConfigError> {
        ConfiguredValues::default().with_properties(arguments)?.with_flags(flags)
    }

    /// Takes the keys from the container's `ZOO_*` variables instead of a file.
    pub(super) fn from_container(
        files: &EntrypointFiles,
        flags: SystemPropertyFlags,
    ) -> Result<ConfiguredValues, ConfigError> {
        let path = PathBuf::from("zoo.cfg generated from ZOO_* variables");
        let properties = properties::parse_file(&path, files.text.as_bytes())?;
        let values = ConfiguredValues { file: Some(path), ..ConfiguredValues::default() }
            .with_properties(properties)?;
        ConfiguredValues { file: None, ..values }.with_flags(flags)
    }

    fn with_properties(
        mut self,
        properties: Vec<Property>,
    ) -> Result<ConfiguredValues, ConfigError> {
        for property in without_duplicates(properties, &mut self.warnings) {
            // Java takes any key with these prefixes for a quorum rule, so a misspelled one must
            // not be skipped.
            if ["server.", "group", "weight"].iter().any(|prefix| property.key.starts_with(prefix))
            {
                self.public_text += &(redacted(&property.key, &property.value) + "\n");
                self.members.push(property);
                continue;
            }
            let Property { key: name, value, line } = property;
            let key = keys::find(&name);
            let location = self.location(line);
            if key.is_none_or(|key| key.lookup != JavaKeyLookup::File) {
                self.system_properties.define(format!("zookeeper.{name}"), Ok(value.clone()));
            }
            let Some(key) = key else {
                self.unknown_keys.push((name.clone(), line));
                self.record_unread(unknown::unknown_key(LocatedValue {
                    key: name,
                    value,
                    location,
                }));
                continue;
            };
            self.public_text += &(redacted(&name, &value) + "\n");
            self.in_file.insert(name.clone());
            self.set(key, LocatedValue { key: name, value, location })?;
        }
        Ok(self)
    }

    /// Validates and stores a value. Returns false if the default applies instead.
    fn set(&mut self, key: &ZooCfgKey, mut entry: LocatedValue) -> Result<bool, ConfigError> {
        let is_usable = entry.validate(key, &mut self.warnings)?;
        if is_usable {
            self.check_support(key, &entry);
            self.values.insert(key.name, entry);
        }
        Ok(is_usable)
    }

    /// Warns about an unsupported key, or records it for [`Self::check_rejected`] if ignoring it
    /// may be unsafe.
    fn check_support(&mut self, key: &ZooCfgKey, entry: &LocatedValue) {
        let is_built_in =
            key.name == "authProvider.*" && BUILT_IN_PROVIDERS.contains(&entry.value.as_str());
        if is_built_in {
            self.providers.insert(entry.value.clone());
        }
        if key.name == "superUser.*" {
            self.super_users.insert(entry.key.clone(), entry.value.clone());
        }

        // Java's TLS requires the Netty factory, so a warning would make every such file fail a
        // strict check.
        let is_standard_factory = key.name == "serverCnxnFactory"
            && matches!(
                entry.value.strip_prefix("org.apache.zookeeper.server."),
                Some("NettyServerCnxnFactory" | "NIOServerCnxnFactory")
            );
        if entry.value.is_empty() || is_built_in || is_standard_factory {
            return;
        }

        let redacted = entry.redacted();
        match key.support {
            KeySupport::AlwaysOn(description) if parse_bool(&entry.value) == Some(false) => {
                self.warnings.push(format!("{redacted} has no effect: {description}"))
            }
            KeySupport::Supported
            | KeySupport::Differs(_)
            | KeySupport::AlwaysOn(_)
            | KeySupport::Extension(_) => {}
            _ if key.kind.is_same(&entry.value, key.default) => {}
            KeySupport::Partial(description) => {
                self.warnings.push(format!("{redacted} is only partially supported: {description}"))
            }
            KeySupport::Ignored(reason) => {
                self.warnings.push(format!("{redacted} has no effect: {reason}"))
            }
            KeySupport::Rejected(reason) | KeySupport::Restricted(reason) => {
                self.rejected.push((key.name, entry.clone(), reason))
            }
        }
    }

    /// Sets `secureClientPort`, if it is unset, so that a secure port in the line of server `id`
    /// enables TLS as the key does.
    pub(super) fn imply_secure_port(&mut self, id: u64, port: u16) {
        const KEY: &str = "secureClientPort";
        if self.is_set(KEY) {
            return;
        }
        let member = format!("server.{id}");
        let line = self
            .members
            .iter()
            .find(|property| property.key == member)
            .map_or(0, |property| property.line);
        let location = self
            .values
            .get("dynamicConfigFile")
            .map_or_else(|| self.location(line), |entry| entry.location.clone());
        self.values
            .insert(KEY, LocatedValue { key: KEY.to_owned(), value: port.to_string(), location });
    }

    /// Warns about a setting that has no effect, or records it for [`Self::check_rejected`] if it
    /// concerns security.
    fn record_unread(&mut self, setting: unknown::UnreadSetting) {
        match setting.risk {
            unknown::Risk::None => self.warnings.push(setting.warning()),
            _ => self.unread.push(setting),
        }
    }

    /// Reads the JAAS files that Java's server would read.
    pub(super) fn jaas(&self) -> Result<Option<JaasConfig>, ConfigError> {
        jaas::read(
            self.is_set(jaas::PROPERTY).then(|| self.text(jaas::PROPERTY)),
            &self.system_properties,
        )
    }

    pub(super) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// The known settings of the file, one per line and without secrets.
    pub(super) fn public_text(&self) -> Option<&str> {
        self.file.is_some().then_some(&self.public_text)
    }

    pub(super) fn members(&self) -> &[Property] {
        &self.members
    }

    fn location(&self, line: usize) -> KeySource {
        match &self.file {
            Some(path) => KeySource::Line(path.clone(), line),
            None => KeySource::Argument(line),
        }
    }

    pub(super) fn error_at(&self, line: usize, message: String) -> ConfigError {
        ConfigError::InvalidSetting { location: self.location(line), message }
    }

    /// Builds the error `KEY=VALUE <problem>`, located where the key was set.
    pub(super) fn invalid(&self, name: &'static str, problem: &str) -> ConfigError {
        match self.values.get(name) {
            Some(entry) => ConfigError::InvalidSetting {
                location: entry.location.clone(),
                message: format!("{} {problem}", entry.redacted()),
            },
            None => {
                ConfigError::Validation(format!("{name} is not set, and its default {problem}"))
            }
        }
    }

    /// Builds the error for a required key that is not set. Names an unknown key that resembles it,
    /// or else gives `advice`.
    pub(super) fn missing(&self, name: &'static str, advice: &str) -> ConfigError {
        let lowercase = name.to_ascii_lowercase();
        let resembles = |key: &str| {
            nearest(&key.to_ascii_lowercase(), [lowercase.as_str()].into_iter()).is_some()
        };
        let Some((key, line)) = self.unknown_keys.iter().find(|(key, _)| resembles(key)) else {
            return ConfigError::Validation(format!("{name} is not set: {advice}"));
        };
        let cause = if key.eq_ignore_ascii_case(name) {
            "; keys are case-sensitive"
        } else {
            no_break_space_advice(key)
        };
        self.error_at(
            *line,
            format!("{name} is not set: correct the unknown key {}{cause}", key.escape_debug()),
        )
    }

    /// Whether the key is set to a non-empty value.
    pub(super) fn is_set(&self, name: &'static str) -> bool {
        self.values.get(name).is_some_and(|entry| !entry.value.is_empty())
    }

    /// Whether the key's value comes from zoo.cfg and not from a flag.
    pub(super) fn is_from_file(&self, name: &'static str) -> bool {
        self.values.get(name).is_some_and(|entry| entry.key == name)
    }

    /// The key's value or default. Empty if it has neither.
    pub(super) fn text(&self, name: &'static str) -> &str {
        match self.values.get(name) {
            Some(entry) if !entry.value.is_empty() => &entry.value,
            _ => keys::find(name).expect("key is in the table").default,
        }
    }

    pub(super) fn number(&self, name: &'static str) -> i64 {
        parse_integer(self.text(name)).expect("numbers are validated on load")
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

    pub(super) fn is_true(&self, name: &'static str) -> bool {
        parse_bool(self.text(name)) == Some(true)
    }

    pub(super) fn is_yes(&self, name: &'static str) -> bool {
        self.text(name) == "yes"
    }
}

impl LocatedValue {
    /// Rejects an invalid value, or warns if Java tolerates it. Returns false if the default
    /// applies.
    fn validate(
        &mut self,
        key: &ZooCfgKey,
        warnings: &mut Vec<String>,
    ) -> Result<bool, ConfigError> {
        if self.value.is_empty() && key.default.is_empty() {
            return Ok(true);
        }
        let Some(expected) = key.kind.validation_error(&self.value) else { return Ok(true) };
        if key.defaults_if_invalid(&self.value) {
            let default = if key.default.is_empty() { "none" } else { key.default };
            warnings.push(format!(
                "{} must be {expected}: ignored (default: {default})",
                self.redacted()
            ));
            return Ok(false);
        }
        if key.kind == ValueKind::Bool && key.is_system_property() && !key.is_security() {
            warnings.push(format!(
                "{} must be {expected}: the setting is false, as in Java",
                self.redacted()
            ));
            self.value = "false".to_owned();
            return Ok(true);
        }
        Err(ConfigError::InvalidSetting {
            location: self.location.clone(),
            message: format!(
                "{} must be {expected}{}",
                self.redacted(),
                no_break_space_advice(&self.value)
            ),
        })
    }

    fn no_effect_warning(&self, reason: &str) -> String {
        format!("{}: {} has no effect, as in Java: {reason}", self.location, self.redacted())
    }

    fn unsupported_error(&self, reason: &str) -> ConfigError {
        let redacted = self.redacted();
        let message = format!(
            "{redacted} is not supported and cannot be safely ignored: {reason}; remove it, or \
             keep using Java ZooKeeper"
        );
        ConfigError::InvalidSetting { location: self.location.clone(), message }
    }

    fn redacted(&self) -> String {
        redacted(&self.key, &self.value)
    }
}

/// The end of an error message about a key or value. Empty unless `text` has a no-break space.
fn no_break_space_advice(text: &str) -> &'static str {
    // Its UTF-8 form is read as ISO 8859-1, and trimming may leave only the first character.
    if text.contains('\u{a0}') || text.ends_with('\u{c2}') {
        "; remove the no-break space (U+00A0)"
    } else {
        ""
    }
}

/// Formats a setting as `KEY=VALUE`, without the value if the key's name suggests a secret.
fn redacted(key: &str, value: &str) -> String {
    let name = key.to_ascii_lowercase();
    let is_secret = SECRET_WORDS.iter().any(|word| name.contains(word)) && !name.ends_with("path");
    format!("{key}={}", if is_secret { "…" } else { value })
}

/// Keeps the last value of each key. Java never sees the earlier values, so they need not be valid.
pub(super) fn without_duplicates(
    mut properties: Vec<Property>,
    warnings: &mut Vec<String>,
) -> Vec<Property> {
    let mut last_lines = BTreeMap::new();
    for Property { key, line, .. } in &properties {
        if let Some(earlier) = last_lines.insert(key.clone(), *line) {
            warnings.push(format!(
                "{} is set twice, on lines {earlier} and {line}: using the last value",
                key.escape_debug()
            ));
        }
    }
    properties.retain(|property| last_lines[&property.key] == property.line);
    properties
}
