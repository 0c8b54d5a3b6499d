//! Serves the requests of `quorate pod`. They come from this process, so they need no
//! authentication.

use super::membership::{MembershipChangeHandle, MembershipRejection};
use crate::auth::PasswordWorkers;
use crate::config::Config;
use crate::shared::handle::Operation;
use bytes::Bytes;
use consensus::{NodeId, Role};
use etcd_member::StartupState;
use etcd_wire::url::{Address, Url, UrlError};
use keyspace::{
    AuthError, AuthRequest, Command, KeyspaceError, KeyspaceResponse, Member, Query, ROOT,
};
use reconciler::{Change, ServerState};
use runtime::management::{ManagedServer, confirm_timeout};
use std::sync::Arc;
use tokio::time::timeout;
use tracing::warn;

/// Runs until the member stops. Returns at once if the member is not managed.
pub(crate) async fn run(config: Arc<Config>, membership: MembershipChangeHandle) {
    if let Some(settings) = config.managed.clone() {
        let member = ManagedMember {
            config,
            membership,
            members: Vec::new(),
            version: 0,
            root_password: settings.root_password,
        };
        settings.management.serve(member).await;
    }
}

struct ManagedMember {
    config: Arc<Config>,
    membership: MembershipChangeHandle,
    /// The latest membership that was read. An overloaded replica rejects reads, which must not
    /// make the pod unready.
    members: Vec<Member>,
    /// The number of additions and removals that led to it.
    version: u64,
    /// `None` once authentication is enabled, or if it is not required.
    root_password: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error(transparent)]
    PeerUrl(#[from] PeerUrlError),
    #[error("{}", describe_rejection(.0))]
    Rejected(MembershipRejection),
}

/// The reason why a pod's peer URL cannot be derived.
#[derive(Debug, thiserror::Error)]
pub enum PeerUrlError {
    /// The URL that provides the port is missing, or names a Unix socket.
    #[error("the first of --listen-peer-urls must be a TCP address, such as http://0.0.0.0:2380")]
    NotTcp,
    /// The host is not valid in a URL.
    #[error(transparent)]
    Invalid(#[from] UrlError),
}

impl ManagedServer for ManagedMember {
    type Error = ChangeError;

    async fn observe(&mut self, confirm: bool) -> Option<ServerState> {
        let MembershipChangeHandle { handle, shared_status, transport, .. } =
            self.membership.clone();
        // The protocol loop publishes its last index only after a request.
        let last_index = *shared_status.poll_last_indexes().get(&transport.shared.identity.me)?;
        if matches!(shared_status.startup(), StartupState::Replaying | StartupState::Repairing) {
            return None;
        }

        if shared_status.is_serving() {
            self.enable_authentication().await;
        }

        // The read confirms leadership only if the term and the role are the same before and after
        // it.
        let before = shared_status.term_and_role();
        let confirmed = if confirm && before.role == Role::Leader {
            timeout(confirm_timeout(self.config.election_timeout), handle.linearizable_members())
                .await
                .ok()
                .flatten()
        } else {
            None
        };
        let is_confirmed = confirmed.is_some() && shared_status.term_and_role() == before;

        let read = if confirmed.is_some() { confirmed } else { handle.members().await };
        if let Some(read) = read {
            // A current member was added once. A removed member was added and then removed.
            self.version = (read.members.len() + 2 * read.removed.len()) as u64;
            self.members = read.members;
        }

        let me = transport.shared.identity.me;
        let status = shared_status.status();
        let connected = transport.connected();
        let describe = |member: &Member| reconciler::Member {
            id: member.id,
            host: member.peer_urls.iter().find_map(|url| host(url)).unwrap_or_default(),
            is_voter: !member.is_learner,
            is_active: member.id == me.0 || connected.contains_key(&NodeId(member.id)),
        };

        Some(ServerState {
            id: me.0,
            members: self.members.iter().map(describe).collect(),
            pending: Vec::new(),
            cluster: transport.shared.identity.cluster,
            version: self.version,
            position: (status.committed.epoch, last_index.max(status.committed.index)),
            is_serving: shared_status.is_serving()
                && status.leader.is_some()
                && self.root_password.is_none(),
            is_leader: status.role == Role::Leader,
            is_confirmed,
        })
    }

    async fn change(&mut self, change: Change, _: u64) -> Result<(), ChangeError> {
        let changed = match change {
            Change::Add { id, host } => {
                let url = peer_url(&self.config.initial_advertise_peer_urls, &host)?;
                self.membership.add_voter_with_id(id, url.to_string()).await
            }
            Change::Remove { id } => self.membership.remove(id, None).await.map(drop),
            // The successor removes this member.
            Change::Leave { successor } => self
                .membership
                .handle
                .transfer(Some(NodeId(successor)))
                .await
                .map_err(MembershipRejection::NoResponse),
        };
        changed.map_err(ChangeError::Rejected)
    }
}

impl ManagedMember {
    /// Several members may do this at once, or be interrupted, so the result of each step but the
    /// last is ignored.
    async fn enable_authentication(&mut self) {
        let Some(password) = self.root_password.clone() else { return };
        let handle = &self.membership.handle;
        let root = || Bytes::from_static(ROOT);
        let passwords = PasswordWorkers::new(self.config.bcrypt_cost);

        match handle.request(Operation::Read(Query::Credentials(root()))).await {
            Ok(Err(KeyspaceError::Auth(AuthError::NotEnabled))) => {}
            Ok(credentials) => {
                if let Ok(KeyspaceResponse::Credentials(stored)) = credentials
                    && let Ok(false) = passwords.matches(&password, stored.password).await
                {
                    warn!(
                        "root has another password than the configured one, and keeps it; change \
                         it with `user passwd root`"
                    );
                }
                self.root_password = None;
                return;
            }
            Err(_) => return,
        }

        let Ok(hash) = passwords.hash(password).await else { return };
        let submit = |request| handle.request(Operation::Write(Command::Auth(request)));
        let _ = submit(AuthRequest::UserAdd {
            name: root(),
            password: Some(hash.clone()),
            no_password: false,
        })
        .await;
        // A client may have created the user, with another password.
        if !matches!(
            submit(AuthRequest::UserChangePassword { name: root(), password: Some(hash) }).await,
            Ok(Ok(_))
        ) {
            return;
        }

        let _ = submit(AuthRequest::RoleAdd { name: root() }).await;
        let _ = submit(AuthRequest::UserGrantRole { user: root(), role: root() }).await;
        match submit(AuthRequest::Enable).await {
            Ok(Ok(_)) => warn!(
                "authentication was disabled: enabled it, and gave root the configured password"
            ),
            failure => warn!(?failure, "failed to enable authentication; retrying"),
        }
    }
}

fn describe_rejection(rejection: &MembershipRejection) -> String {
    match rejection {
        MembershipRejection::Known(error) => error.text().to_owned(),
        other => format!("{other:?}"),
    }
}

/// The URL of `host`, with the scheme and the port of the first of `urls`.
pub(crate) fn peer_url(urls: &[Url], host: &str) -> Result<Url, PeerUrlError> {
    let Some((url, Address::Tcp { port, .. })) = urls.first().map(|url| (url, url.address()))
    else {
        return Err(PeerUrlError::NotTcp);
    };
    Url::parse(&format!("{}://{host}:{port}", if url.is_secure() { "https" } else { "http" }))
        .map_err(PeerUrlError::Invalid)
}

fn host(url: &str) -> Option<String> {
    match Url::parse(url).ok()?.address() {
        Address::Tcp { host, .. } => Some(host.clone()),
        Address::Unix(_) => None,
    }
}
