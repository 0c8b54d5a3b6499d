//! The state of the [`TreeModel`] at every zxid that a leader has assigned.
//!
//! The history branches where a leader's transactions were discarded. A read-only server may serve
//! such a branch.

use super::prepared_requests::PreparedRequests;
use super::session_checks::{CheckError, ends_session};
use super::tree_model::{TreeModel, Trigger};
use checker::Invariant;
use consensus::Position;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use znodes::{Change, ClientWriteRequest, ErrorCode, Response, Txn, WriteOp};

pub(super) type SharedTreeHistory = Rc<RefCell<TreeHistory>>;

#[derive(Debug)]
pub(super) struct TreeHistory {
    /// The empty model, and then one version for each successful write.
    versions: Vec<TreeVersion>,
    /// The version that is current at each zxid.
    by_zxid: BTreeMap<i64, usize>,
    /// Each modeled request and its expected response, by zxid.
    pub(super) writes: BTreeMap<i64, (ClientWriteRequest, Response)>,
    /// The path of each prepared setData that is not yet known to be committed or discarded.
    pub(super) pending_set_data: BTreeMap<Position, String>,
    /// The sessions for which a leader has prepared createSession.
    pub(super) global_sessions: BTreeSet<i64>,
    prepared: PreparedRequests,
    /// Number of deleted containers and TTL nodes.
    pub(super) expired_nodes: u64,
    pub(super) violation: Option<CheckError>,
}

#[derive(Debug, Default)]
pub(super) struct TreeVersion {
    pub(super) zxid: i64,
    pub(super) triggers: Vec<Trigger>,
    model: TreeModel,
    previous: usize,
}

impl Default for TreeHistory {
    fn default() -> TreeHistory {
        TreeHistory {
            versions: vec![TreeVersion::default()],
            by_zxid: BTreeMap::from([(0, 0)]),
            writes: BTreeMap::new(),
            pending_set_data: BTreeMap::new(),
            global_sessions: BTreeSet::new(),
            prepared: PreparedRequests::default(),
            expired_nodes: 0,
            violation: None,
        }
    }
}

impl TreeHistory {
    /// Records and checks a transaction of a leader whose tree is at `applied`. `request` is `None`
    /// if it is not modeled.
    pub(super) fn on_prepared(
        &mut self,
        applied: Position,
        request: Option<ClientWriteRequest>,
        txn: &Txn,
    ) {
        let zxid = txn.header.position.zxid() as i64;
        let previous = self.version_at(if txn.header.position.index > 1 {
            zxid - 1
        } else {
            applied.zxid() as i64
        });
        self.by_zxid.insert(zxid, previous);
        if let Some(earlier) = self.prepared.insert(applied, &txn.header) {
            let detail =
                format!("the request of {:?} is already in the history at {earlier}", txn.header);
            self.violation.get_or_insert((Invariant::AppliedOnce, detail));
        }
        match &txn.change {
            Change::SetData { path, .. } => {
                self.pending_set_data.insert(txn.header.position, path.clone())
            }
            _ => self.pending_set_data.remove(&txn.header.position),
        };
        if matches!(txn.change, Change::CreateSession { .. }) {
            self.global_sessions.insert(txn.header.session);
        }
        let error = if let Change::Error { code } = txn.change { Some(code) } else { None };
        let Some(request) = request else { return };
        if error.is_some_and(ends_session) {
            return;
        }
        let mut model = self.versions[previous].model.clone();
        let mut triggers = Vec::new();
        let response = model.write(&txn.header, &request.ids, request.op.clone(), &mut triggers);
        let expected = response.as_ref().err().map(|error| error.number());
        let is_expiry = matches!(request.op, WriteOp::DeleteContainer { .. });
        if error != expected {
            let invariant = if is_expiry {
                Invariant::NodesExpireWhenDue
            } else {
                Invariant::StateMachineSafety
            };
            let detail =
                format!("{request:?} at 0x{zxid:x} became {:?}, expected {response:?}", txn.change);
            self.violation.get_or_insert((
                permission_invariant([error, expected]).unwrap_or(invariant),
                detail,
            ));
        }
        if response.is_ok() {
            self.expired_nodes += u64::from(is_expiry);
            self.by_zxid.insert(zxid, self.versions.len());
            self.versions.push(TreeVersion { zxid, triggers, model, previous });
        }
        self.writes.insert(zxid, (request, response));
    }

    pub(super) fn model_at(&self, zxid: i64) -> &TreeModel {
        &self.versions[self.version_at(zxid)].model
    }

    /// The versions after `from` that lead to `to`, in order.
    pub(super) fn versions_between(
        &self,
        from: i64,
        to: i64,
    ) -> impl Iterator<Item = &TreeVersion> {
        let newest = &self.versions[self.version_at(to)];
        let ancestors =
            std::iter::successors(Some(newest), |version| Some(&self.versions[version.previous]));
        ancestors.take_while(|version| version.zxid > from).collect::<Vec<_>>().into_iter().rev()
    }

    fn version_at(&self, zxid: i64) -> usize {
        self.by_zxid.range(..=zxid).next_back().map_or(0, |(_, &version)| version)
    }
}

/// The violated invariant, if one of two different results is a denial.
pub(super) fn permission_invariant(errors: [Option<i32>; 2]) -> Option<Invariant> {
    errors.contains(&Some(ErrorCode::NoAuth.number())).then_some(Invariant::PermissionsAreEnforced)
}
