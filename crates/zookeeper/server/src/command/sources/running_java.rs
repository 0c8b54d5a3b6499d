//! Compares the flags of a running Java server with the settings that Quorate would get. A
//! product's start script often passes flags that are in no file or variable that Quorate reads.

use super::super::keys::{JavaKeyLookup, KeySupport};
use super::from_flags::key_for_flag;
use super::{ConfiguredValues, SystemPropertyFlag, SystemPropertyFlags, ValueKind, unknown};
use std::collections::BTreeMap;

impl ConfiguredValues {
    /// One warning for each flag that affects the Java server with this `pid`, and that Quorate
    /// would not get.
    pub(in super::super) fn missing_flag_warnings(
        &self,
        pid: u32,
        java: SystemPropertyFlags,
    ) -> Vec<String> {
        let latest: BTreeMap<&str, &SystemPropertyFlag> =
            java.flags.iter().map(|flag| (flag.name.as_str(), flag)).collect();
        let missing = latest.into_values().filter(|flag| self.lacks(flag)).map(|flag| {
            format!(
                "the running Java server (pid {pid}) has -D{}={} from {}, which Quorate would not \
                 get: add it to JVMFLAGS in java.env beside zoo.cfg",
                flag.name.escape_debug(),
                printable_value(flag),
                flag.location
            )
        });

        let unreadable = java.warnings.iter().map(|warning| {
            format!(
                "the running Java server (pid {pid}) may have more flags, which Quorate would not \
                 get: {warning}"
            )
        });
        missing.chain(unreadable).collect()
    }

    fn lacks(&self, flag: &SystemPropertyFlag) -> bool {
        let own = self.system_properties.get(&flag.name).unwrap_or_default();
        if own.as_ref() == Some(&flag.value) || unknown::is_jmx_flag(&flag.name) {
            return false;
        }

        match key_for_flag(&flag.name) {
            Some((key, _))
                if key.lookup == JavaKeyLookup::File
                    || matches!(key.support, KeySupport::Ignored(_) | KeySupport::AlwaysOn(_)) =>
            {
                false
            }
            Some((key, name))
                if key.lookup == JavaKeyLookup::Both && self.in_file.contains(name) =>
            {
                false
            }
            Some((key, _)) if key.name == "authProvider.*" => !self.has_provider(&flag.value),
            Some((key, _)) if key.prefix().is_some() => true,
            // Setting some security keys differs from leaving them at the same default.
            Some((key, _)) if key.is_security() && !self.is_set(key.name) => true,
            Some((key, _)) => !key.kind.is_same(&flag.value, self.text(key.name)),
            None if flag.name == "file.encoding" => {
                own.is_some() || !flag.value.replace('-', "").eq_ignore_ascii_case("UTF8")
            }
            None => {
                flag.name == "java.security.properties" || unknown::unknown_flag(flag).is_some()
            }
        }
    }
}

/// Only a valid number or switch is shown, because text may be a secret.
fn printable_value(flag: &SystemPropertyFlag) -> &str {
    match key_for_flag(&flag.name) {
        Some((key, _))
            if key.kind != ValueKind::Text && key.kind.validation_error(&flag.value).is_none() =>
        {
            &flag.value
        }
        _ => "…",
    }
}
