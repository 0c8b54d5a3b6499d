//! Serves the requests of `quorate pod`. They come from this process, so they need neither a
//! session nor authentication.

use crate::engine::Event;
use crate::membership::stored_memberships;
use crate::replica_state::{Mode, ReplicaThreadState};
use consensus::NodeId;
use reconciler::{Change, Member, ServerState};
use replica::RequestResult;
use runtime::management::{ManagedServer, confirm_timeout};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;
use znodes::{ClientWriteRequest, ErrorCode, Query, QueryOp, Reconfig};
use zookeeper_wire::config::{Ensemble, Server};

/// Minimum timeout for a `reconfig`. It grows with `syncLimit`.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until the server stops. Returns at once if the server is not managed.
pub(super) async fn run(core: Rc<ReplicaThreadState>) {
    if let Some(management) = core.config().management.clone() {
        management.serve(ManagedZooKeeper { core, changes: 0 }).await;
    }
}

/// The line of the server at `host`, with the ports of `own`.
pub(crate) fn server_at(own: &Server, host: &str) -> Server {
    let mut server = own.clone();
    server.addresses.iter_mut().for_each(|address| host.clone_into(&mut address.host));
    server
}

struct ManagedZooKeeper {
    core: Rc<ReplicaThreadState>,
    /// Numbers the `reconfig` requests.
    changes: i32,
}

#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error("this server no longer leads")]
    NotLeader,
    #[error("server {0} runs Java ZooKeeper, which may ignore a reconfig; replace that pod first")]
    JavaServer(u64),
    #[error("the server has not caught up yet")]
    NotSynced,
    #[error("this server has no server.N line")]
    NoServerLine,
    #[error("reconfig failed: {0:?}")]
    Failed(ErrorCode),
    #[error("the outcome of the reconfig is unknown")]
    UnknownOutcome,
}

impl ManagedServer for ManagedZooKeeper {
    type Error = ChangeError;

    async fn observe(&mut self, confirm: bool) -> Option<ServerState> {
        let core = &self.core;
        let epoch = || (core.mode() == Mode::Leader).then(|| core.status().epoch);
        let before = epoch();
        // The sync confirms leadership only if this server leads the same epoch before and after
        // it.
        let is_confirmed = confirm && before.is_some() && self.sync().await && epoch() == before;

        let me = core.config().me();
        let ensemble = core.servers();
        let protocol = core.protocol();
        let describe = |(&id, server): (&NodeId, &Server)| Member {
            id: id.0,
            host: server.addresses.first().map(|address| address.host.clone()).unwrap_or_default(),
            is_voter: !server.observer,
            is_active: id == me || self.is_synced(id),
        };

        // Only a recovery needs these, so a serving server reads no file.
        let is_stuck = protocol.is_membership_changing && core.mode() == Mode::Looking;
        let stored = is_stuck.then(|| stored_memberships(&core.config().data_dir).ok()).flatten();
        let stored = stored.map(|stored| stored.all).unwrap_or_default();

        Some(ServerState {
            pending: stored
                .iter()
                .skip(1)
                .map(|pending| pending.servers.iter().map(describe).collect())
                .collect(),
            id: me.0,
            cluster: 0,
            members: ensemble.servers.iter().map(describe).collect(),
            version: ensemble.version,
            position: (protocol.last.epoch, protocol.last.index),
            is_serving: core.mode() != Mode::Looking,
            is_leader: core.mode() == Mode::Leader,
            is_confirmed: is_confirmed && !protocol.is_membership_changing,
        })
    }

    async fn change(&mut self, change: Change, version: u64) -> Result<(), ChangeError> {
        let core = &self.core;
        let me = self.core.config().me();
        // A follower would forward the request, and a later leader could apply it to a pod that has
        // lost its volume since.
        if core.mode() != Mode::Leader {
            return Err(ChangeError::NotLeader);
        }
        if let Some(id) = core
            .shared
            .peers(me)
            .into_iter()
            .find(|&id| core.shared.peer_infos.is_quorate(id) == Some(false))
        {
            return Err(ChangeError::JavaServer(id.0));
        }

        let mut ensemble = Ensemble { version: 0, ..Ensemble::clone(&core.servers()) };
        match change {
            Change::Add { id, .. } if !self.is_synced(NodeId(id)) => {
                return Err(ChangeError::NotSynced);
            }
            Change::Add { id, host } => {
                let own = core.config().own_server().ok_or(ChangeError::NoServerLine)?;
                ensemble.servers.insert(NodeId(id), server_at(own, &host))
            }
            Change::Remove { id } => ensemble.servers.remove(&NodeId(id)),
            // The `reconfig` designates a successor.
            Change::Leave { .. } => ensemble.servers.remove(&me),
        };

        let members = ensemble
            .servers
            .iter()
            .map(|(id, server)| format!("server.{}={server}", id.0))
            .collect::<Vec<_>>();
        let reconfig = Reconfig {
            joining: None,
            leaving: None,
            members: Some(members.join(",")),
            from_version: version as i64,
        };
        self.changes += 1;
        let request = ClientWriteRequest::own_reconfig(self.changes, reconfig);

        match timeout(
            CHANGE_TIMEOUT.max(core.config().sync_timeout()),
            core.own_request(|token| Event::Requests(vec![(token, request)])),
        )
        .await
        {
            Ok(Ok(RequestResult::Applied(_, response))) => {
                response.map(drop).map_err(ChangeError::Failed)
            }
            _ => Err(ChangeError::UnknownOutcome),
        }
    }
}

impl ManagedZooKeeper {
    async fn sync(&self) -> bool {
        let query = Query { session: 0, ids: Vec::new(), op: QueryOp::Sync { path: None } };
        let synced = timeout(
            confirm_timeout(self.core.config().tick),
            self.core.own_request(|token| Event::Queries(vec![(token, query)])),
        )
        .await;
        matches!(synced, Ok(Ok(RequestResult::Read(..))))
    }

    fn is_synced(&self, id: NodeId) -> bool {
        self.core.learners().iter().any(|learner| learner.id == id && learner.synced)
    }
}
