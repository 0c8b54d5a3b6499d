//! Merges the JVM flags with the keys from the file.

use super::{
    ConfigError, ConfiguredValues, JavaKeyLookup, LocatedValue, SystemPropertyFlag,
    SystemPropertyFlags, ZooCfgKey, keys, unknown,
};
use std::collections::BTreeMap;

impl ConfiguredValues {
    /// Applies the flags that Java would honor. Warns about other flags that are meant for the
    /// server.
    pub(super) fn with_flags(
        mut self,
        flags: SystemPropertyFlags,
    ) -> Result<ConfiguredValues, ConfigError> {
        self.warnings.extend(unknown::jmx_and_agent_warnings(&flags));
        self.warnings.extend(flags.warnings);

        // The last duplicate wins.
        let mut latest: BTreeMap<String, SystemPropertyFlag> = BTreeMap::new();
        for flag in flags.flags {
            if let Some(earlier) = latest
                .get(&flag.name)
                .filter(|earlier| earlier.value != flag.value && key_for_flag(&flag.name).is_some())
            {
                self.notes.push(format!(
                    "{}: -D{} overrides the value from {}",
                    flag.location, flag.name, earlier.location
                ));
            }
            latest.insert(flag.name.clone(), flag);
        }

        for flag in latest.values() {
            self.system_properties.define_default(&flag.name, flag.resolved_value());
        }
        self.system_properties.define_jvm_defaults(flags.java_home);

        let mut applied: BTreeMap<String, Vec<&'static str>> = BTreeMap::new();
        for flag in latest.into_values().filter(|flag| !unknown::is_jmx_flag(&flag.name)) {
            let Some((key, name)) = key_for_flag(&flag.name) else {
                if let Some(setting) = unknown::unknown_flag(&flag) {
                    self.record_unread(setting);
                }
                continue;
            };

            let location = flag.location.clone();
            let location_name = flag.location.to_string();
            if key.lookup == JavaKeyLookup::File {
                self.record_unread(unknown::file_key_as_flag(&flag, key, name));
                continue;
            }
            if key.lookup == JavaKeyLookup::Both && self.in_file.contains(name) {
                self.notes.push(format!(
                    "{location_name}: -D{} is overridden by {name} in zoo.cfg, as in Java",
                    flag.name
                ));
                continue;
            }
            if let Some(message) = flag.unresolvable_reason() {
                if key.is_tuning() {
                    self.warnings.push(format!("{location}: {message}; the flag has no effect"));
                    continue;
                }
                return Err(ConfigError::InvalidSetting { location, message });
            }

            let entry =
                LocatedValue { key: format!("-D{}", flag.name), value: flag.value, location };
            if self.set(key, entry)? {
                applied.entry(location_name).or_default().push(key.name);
            }
        }

        self.notes.extend(
            applied
                .into_iter()
                .map(|(location, names)| format!("settings from {location}: {}", names.join(", "))),
        );
        Ok(self)
    }

    /// A standalone server honors `jute.maxbuffer` in zoo.cfg, so it may reject requests that Java
    /// accepts.
    pub(in super::super) fn lower_buffer_warning(&self) -> Option<String> {
        const BUFFER: &str = "jute.maxbuffer";
        let entry = self.values.get(BUFFER)?;
        if !self.is_from_file(BUFFER) {
            return None;
        }
        let location = &entry.location;
        let setting = entry.redacted();
        (self.number(BUFFER) < ConfiguredValues::default().number(BUFFER)).then(|| {
            format!(
                "{location}: {setting} lowers the request size limit, although Java ignores it in \
                 zoo.cfg: remove it, or set -D{setting} in JVMFLAGS"
            )
        })
    }

    /// Discards the zoo.cfg values of keys that must match across the ensemble and that Java
    /// servers read only from flags.
    pub(in super::super) fn discard_flag_only_keys(&mut self, warnings: &mut Vec<String>) {
        for key in keys::all().filter(|key| key.lookup == JavaKeyLookup::EnsembleWideFlags) {
            if self.is_from_file(key.name)
                && let Some(entry) = self.values.remove(key.name)
                && !entry.value.is_empty()
                && !key.kind.is_same(&entry.value, key.default)
            {
                let location = &entry.location;
                let redacted = entry.redacted();
                warnings.push(format!(
                    "{location}: {redacted} has no effect in an ensemble, because Java servers \
                     ignore it in zoo.cfg: set -D{redacted} in JVMFLAGS or java.env on every \
                     server"
                ));
            }
        }
    }
}

/// The key that a flag sets in Java, and its name in the file.
pub(super) fn key_for_flag(flag: &str) -> Option<(&'static ZooCfgKey, &str)> {
    let is_flag_only = |key: &&ZooCfgKey| {
        matches!(key.lookup, JavaKeyLookup::Flags | JavaKeyLookup::EnsembleWideFlags)
    };
    match flag.strip_prefix("zookeeper.") {
        Some(name) => keys::find(name).filter(|key| !is_flag_only(key)).map(|key| (key, name)),
        None => keys::find(flag).filter(is_flag_only).map(|key| (key, flag)),
    }
}
