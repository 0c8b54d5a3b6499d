//! Detects TTL nodes on a server that runs without `extendedTypesEnabled`.
//!
//! Such a server treats them as ephemeral nodes: they would never expire, and no client could create a child below them. A Java server
//! without the setting deletes them at startup. So a server that finds TTL nodes before it serves does not start. A server that already
//! serves, and gets them from a leader that has the setting, keeps running: a client's TTL node must not take a member out of its ensemble.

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
    /// Looks at the tree that is about to be served, or is being served.
    pub(crate) fn look(&mut self, tree: &Tree) -> Result<(), FatalError> {
        let begins = !std::mem::replace(&mut self.served, true);
        let Some(path) = (if self.told { None } else { tree.unrecognized_ttl() }) else { return Ok(()) };
        let sentence = format!(
            "the node {path} has a time to live, and extendedTypesEnabled is not true: without it such nodes are taken for those of dead \
             sessions. Put extendedTypesEnabled=true into zoo.cfg, or -Dzookeeper.extendedTypesEnabled=true into JVMFLAGS, on every server"
        );
        if begins {
            return Err(FatalError::Setting(sentence));
        }
        error!("{sentence}. This server will not start again without it");
        self.told = true;
        Ok(())
    }
}
