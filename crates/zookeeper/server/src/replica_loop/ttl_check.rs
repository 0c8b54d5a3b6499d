//! Detects TTL nodes on a server that runs without `extendedTypesEnabled`.
//!
//! Such a server treats them as ephemeral nodes: they never expire and cannot have children. A Java
//! server without the setting deletes them at startup. A standalone server has lost the setting
//! since it created them, and does not start. A member of an ensemble may have received them from
//! the leader, and keeps running: a client must not be able to stop it with a TTL node.

use crate::engine::Tree;
use crate::error::FatalError;
use tracing::error;

/// Whether this server has logged the error.
#[derive(Debug, Default)]
pub(crate) struct UnsupportedTtlNodeDetector {
    has_logged: bool,
}

impl UnsupportedTtlNodeDetector {
    /// Fails on a TTL node in standalone mode. Otherwise logs the error, once.
    pub(crate) fn check(&mut self, tree: &Tree) -> Result<(), FatalError> {
        let Some(path) = (if self.has_logged { None } else { tree.unrecognized_ttl() }) else {
            return Ok(());
        };
        let message = format!(
            "found the TTL node {path}, but extendedTypesEnabled is not true, so it would be \
             mistaken for an ephemeral node of an expired session. On every server, set \
             extendedTypesEnabled=true in zoo.cfg or -Dzookeeper.extendedTypesEnabled=true in \
             JVMFLAGS"
        );
        if tree.settings().standalone {
            return Err(FatalError::Setting(message));
        }
        error!("{message}");
        self.has_logged = true;
        Ok(())
    }
}
