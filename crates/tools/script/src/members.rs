//! Cluster membership, as stored in the state machine.

use crate::args::{self, BadArgument};
use crate::display;
use consensus::{Configuration, NodeId};
use core::fmt;
use std::collections::BTreeSet;
use std::error::Error;

/// Voters and learners, possibly in a joint configuration.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ClusterMembership {
    /// The current configuration, or the incoming one during joint consensus.
    pub new: Configuration,
    /// The outgoing voters during joint consensus, otherwise empty.
    pub old: BTreeSet<NodeId>,
}

impl ClusterMembership {
    pub(crate) fn initial(configuration: &Configuration) -> ClusterMembership {
        ClusterMembership { new: configuration.clone(), old: BTreeSet::new() }
    }

    /// Applies a change in script syntax: `add 4`, `learn 4`, `remove 4`, a comma-separated list of
    /// these, or `end`.
    pub(crate) fn change(&mut self, change: &str) -> Result<(), Box<dyn Error>> {
        let before = core::mem::take(&mut self.old);
        if change == "end" {
            return Ok(());
        }
        let old = if before.is_empty() { self.new.voters.clone() } else { before };
        let parts: Vec<&str> = change.split(", ").collect();
        for part in &parts {
            let invalid =
                || BadArgument::boxed(part, "add, learn or remove, followed by a member id");
            let (verb, member) = part.split_once(' ').ok_or_else(invalid)?;
            let member = args::node(member)?;
            self.new.voters.remove(&member);
            self.new.learners.remove(&member);
            match verb {
                "add" => _ = self.new.voters.insert(member),
                "learn" => _ = self.new.learners.insert(member),
                "remove" => {}
                _ => return Err(invalid()),
            }
        }
        if parts.len() > 1 {
            self.old = old;
        }
        Ok(())
    }

    /// Flattens the membership into a single configuration. Outgoing voters that are not in the new
    /// one become learners.
    pub(crate) fn configuration(&self) -> Configuration {
        let mut configuration = self.new.clone();
        configuration.learners.extend(self.old.difference(&self.new.voters));
        configuration
    }

    /// Whether the members that satisfy `predicate` form a quorum, in both configurations if joint.
    pub(crate) fn is_quorum(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        let old = || Configuration::of(self.old.iter().copied()).is_quorum(&predicate);
        self.new.is_quorum(&predicate) && (self.old.is_empty() || old())
    }
}

impl fmt::Display for ClusterMembership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list_or_none = |members: &BTreeSet<NodeId>| {
            if members.is_empty() { "none".into() } else { display::nodes(members.iter().copied()) }
        };
        write!(f, "voters {}", list_or_none(&self.new.voters))?;
        if !self.old.is_empty() {
            write!(f, "; outgoing voters {}", list_or_none(&self.old))?;
        }
        if self.new.learners.is_empty() {
            Ok(())
        } else {
            write!(f, "; learners {}", list_or_none(&self.new.learners))
        }
    }
}
