//! Reduces a cluster to an abstract state, which decides whether a run has found something new.
//!
//! The abstract state omits times, ids and injected faults, and keeps only the order of epochs and
//! positions. It only steers the search: two different clusters may have the same one.

use consensus::Role;
use script::{ClusterView, MemberView};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

pub(crate) fn abstract_state(view: &ClusterView) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    // A sum does not depend on the order of the members.
    let members = view.members.iter().map(|member| hasher.hash_one(abstract_member(member, view)));
    members.fold(0, u64::wrapping_add)
}

fn abstract_member(member: &MemberView, view: &ClusterView) -> [u8; 10] {
    let standing = &member.standing;
    let last = member.standing.rank.1;
    let ahead = |is_ahead: &dyn Fn(&MemberView) -> bool| {
        view.members.iter().filter(|&other| is_ahead(other)).count().min(2) as u8
    };
    let (known_at, known) = &standing.memberships[0];
    let role = match member.role {
        Role::Follower { leader } => u8::from(leader.is_some()),
        Role::Learner { leader } => 2 + u8::from(leader.is_some()),
        Role::PreCandidate => 4,
        Role::Candidate => 5,
        Role::Leader => 6 + u8::from(member.accepts_proposals),
    };

    [
        role,
        ahead(&|other| other.epoch > member.epoch).min(1),
        ahead(&|other| other.standing.rank > standing.rank),
        ahead(&|other| other.committed > last).min(1),
        ahead(&|other| other.standing.memberships[0].0 > *known_at).min(1),
        u8::from(member.committed < last) + u8::from(member.committed.epoch < member.epoch) * 2,
        standing.memberships.len().min(3) as u8,
        u8::from(known.voters.contains(&member.id)),
        u8::from(standing.lost_rank.is_some()),
        u8::from(member.pending_reads > 0) + u8::from(member.pending_writes > 0) * 2,
    ]
}
