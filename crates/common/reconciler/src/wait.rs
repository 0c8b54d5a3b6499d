//! The reasons why a pod is not ready.

use crate::{PodNames, RecoveryRejection};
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
    /// The StatefulSet was scaled down before this member was removed.
    DeletedPod {
        ordinal: u8,
    },
    /// All pods respond, and only unfinished joins have data.
    NoMemberLeft,
    ForeignData,
    /// The cluster was recovered without this pod.
    Superseded {
        survivor: u8,
    },
    /// This pod may have a later membership, and has not reported it yet.
    Comparison {
        ordinal: u8,
    },
    /// The volume is an old copy.
    Outdated {
        /// A pod with a later membership.
        newer_pod: u8,
    },
    /// The pod is about to be removed.
    Draining {
        size: u8,
    },
    /// No member has a pod's name.
    Relocated {
        host: String,
    },
    Surplus {
        size: u8,
    },
}

impl Wait {
    /// Whether the pod waits for an operator.
    pub fn needs_operator(&self) -> bool {
        matches!(
            self,
            Wait::MajorityLost { .. }
                | Wait::DeletedPod { .. }
                | Wait::NoMemberLeft
                | Wait::ForeignData
                | Wait::Outdated { .. }
                | Wait::Relocated { .. }
        )
    }

    pub fn describe(&self, names: &PodNames) -> String {
        let list = |ordinals: &[u8]| {
            ordinals.iter().map(|&ordinal| names.pod(ordinal)).collect::<Vec<_>>().join(", ")
        };
        match self {
            Wait::Bootstrap { silent } if silent.is_empty() => {
                format!("waiting for {} to bootstrap the cluster", names.pod(0))
            }
            Wait::Bootstrap { silent } => {
                format!(
                    "this volume is empty; waiting for a response from {}, which may have a \
                     cluster's data",
                    list(silent)
                )
            }
            Wait::Admission { leader } => {
                format!(
                    "this volume is empty; waiting for the leader, {}, to add it",
                    names.pod(*leader)
                )
            }
            Wait::Starting => "the server is starting, or does not respond".into(),
            Wait::CatchingUp => "catching up with the leader".into(),
            Wait::Forming { size } => format!("waiting until the new cluster has {size} members"),
            Wait::NoLeader { silent } if silent.is_empty() => "waiting for a leader".into(),
            Wait::NoLeader { silent } => {
                format!("waiting for a leader; no response from {}", list(silent))
            }
            Wait::MajorityLost { survivor } => format!(
                "too many members have lost their volumes for a quorum. If those cannot be brought \
                 back, continue with the remaining data: run `quorate pod recover` in {}",
                names.pod(*survivor)
            ),
            Wait::DeletedPod { ordinal } => {
                format!("no leader: {}", RecoveryRejection::DeletedPod(*ordinal).describe(names))
            }
            Wait::NoMemberLeft => {
                "all members have lost their volumes, but another pod still has data of the \
                 cluster. Save it if you need it. Then delete all volume claims and pods, to \
                 bootstrap a new cluster or restore a backup"
                    .into()
            }
            Wait::ForeignData => {
                "other pods have run a cluster with another history than this volume's. Decide \
                 which data to keep, and delete the volume claims and pods that have the other. If \
                 a Pending pod then keeps the rest waiting, remove the file `foreign` in their \
                 --dir and delete those pods"
                    .into()
            }
            Wait::Superseded { survivor } => {
                format!(
                    "the cluster was recovered without this pod; waiting for {} to have a leader",
                    names.pod(*survivor)
                )
            }
            Wait::Comparison { ordinal } => {
                format!(
                    "waiting for the membership of {}, which may have later data than this volume",
                    names.pod(*ordinal)
                )
            }
            Wait::Outdated { newer_pod } => format!(
                "this volume is an old copy: {} has a later membership. To rejoin, delete this pod \
                 and its volume claim. To return to the old data, delete those of the other pods. \
                 If you have restored all volumes since, remove the file `outdated` in this pod's \
                 --dir and delete the pod",
                names.pod(*newer_pod)
            ),
            Wait::Draining { size } => {
                format!("leaving the Service, because the desired size is {size}")
            }
            Wait::Relocated { host } => format!(
                "this volume's members have other names, such as {host:?}. Install under the \
                 original name and namespace, or restore a backup instead"
            ),
            Wait::Surplus { size } => {
                format!("this pod is not a member, because the desired size is {size}")
            }
        }
    }
}
