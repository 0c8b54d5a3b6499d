//! Detects TTL nodes on a server that runs without `extendedTypesEnabled`.
//!
//! Such a server treats them as ephemeral nodes: they never expire and cannot have children. A Java server without the setting
//! deletes them at startup. Finding TTL nodes before serving is therefore fatal. A server that is already serving and receives
//! them from the leader keeps running, because a client must not be able to take down a member by creating a TTL node.

use crate::engine::Tree;
use crate::error::FatalError;
use tracing::error;

/// Whether this server has checked for TTL nodes yet, and whether it has logged the error.
#[derive(Debug, Default)]
pub(crate) struct UnsupportedTtlNodeDetector {
    served: bool,
    told: bool,
}

impl UnsupportedTtlNodeDetector {
    /// Fails on a TTL node during the first check. Later checks only log the error, once.
    pub(crate) fn look(&mut self, tree: &Tree) -> Result<(), FatalError> {
        let begins = !std::mem::replace(&mut self.served, true);
        let Some(path) = (if self.told { None } else { tree.unrecognized_ttl() }) else { return Ok(()) };
        let sentence = format!(
            "found the TTL node {path}, but extendedTypesEnabled is not true, so it would be mistaken for an ephemeral node \
             of an expired session. On every server, set extendedTypesEnabled=true in zoo.cfg or \
             -Dzookeeper.extendedTypesEnabled=true in JVMFLAGS"
        );
        if begins {
            return Err(FatalError::Setting(sentence));
        }
        error!("{sentence}. This server will fail to restart without it");
        self.told = true;
        Ok(())
    }
}
