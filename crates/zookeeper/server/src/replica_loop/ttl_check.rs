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
    has_checked: bool,
    has_logged: bool,
}

impl UnsupportedTtlNodeDetector {
    /// Fails on a TTL node during the first check. Later checks only log the error, once.
    pub(crate) fn check(&mut self, tree: &Tree) -> Result<(), FatalError> {
        let is_first_check = !std::mem::replace(&mut self.has_checked, true);
        let Some(path) = (if self.has_logged { None } else { tree.unrecognized_ttl() }) else { return Ok(()) };
        let message = format!(
            "found the TTL node {path}, but extendedTypesEnabled is not true, so it would be mistaken for an ephemeral node \
             of an expired session. On every server, set extendedTypesEnabled=true in zoo.cfg or \
             -Dzookeeper.extendedTypesEnabled=true in JVMFLAGS"
        );
        if is_first_check {
            return Err(FatalError::Setting(message));
        }
        error!("{message}. This server will fail to restart without it");
        self.has_logged = true;
        Ok(())
    }
}
