//! The cluster version and the downgrade state. Where etcd's releases apply an entry differently, the cluster version selects the
//! rule, because it is the same on all members at every log position.

use crate::alarms::AlarmRules;
use crate::{DowngradeState, Keyspace, ValueStore};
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
        self.alarms.adopt(self.alarm_rules());
    }

    pub(crate) fn set_downgrade(&mut self, downgrade: DowngradeState) {
        if downgrade.enabled {
            self.downgrade = downgrade;
        } else {
            self.downgrade.enabled = false;
        }
    }

    pub(crate) fn alarm_rules(&self) -> AlarmRules {
        if self.is_cluster_at_least([3, 6]) { AlarmRules::Since36 } else { AlarmRules::Until35 }
    }

    pub(crate) fn is_cluster_at_least(&self, release: [u64; 2]) -> bool {
        let numbers =
            self.cluster_version.iter().flat_map(|version| version.split('.')).map_while(|part| part.parse::<u64>().ok());
        numbers.ge(release)
    }
}
