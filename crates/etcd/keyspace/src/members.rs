//! The cluster's members, as recorded in the log.

use crate::{KeyspaceError, MemberChange, MembersResult};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::{Configuration, NodeId, SmallMap, SmallSet};

/// A cluster member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// The member id.
    pub id: u64,
    /// The member name. Empty until the member has started.
    pub name: String,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// The advertised client URLs. Empty until the member has started.
    pub client_urls: Vec<String>,
    /// Whether the member receives the log without counting toward a quorum.
    pub is_learner: bool,
    /// Whether this learner was added as a voter, and is promoted automatically once it catches up.
    pub becomes_voter: bool,
}

/// Whether `--max-learners` applies at a cluster version. Members before etcd 3.6 always allow
/// exactly one learner.
pub fn has_configurable_learner_limit(cluster_version: Option<&str>) -> bool {
    !cluster_version
        .is_some_and(|version| version.starts_with("3.4.") || version.starts_with("3.5."))
}

/// The table of members.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Members {
    current: SmallMap<u64, Member>,
    removed: SmallSet<u64>,
}

impl Members {
    pub(crate) fn from_parts(
        current: impl IntoIterator<Item = Member>,
        removed: SmallSet<u64>,
    ) -> Members {
        Members {
            current: current.into_iter().map(|member| (member.id, member)).collect(),
            removed,
        }
    }

    pub(crate) fn current(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.current.values()
    }

    /// The voters and learners.
    pub(crate) fn configuration(&self) -> Configuration {
        let ids = |learners| {
            self.current()
                .filter(move |member| member.is_learner == learners)
                .map(|member| NodeId(member.id))
        };
        Configuration { learners: ids(true).collect(), ..Configuration::of(ids(false)) }
    }

    pub(crate) fn removed(&self) -> &SmallSet<u64> {
        &self.removed
    }

    pub(crate) fn list(&self) -> MembersResult {
        MembersResult {
            members: self.current().cloned().collect(),
            removed: self.removed.iter().copied().collect(),
        }
    }

    /// Validates and applies a change. All members, including Go members, must agree or their
    /// configurations diverge, so the checks and their order follow etcd 3.5's
    /// ValidateConfigurationChange.
    pub(crate) fn change(
        &mut self,
        change: MemberChange,
        learners_max: usize,
    ) -> Result<(), KeyspaceError> {
        self.validate(&change, learners_max)?;
        match change {
            MemberChange::Add(member) | MemberChange::AddLearner { member, .. } => {
                self.current.insert(member.id, member);
            }
            MemberChange::Promote { id } => {
                if let Some(member) = self.current.get_mut(&id) {
                    member.is_learner = false;
                    member.becomes_voter = false;
                }
            }
            // Go members log `is_learner: false` even for a learner. This is not a promotion (etcd
            // 3.5.31): their Raft layer still treats it as a learner, and disagreeing on the voters
            // can lose entries.
            MemberChange::Update { id, peer_urls, is_learner: _ } => {
                if let Some(member) = self.current.get_mut(&id) {
                    member.peer_urls = peer_urls;
                }
            }
            MemberChange::Remove { id } => {
                self.current.remove(&id);
                self.removed.insert(id);
            }
        }
        Ok(())
    }

    pub(crate) fn validate(
        &self,
        change: &MemberChange,
        learners_max: usize,
    ) -> Result<(), KeyspaceError> {
        let id = change.member();
        if self.removed.contains(&id) {
            return Err(KeyspaceError::MemberNotFound);
        }
        match (change, self.current.get(&id)) {
            (MemberChange::Add(_) | MemberChange::AddLearner { .. }, Some(_)) => {
                Err(KeyspaceError::MemberExists)
            }
            (MemberChange::Add(member) | MemberChange::AddLearner { member, .. }, None) => {
                if self.has_peer_url(&member.peer_urls, id) {
                    return Err(KeyspaceError::PeerUrlExists);
                }
                let learners = self.current().filter(|member| member.is_learner).count();
                let limit = if let MemberChange::AddLearner { learners_max, .. } = change {
                    *learners_max
                } else {
                    learners_max
                };
                if member.is_learner && learners >= limit {
                    return Err(KeyspaceError::TooManyLearners);
                }
                Ok(())
            }
            (_, None) => Err(KeyspaceError::MemberNotFound),
            (MemberChange::Promote { .. }, Some(member)) if !member.is_learner => {
                Err(KeyspaceError::MemberNotLearner)
            }
            (MemberChange::Update { peer_urls, .. }, Some(_))
                if self.has_peer_url(peer_urls, id) =>
            {
                Err(KeyspaceError::PeerUrlExists)
            }
            (_, Some(_)) => Ok(()),
        }
    }

    /// Publishes a member's name and client URLs. Ignored for a removed member, and also for an
    /// unknown one, which should not occur and would crash etcd.
    pub(crate) fn set_attributes(&mut self, id: u64, name: String, client_urls: Vec<String>) {
        if let Some(member) = self.current.get_mut(&id) {
            member.name = name;
            member.client_urls = client_urls;
        }
    }

    /// Whether a member other than `except` has one of these peer URLs.
    fn has_peer_url(&self, urls: &[String], except: u64) -> bool {
        // A Go member accepts any number of URLs.
        let urls: BTreeSet<&String> = urls.iter().collect();
        self.current().any(|member| {
            member.id != except && member.peer_urls.iter().any(|url| urls.contains(url))
        })
    }
}
