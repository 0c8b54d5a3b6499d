//! The cluster version and the downgrade state. Where etcd's minor releases apply an entry
//! differently and the entry [names none](crate::release), the cluster version selects the rule,
//! because it is the same on all members at every log position.

use crate::alarms::AlarmRules;
use crate::release::Fix;
use crate::{DowngradeState, GoRelease, Keyspace, ValueStore};
use alloc::string::String;

impl<V: ValueStore> Keyspace<V> {
    /// Whether a downgrade led to the current cluster version.
    pub fn was_downgraded(&self) -> bool {
        self.cluster_version.as_ref() == Some(&self.downgrade.version)
    }

    pub(crate) fn set_cluster_version(&mut self, version: String) {
        if !self.downgrade.enabled && self.downgrade.version != version {
            self.downgrade = DowngradeState::default();
        }
        self.cluster_version = Some(version);
        self.alarms.adopt(self.alarm_rules(None));
    }

    pub(crate) fn set_downgrade(&mut self, downgrade: DowngradeState) {
        if downgrade.enabled {
            self.downgrade = downgrade;
        } else {
            self.downgrade.enabled = false;
        }
    }

    pub(crate) fn alarm_rules(&self, release: Option<GoRelease>) -> AlarmRules {
        let is_since_3_6 = self.is_at_least(release, 6);
        AlarmRules {
            most_severe_applies: is_since_3_6,
            rejects_nested_puts: if release.is_some() {
                !Fix::NestedPutsNeedSpace.is_missing_in(release)
            } else {
                is_since_3_6
            },
            suspends_auth: self.auth.store.is_enabled()
                && Fix::PermissionsDuringAlarms.is_missing_in(release),
        }
    }

    /// Whether the rules of etcd 3.`minor` or later apply to an entry that names `release`.
    pub(crate) fn is_at_least(&self, release: Option<GoRelease>, minor: u8) -> bool {
        if let Some(release) = release {
            return release.minor >= minor;
        }

        let numbers = self
            .cluster_version
            .iter()
            .flat_map(|version| version.split('.'))
            .map_while(|part| part.parse::<u64>().ok());
        numbers.ge([3, minor.into()])
    }
}
