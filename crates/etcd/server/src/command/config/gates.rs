//! `--feature-gates` of etcd 3.6 and 3.7.

use super::ConfigError;
use crate::command::error::invalid;
use crate::command::sources::FlagValues;
use crate::command::value::parse_bool;
use std::collections::BTreeMap;

const ALPHA: &str = "AllAlpha";
const BETA: &str = "AllBeta";

enum GateSupport {
    Supported,
    /// Quorate always behaves as if the gate had this value, for this reason.
    Fixed(bool, &'static str),
}

/// Each gate, with the gate that sets its whole stage.
const GATES: [(&str, &str, GateSupport); 9] = [
    ("CompactHashCheck", ALPHA, GateSupport::Fixed(true, "compaction hashes are always compared")),
    (
        "FastLeaseKeepAlive",
        BETA,
        GateSupport::Fixed(true, "Quorate has only one way to renew a lease"),
    ),
    ("InitialCorruptCheck", ALPHA, GateSupport::Supported),
    ("LeaseCheckpoint", ALPHA, GateSupport::Supported),
    (
        "LeaseCheckpointPersist",
        ALPHA,
        GateSupport::Fixed(true, "lease checkpoints are always persisted"),
    ),
    (
        "PriorityRequest",
        ALPHA,
        GateSupport::Fixed(false, "the overload limits are the same for all client writes"),
    ),
    ("SetMemberLocalAddr", ALPHA, GateSupport::Supported),
    (
        "StopGRPCServiceOnDefrag",
        ALPHA,
        GateSupport::Fixed(false, "Quorate does not need defragmentation"),
    ),
    ("TxnModeWriteWithSharedBuffer", BETA, GateSupport::Fixed(true, "Quorate does not use bbolt")),
];

/// The flags of etcd 3.5 that became supported gates.
const LEGACY_FLAGS: [(&str, &str); 2] = [
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
];

/// The gates that are set.
pub(super) struct FeatureGates(BTreeMap<&'static str, bool>);

impl FeatureGates {
    /// Adds a warning for each gate that has no effect.
    pub(super) fn read(
        values: &FlagValues,
        warnings: &mut Vec<String>,
    ) -> Result<FeatureGates, ConfigError> {
        // Start with the legacy flags, so that `--feature-gates` overrides them.
        let legacy = LEGACY_FLAGS.into_iter().filter(|(flag, _)| values.is_set(flag));
        let mut gates: BTreeMap<_, _> =
            legacy.map(|(flag, gate)| (gate, values.bool(flag))).collect();

        let known: Vec<&'static str> =
            [ALPHA, BETA].into_iter().chain(GATES.map(|(name, ..)| name)).collect();
        for item in values.list("feature-gates").iter().filter(|item| !item.is_empty()) {
            let (name, value) = item.split_once('=').unwrap_or((item, ""));
            let Some(enabled) = parse_bool(&value.trim().to_lowercase()) else {
                return invalid(format!(
                    "--feature-gates: invalid item {item}: expected name=true or name=false, such \
                     as InitialCorruptCheck=true"
                ));
            };
            let Some(&name) = known.iter().find(|known| **known == name.trim()) else {
                return invalid(format!(
                    "--feature-gates: unrecognized feature gate: {name}; etcd has {}",
                    known.join(", ")
                ));
            };
            gates.insert(name, enabled);
        }

        // A gate's own setting takes precedence over the setting for its stage.
        for (name, stage, support) in GATES {
            let Some(&enabled) = gates.get(name).or(gates.get(stage)) else { continue };
            gates.insert(name, enabled);
            if let GateSupport::Fixed(value, reason) = support
                && value != enabled
            {
                warnings.push(format!("--feature-gates: {name}={enabled} has no effect: {reason}"));
            }
        }
        Ok(FeatureGates(gates))
    }

    /// The name, stage and effective value of each gate.
    pub(super) fn effective(&self) -> Vec<(&'static str, &'static str, bool)> {
        let gates = [ALPHA, BETA]
            .map(|stage| (stage, stage, GateSupport::Supported))
            .into_iter()
            .chain(GATES);
        let effective = gates.map(|(name, stage, support)| {
            let enabled = match support {
                GateSupport::Fixed(value, _) => value,
                // Lease checkpoints are on by default.
                GateSupport::Supported => self.get(name).unwrap_or(name == "LeaseCheckpoint"),
            };
            (name, if stage == ALPHA { "ALPHA" } else { "BETA" }, enabled)
        });
        effective.collect()
    }

    pub(super) fn get(&self, name: &str) -> Option<bool> {
        self.0.get(name).copied()
    }
}
