//! `--feature-gates` of etcd 3.6.

use super::ConfigError;
use crate::command::error::invalid;

/// The feature gates of etcd 3.6, each with the reason why it is ignored, or `None` if it is supported.
const GATES: [(&str, Option<&str>); 9] = [
    ("InitialCorruptCheck", None),
    ("CompactHashCheck", None),
    ("StopGRPCServiceOnDefrag", Some("Quorate does not need defragmentation")),
    ("TxnModeWriteWithSharedBuffer", Some("Quorate does not use bbolt")),
    ("LeaseCheckpoint", Some("lease checkpointing is always enabled once all members run Quorate")),
    ("LeaseCheckpointPersist", Some("lease checkpointing is always enabled once all members run Quorate")),
    ("SetMemberLocalAddr", Some("the operating system chooses the source address of peer connections")),
    ("AllAlpha", Some("gates must be set individually")),
    ("AllBeta", Some("gates must be set individually")),
];

/// The checks that feature gates switched on or off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct FeatureGates {
    pub(super) initial_corrupt_check: Option<bool>,
}

impl FeatureGates {
    /// Parses `name=true` and `name=false` items. Adds a warning for each gate that has no effect.
    pub(super) fn read(items: &[String], warnings: &mut Vec<String>) -> Result<FeatureGates, ConfigError> {
        let mut gates = FeatureGates::default();
        for item in items {
            let (name, value) = item.split_once('=').unwrap_or((item, ""));
            let Ok(enabled) = value.trim().to_lowercase().parse::<bool>() else {
                return invalid(format!(
                    "--feature-gates: invalid item {item}: expected name=true or name=false, such as InitialCorruptCheck=true"
                ));
            };
            let Some((name, reason)) = GATES.iter().find(|(known, _)| *known == name.trim()) else {
                let known: Vec<&str> = GATES.iter().map(|(name, _)| *name).collect();
                return invalid(format!("--feature-gates: unknown gate {name}; etcd 3.6 has {}", known.join(", ")));
            };
            match (*name, reason) {
                ("InitialCorruptCheck", _) => gates.initial_corrupt_check = Some(enabled),
                ("CompactHashCheck", _) if !enabled => {
                    warnings.push(
                        "--feature-gates: CompactHashCheck=false has no effect: compaction hashes are always compared".to_owned(),
                    );
                }
                (name, Some(reason)) => warnings.push(format!("--feature-gates: {name} has no effect: {reason}")),
                _ => {}
            }
        }
        Ok(gates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(items: &[&str]) -> (Result<FeatureGates, ConfigError>, Vec<String>) {
        let items: Vec<String> = items.iter().map(|item| (*item).to_owned()).collect();
        let mut warnings = Vec::new();
        (FeatureGates::read(&items, &mut warnings), warnings)
    }

    #[test]
    fn supported_gates_apply_and_others_warn() {
        let (gates, warnings) = read(&["InitialCorruptCheck=true", "CompactHashCheck=True"]);
        assert_eq!((gates.unwrap().initial_corrupt_check, warnings.len()), (Some(true), 0));
        let (gates, warnings) = read(&["LeaseCheckpoint=true", "CompactHashCheck=false"]);
        assert_eq!((gates.unwrap(), warnings.len()), (FeatureGates::default(), 2));
        for invalid in ["InitialCorruptCheck", "InitialCorruptCheck=maybe", "NoSuchGate=true"] {
            assert!(read(&[invalid]).0.unwrap_err().to_string().contains("--feature-gates"), "{invalid}");
        }
    }
}
