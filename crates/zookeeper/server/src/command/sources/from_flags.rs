//! Merges the JVM flags with the keys from the file.

use super::super::flags::UNKNOWN;
use super::{
    ConfigError, ConfiguredValues, JavaKeyLookup, KeySource, LocatedValue, SystemPropertyFlag, SystemPropertyFlags, ZooCfgKey,
    keys,
};
use std::collections::BTreeMap;

impl ConfiguredValues {
    /// Takes what counts in Java. What is unknown, or about the JVM, is passed over.
    pub(super) fn with_flags(mut self, flags: SystemPropertyFlags) -> Result<ConfiguredValues, ConfigError> {
        self.warnings.extend(flags.warnings);
        // Of two that say the same the latter counts.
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
                    .push(format!("{place_name}: -D{} has no effect, as in Java: {name} counts in zoo.cfg only", flag.name));
                continue;
            }
            if key.place == JavaKeyLookup::Both && self.in_file.contains(name) {
                self.notes.push(format!("{place_name}: -D{} gives way to {name} in zoo.cfg, as in Java", flag.name));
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
        self.notes.extend(taken.into_iter().map(|(place, names)| format!("taken from {place}: {}", names.join(", "))));
        Ok(self)
    }

    /// Takes back what the file says of keys on which an ensemble has to agree, and which Java's servers do not read there.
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
                    "{place}: {shown} has no effect in an ensemble, as in Java, whose servers would not go by it: it counts as -D{shown} \
                     in JVMFLAGS or java.env, on every server"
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

/// Why nobody can tell what a flag of a script says without running it.
fn unreadable(flag: &SystemPropertyFlag) -> Option<String> {
    let name = &flag.name;
    if flag.value.contains(UNKNOWN) {
        Some(format!(
            "-D{name} gets its value from a command, and this file is read here and not run: it should say the value itself"
        ))
    } else if flag.conditional {
        Some(format!(
            "-D{name} depends on a condition, and this file is read here and not run: it should stand there without one"
        ))
    } else {
        None
    }
}
