//! Loads the tree that this server serves from a snapshot.

use crate::config::Config;
use crate::engine::Tree;
use crate::error::FatalError;
use bytes::Bytes;
use consensus::StateMachine;
use runtime::clock::wall;
use std::sync::Arc;
use tracing::info;
use znodes::{Charset, Settings};
use zookeeper_storage::SnapshotReader;

/// Builds trees with this server's settings.
#[derive(Clone, Debug)]
pub(crate) struct TreeFactory {
    settings: Arc<Settings>,
    /// The contents of `/zookeeper/config`. `None` in standalone mode or with reconfig enabled.
    configuration: Option<Arc<str>>,
}

impl TreeFactory {
    pub(crate) fn new(config: &Config, settings: Settings) -> TreeFactory {
        if settings.charset == Charset::Ascii {
            info!(
                "the charset is ASCII, because of -Dfile.encoding: as on Java 17, new `auth` ACLs \
                 ignore the non-ASCII characters of a password. Once no such Java server is \
                 needed, remove that flag"
            );
        }

        // With reconfig enabled, the tree gets the membership from the log.
        let is_static = !config.is_standalone() && config.reconfig.is_none();
        let configuration = is_static.then(|| config.ensemble.to_string().into());
        TreeFactory { settings: Arc::new(settings), configuration }
    }

    pub(crate) fn empty(&self) -> Tree {
        self.with_config_node(Tree::new(Settings::clone(&self.settings)))
    }

    /// The initial snapshot of a new server.
    pub(crate) fn initial_snapshot(&self) -> Vec<Bytes> {
        Tree::new(Settings::clone(&self.settings)).detached_snapshot(1 << 20).collect()
    }

    /// Loads a tree from a snapshot file.
    pub(crate) fn read(&self, reader: SnapshotReader) -> Result<Tree, FatalError> {
        self.read_unmodified(reader, || true).map(|tree| self.with_config_node(tree))
    }

    /// Loads a tree with the file's own `/zookeeper/config`. Fails unless `may_continue` admits each
    /// chunk.
    pub(super) fn read_unmodified(
        &self,
        mut reader: SnapshotReader,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<Tree, FatalError> {
        let mut read_error = None;
        let mut chunks = std::iter::from_fn(|| {
            if !may_continue() {
                return None;
            }
            reader.next_chunk().unwrap_or_else(|error| {
                read_error = Some(error);
                None
            })
        });
        let tree = Tree::restore_with(Settings::clone(&self.settings), &mut chunks);
        // Read to the end to verify the checksums. A checksum error takes precedence over a
        // decoding error that it may have caused.
        chunks.by_ref().for_each(drop);
        match read_error {
            Some(error) => Err(FatalError::Data(error.to_string())),
            None => tree.map_err(|error| FatalError::Data(error.to_string())),
        }
    }

    /// Sets `/zookeeper/config` locally, outside any transaction.
    fn with_config_node(&self, mut tree: Tree) -> Tree {
        if let Some(configuration) = &self.configuration {
            let millis = i64::try_from(wall().0.as_millis()).unwrap_or(i64::MAX);
            tree.set_configuration(configuration.as_bytes(), 0, millis);
        }
        tree
    }
}
