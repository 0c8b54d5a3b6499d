//! Serves a connection's requests from a tree in this process, so that the commands also work on
//! files.

use anyhow::Result;
use cli::source::SourceArgs;
use consensus::{NodeId, Position, StateMachine};
use runtime::clock::wall;
use std::sync::{Arc, Mutex, MutexGuard};
use znodes::{AuthSchemes, ClientWriteRequest, ErrorCode, Response, Settings, Tree, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestBody};

/// The session that writes to a new tree.
const SESSION: i64 = 1;

/// Loads the tree that the options select.
pub type OpenSource = fn(&SourceArgs) -> Result<Tree>;

/// Clones share the tree. It checks no permissions.
#[derive(Clone, Debug)]
pub(crate) struct LocalTree {
    tree: Arc<Mutex<Tree>>,
    is_writable: bool,
}

impl LocalTree {
    pub(crate) fn read_only(mut tree: Tree) -> LocalTree {
        tree.settings_mut().skip_acl = true;
        LocalTree { tree: Arc::new(Mutex::new(tree)), is_writable: false }
    }

    /// An empty tree that accepts whatever a server may have stored.
    pub(crate) fn writable() -> LocalTree {
        let defaults = Settings::default();
        let mut tree = Tree::new(Settings {
            skip_acl: true,
            extended_types: true,
            txn_bytes_max: i32::MAX as usize,
            schemes: AuthSchemes { sasl: true, x509: true, ..defaults.schemes.clone() },
            ..defaults
        });
        write(&mut tree, WriteOp::CreateSession { timeout: i32::MAX }).expect("the tree is empty");
        LocalTree { tree: Arc::new(Mutex::new(tree)), is_writable: true }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Tree> {
        self.tree.lock().expect("tree lock poisoned")
    }

    pub(crate) fn serve(&self, request: &RequestBody) -> Result<ReplyBody, i32> {
        let response = match request {
            RequestBody::Read { op, .. } => self.lock().query(SESSION, &[], op),
            RequestBody::Write(op) if self.is_writable => write(&mut self.lock(), op.clone()),
            // Nothing else changes the tree, so the watch never fires.
            RequestBody::AddWatch { .. } => return Ok(ReplyBody::Done),
            _ => Err(ErrorCode::Unimplemented),
        };
        response.map(ReplyBody::Response).map_err(ErrorCode::number)
    }
}

fn write(tree: &mut Tree, op: WriteOp) -> Response {
    let position = Position::from_zxid(tree.applied().zxid() + 1);
    let request = ClientWriteRequest { session: SESSION, cxid: 0, ids: Vec::new(), op };
    let txn = tree.prepare(position, wall(), NodeId(0), request);
    tree.apply(position, txn, &mut Vec::new())
}
