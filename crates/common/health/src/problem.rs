//! The problems that a verdict can name.

use serde::{Deserialize, Serialize};

/// One finding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    pub kind: Kind,
    pub severity: Severity,
    /// The ids of the affected members. Empty if the problem concerns the whole cluster.
    pub members: Vec<String>,
    /// For display only. Not escaped.
    pub text: String,
    /// The page and section of the manual.
    pub manual: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    #[default]
    Ok,
    /// Worth knowing, but can be normal.
    Notice,
    /// The cluster serves requests, but is slower or less resilient than it should be.
    Warning,
    /// Requests fail, or are about to.
    Critical,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Ok => "ok",
            Severity::Notice => "notice",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

macro_rules! kinds {
    ($($kind:ident $name:literal,)*) => {
        /// The kind of a problem, in the order of the report: causes, then their symptoms, then
        /// risks. The names are stable.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
        pub enum Kind {
            $(#[serde(rename = $name)] $kind,)*
        }

        impl Kind {
            pub const ALL: &[Kind] = &[$(Kind::$kind,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Kind::$kind => $name,)*
                }
            }
        }
    };
}

kinds! {
    HistoryDiverged "history_diverged",
    EnsembleSplit "ensemble_split",
    CertificateExpired "certificate_expired",
    PeerRejected "peer_rejected",
    PortUnbound "port_unbound",
    Corruption "corruption",
    DiskFull "disk_full",
    QuotaFull "quota_full",
    DiskStalled "disk_stalled",
    MemberForgot "member_forgot",
    MembershipBlocked "membership_blocked",
    MemberDown "member_down",
    PeerUnresolved "peer_unresolved",
    StorageRepairing "storage_repairing",
    SlowDisk "slow_disk",
    LossyLink "lossy_link",
    SlowLink "slow_link",
    LinkDown "link_down",
    NoQuorum "no_quorum",
    NoLeader "no_leader",
    LeaderUnlisted "leader_unlisted",
    MemberIsolated "member_isolated",
    MemberLagging "member_lagging",
    WritesStalled "writes_stalled",
    RemovalUnconfirmed "removal_unconfirmed",
    ConnectionLimit "connection_limit",
    TlsReloadFailed "tls_reload_failed",
    CaUntrusted "ca_untrusted",
    HandshakesFailing "handshakes_failing",
    CompactionDenied "compaction_denied",
    QuotaLow "quota_low",
    DiskLow "disk_low",
    CertificateExpiring "certificate_expiring",
    ScrubFailing "scrub_failing",
    BackupBehind "backup_behind",
    BackupFailing "backup_failing",
    HugePrefix "huge_prefix",
    NoisyClient "noisy_client",
    StalledWatcher "stalled_watcher",
    StorageRepaired "storage_repaired",
    MixedVersions "mixed_versions",
}

impl Kind {
    /// The page and section of the manual.
    pub fn manual(self) -> String {
        format!("docs/problems.md#{}", self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_section_in_the_manual() {
        for manual in Kind::ALL.iter().map(|kind| kind.manual()) {
            let (page, section) = manual.split_once('#').unwrap();
            let text =
                std::fs::read_to_string(format!("{}/../../../{page}", env!("CARGO_MANIFEST_DIR")))
                    .unwrap();
            assert!(text.contains(&format!("\n### {section}\n")), "{manual} does not exist");
        }
    }
}
