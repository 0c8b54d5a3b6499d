//! Decides whether a process is the member of this cluster that it claims to be (DESIGN: identity).
//!
//! **An address is never evidence of identity.** DNS records are stale, addresses are reused, and
//! data directories are copied. So each end of a peer connection first describes itself in a
//! [`Claim`]. The other end passes that claim to [`Identity::verify`] before it reads a vote or a
//! membership.
//!
//! | Question | Evidence |
//! |---|---|
//! | Does the peer's data come from the same bootstrap or recovery of the same cluster? | [`History`] |
//! | Has the peer continued on another side of a split ZooKeeper ensemble? | [`Branch`] |
//! | Has each end reached the member that it expects? | The member ids in the claim |
//! | Is the peer that member, or a process on a copy of its data directory? | [`PodName`], and for etcd also [`Incumbent`] |
//!
//! Missing evidence never rejects a peer, because Go etcd, Java ZooKeeper and earlier releases send
//! little or none. A rejected peer counts as unreachable, and nothing that it sent is stored.
//! [`Stranger`] is the reason for the rejection.
//!
//! # Terms
//!
//! | Term | Meaning |
//! |---|---|
//! | Directory id | A random number that identifies a data directory. A wiped member gets a new one; a copy has the same one |
//! | Founder | A member with which the cluster was bootstrapped. In ZooKeeper, a member of the quorum that [`Founding`] chose |
//! | Recovery | An operator's restart of the cluster from a surviving member, after quorum loss |
//! | History | The data that descends from one bootstrap or recovery. Two histories must never be mixed |
//! | Lineage | The random id that `quorate pod` gives a history, with the ids of the histories from which it was recovered |

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod bootstrap;
mod branch;
mod caller;
mod claim;
mod data_loss;
mod founding;
mod history;
mod moves;
mod pod_name;
mod verify;

pub use bootstrap::FounderState;
pub use branch::Branch;
pub use caller::{CallerRejection, Incumbent};
pub use claim::Claim;
pub use data_loss::FirstStart;
pub use founding::Founding;
pub use history::{History, Lineage};
pub use moves::Moves;
pub use pod_name::PodName;
pub use verify::{Identity, Stranger};
