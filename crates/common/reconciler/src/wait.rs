//! The reasons why a pod is not ready.

use crate::PodNames;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Pods are given by ordinal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wait {
    /// No pod that responds has data.
    Bootstrap {
        silent: Vec<u8>,
    },
    Admission {
        leader: u8,
    },
    Starting,
    CatchingUp,
    Forming {
        size: u8,
    },
    NoLeader {
        silent: Vec<u8>,
    },
    MajorityLost {
        survivor: u8,
    },
    /// All pods respond, and only unfinished joins have data.
    NoMemberLeft,
    ForeignData {
        leader: u8,
    },
    Surplus {
        size: u8,
    },
}

impl Wait {
    /// Whether the pod waits for an operator.
    pub fn needs_operator(&self) -> bool {
        matches!(self, Wait::MajorityLost { .. } | Wait::NoMemberLeft | Wait::ForeignData { .. })
    }

    pub fn describe(&self, names: &PodNames) -> String {
        let list = |ordinals: &[u8]| ordinals.iter().map(|&ordinal| names.pod(ordinal)).collect::<Vec<_>>().join(", ");
        match self {
            Wait::Bootstrap { silent } if silent.is_empty() => format!("waiting for {} to bootstrap the cluster", names.pod(0)),
            Wait::Bootstrap { silent } => {
                format!("this volume is empty; waiting for a response from {}, which may have a cluster's data", list(silent))
            }
            Wait::Admission { leader } => {
                format!("this volume is empty; waiting for the leader, {}, to add it", names.pod(*leader))
            }
            Wait::Starting => "the server is starting, or does not respond".into(),
            Wait::CatchingUp => "catching up with the leader".into(),
            Wait::Forming { size } => format!("waiting until the new cluster has {size} members"),
            Wait::NoLeader { silent } if silent.is_empty() => "waiting for a leader".into(),
            Wait::NoLeader { silent } => format!(
                "waiting for a leader; no response from {}. If a volume is lost for good, delete its claim and its pod",
                list(silent)
            ),
            Wait::MajorityLost { survivor } => format!(
                "too many members have lost their volumes for a quorum. Bring those volumes back, or continue with the remaining \
                 data: run `quorate pod recover` in {}",
                names.pod(*survivor)
            ),
            Wait::NoMemberLeft => {
                "all members have lost their volumes, but another pod still has data of the cluster. Save it if you \
                 need it. Then delete all volume claims and pods, to bootstrap a new cluster or restore a backup"
                    .into()
            }
            Wait::ForeignData { leader } => format!(
                "this volume has the data of another cluster than the one that {} leads. Save the data if you need it, then \
                 delete this pod's volume claim and the pod",
                names.pod(*leader)
            ),
            Wait::Surplus { size } => format!("this pod is not a member, because the desired size is {size}"),
        }
    }
}
