//! Merges the JVM flags with the keys from the file.

use super::super::flags::UNKNOWN;
use super::{
    ConfigError, ConfiguredValues, JavaKeyLookup, KeySource, LocatedValue, SystemPropertyFlag, SystemPropertyFlags, ZooCfgKey,
    keys,
};
use std::collections::BTreeMap;

impl ConfiguredValues {
    /// Applies the flags that Java would honor. Unknown and JVM-only flags are skipped.
    pub(super) fn with_flags(mut self, flags: SystemPropertyFlags) -> Result<ConfiguredValues, ConfigError> {
        self.warnings.extend(flags.warnings);
        // The last duplicate wins.
        let mut latest: BTreeMap<String, SystemPropertyFlag> = BTreeMap::new();
        for flag in flags.flags {
            if let Some(earlier) =
                latest.get(&flag.name).filter(|earlier| earlier.value != flag.value && meant(&flag.name).is_some())
            {
                self.notes.push(format!("{}: -D{} overrides the value from {}", flag.place, flag.name, earlier.place));
            }
            latest.insert(flag.name.clone(), flag);
        }
        for flag in latest.values() {
            let value = unreadable(flag).map_or_else(|| Ok(flag.value.clone()), |why| Err(format!("{}: {why}", flag.place)));
            self.system_properties.define_default(&flag.name, value);
        }
        self.system_properties.define_jvm_defaults(flags.java_home);
        let mut taken: BTreeMap<String, Vec<&'static str>> = BTreeMap::new();
        for flag in latest.into_values() {
            let Some((key, name)) = meant(&flag.name) else { continue };
            let (place, place_name) = (flag.place.clone(), flag.place.to_string());
            if key.place == JavaKeyLookup::File {
                self.warnings
                    .push(format!("{place_name}: -D{} has no effect, as in Java: set {name} in zoo.cfg", flag.name));
                continue;
            }
            if key.place == JavaKeyLookup::Both && self.in_file.contains(name) {
                self.notes.push(format!("{place_name}: -D{} is overridden by {name} in zoo.cfg, as in Java", flag.name));
                continue;
            }
            if let Some(sentence) = unreadable(&flag) {
                return Err(ConfigError::At { place, sentence });
            }
            let stated = LocatedValue { key: format!("-D{}", flag.name), value: flag.value, place };
            if !stated.counts(key, &mut self.warnings)? {
                continue;
            }
            self.judge(key, &stated)?;
            self.values.insert(key.name, stated);
            taken.entry(place_name).or_default().push(key.name);
        }
        self.notes.extend(taken.into_iter().map(|(place, names)| format!("settings from {place}: {}", names.join(", "))));
        Ok(self)
    }

    /// Discards the zoo.cfg values of keys that must match across the ensemble and that Java servers read only from flags.
    pub(in super::super) fn keep_to_flags(&mut self, warnings: &mut Vec<String>) {
        for key in keys::all().filter(|key| key.place == JavaKeyLookup::FlagsOfAll) {
            let in_file = |stated: &LocatedValue| {
                matches!(stated.place, KeySource::Line(..) | KeySource::Argument(_)) && stated.key == key.name
            };
            let Some(stated) = self.values.remove(key.name) else { continue };
            if !in_file(&stated) {
                self.values.insert(key.name, stated);
            } else if !stated.value.is_empty() && !key.kind.is_same(&stated.value, key.default) {
                let (place, shown) = (&stated.place, stated.shown());
                warnings.push(format!(
                    "{place}: {shown} has no effect in an ensemble, because Java servers ignore it in zoo.cfg: set \
                     -D{shown} in JVMFLAGS or java.env on every server"
                ));
            }
        }
    }
}

/// The key that a flag sets in Java, and its name in the file.
fn meant(flag: &str) -> Option<(&'static ZooCfgKey, &str)> {
    let alone = |key: &&ZooCfgKey| matches!(key.place, JavaKeyLookup::Flags | JavaKeyLookup::FlagsOfAll);
    match flag.strip_prefix("zookeeper.") {
        Some(name) => keys::find(name).filter(|key| !alone(key)).map(|key| (key, name)),
        None => keys::find(flag).filter(alone).map(|key| (key, flag)),
    }
}

/// Returns an error message if the flag's value cannot be determined without running its script.
fn unreadable(flag: &SystemPropertyFlag) -> Option<String> {
    let name = &flag.name;
    if flag.value.contains(UNKNOWN) {
        Some(format!(
            "-D{name} gets its value from a command, but this file is parsed, not executed: use a literal value"
        ))
    } else if flag.conditional {
        Some(format!(
            "-D{name} depends on a condition, but this file is parsed, not executed: set it unconditionally"
        ))
    } else {
        None
    }
}
