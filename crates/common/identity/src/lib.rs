//! Decides whether a process is the member of this cluster that it claims to be (DESIGN 11).
//!
//! **An address is never evidence of identity.** DNS records are stale, addresses are reused, and data is copied. So each end of a
//! connection sends a [`Claim`], which the other passes to [`Identity::verify`] before it reads a vote or a membership.
//!
//! | Question | Evidence |
//! |---|---|
//! | Is this the same cluster, and the same incarnation of it? | [`History`] |
//! | Are these the members that each end intended? | Their ids |
//! | Is it the member, or a process on a copy of its data? | [`PodName`], and for etcd also [`Caller`] |
//!
//! Missing evidence rejects nobody, because the originals and earlier releases send little or none. A [`Stranger`] counts as an
//! unreachable peer, and nothing that it sent is stored.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod caller;
mod claim;
mod data_loss;
mod founding;
mod history;
mod pod_name;
mod verify;

pub use caller::{Caller, Probe};
pub use claim::Claim;
pub use data_loss::{FirstStart, is_rolled_back};
pub use founding::Founding;
pub use history::{History, Lineage};
pub use pod_name::PodName;
pub use verify::{Identity, Stranger};
