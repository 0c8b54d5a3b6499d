//! `snapshot` and `restore` on the client port; see [`zookeeper_wire::snapshot_nodes`].
//!
//! More callers reach this port than the admin server, so it has [further
//! restrictions](crate::config::SuperuserOnly).

use super::backup::{self, BackupCommand, MissingPermissions};
use super::connections;
use crate::admin_log::Actor;
use crate::clients::{Clients, random_secret};
use bytes::Bytes;
use consensus::DetachedSnapshot;
use futures_util::StreamExt;
use hyper::body::Frame;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::task::spawn_local;
use usage::connections::VIRTUAL_NODE as CONNECTIONS;
use znodes::{ErrorCode, Id};
use zookeeper_member::{VirtualNodes, VirtualRequest, VirtualWrite};
use zookeeper_wire::snapshot_nodes::{ERROR, RESTORE, SAVE};

/// A piece is encoded between other requests, and must stay below `jute.maxbuffer`.
const PIECE_BYTES: usize = 256 << 10;
const BUFFERED_PIECES_MAX: usize = 8;
/// Each download keeps its version of the changed nodes in memory.
const DOWNLOADS_MAX: usize = 4;
const UPLOAD_BYTES_PER_SECOND_MIN: f64 = 10e3;
const UPLOAD_GRACE: Duration = Duration::from_secs(120);
const DOWNLOAD_IDLE_MAX: Duration = Duration::from_secs(30);

/// All virtual nodes of a server.
pub(crate) struct SnapshotNodes {
    clients: Weak<Clients>,
    /// By token, with the time of the last request.
    downloads: Rc<RefCell<BTreeMap<String, (DetachedSnapshot, Instant)>>>,
    /// The last restore.
    upload: Rc<RefCell<Option<Upload>>>,
}

struct Upload {
    token: String,
    /// `None` after the last piece.
    pieces: Option<mpsc::Sender<Result<Bytes, Aborted>>>,
    /// Each piece extends it, so that a slow caller cannot block other restores for long.
    deadline: Instant,
    result: Option<String>,
}

struct Aborted;

/// The reason why a download or an upload did not start.
#[derive(Debug, thiserror::Error)]
enum BeginError {
    #[error(
        "not authorized: this server's client port offers the {0} command only to a superuser. \
         Connect as one, or set admin.{0}.enabled=true in zoo.cfg and restart the server"
    )]
    NeedsSuperuser(&'static str),
    #[error("not authorized: {0}")]
    NotAuthorized(MissingPermissions),
    #[error("the server has no quorum")]
    NoQuorum,
    #[error("{0}")]
    Disabled(String),
    #[error("another restore is in progress")]
    Busy,
}

impl SnapshotNodes {
    pub(crate) fn install(clients: &Rc<Clients>) {
        let nodes = SnapshotNodes {
            clients: Rc::downgrade(clients),
            downloads: Rc::default(),
            upload: Rc::default(),
        };
        clients.update_connections(|connections| connections.set_virtual_nodes(Rc::new(nodes)));
    }

    fn begin(
        &self,
        clients: Rc<Clients>,
        command: BackupCommand,
        request: &VirtualRequest<'_>,
    ) -> Result<String, BeginError> {
        let authorized = command.check_acls(clients.core().config(), request.tree, request.ids);
        let superuser_only = clients.core().config().superuser_only;
        let needs_superuser = if command == BackupCommand::Snapshot {
            superuser_only.snapshot
        } else {
            superuser_only.restore
        };

        let users = request.ids.iter().filter_map(|id| clients.usage.user_name(id));
        let users = users.collect::<Vec<_>>().join(",");
        let address = request.client;
        let actor = Actor { address: Some(address), session: None, users: &users };

        let admitted = if needs_superuser && !request.ids.iter().any(Id::is_superuser) {
            Err(BeginError::NeedsSuperuser(command.name()))
        } else if let Err(missing) = authorized {
            Err(BeginError::NotAuthorized(missing))
        } else if request.is_read_only {
            Err(BeginError::NoQuorum)
        } else {
            command
                .check_enabled(clients.core().config())
                .map_err(|(_, reason)| BeginError::Disabled(reason))
        };
        admitted.inspect_err(|error| {
            clients.rejected_actions.record(actor, command.name(), &error.to_string())
        })?;

        let token: String = random_secret().iter().map(|byte| format!("{byte:02x}")).collect();
        if command == BackupCommand::Snapshot {
            self.begin_download(&token, request);
            actor.log(command.name(), "started");
            return Ok(token);
        }

        let restoring = backup::claim_restore(clients.core()).ok_or(BeginError::Busy)?;
        actor.log(command.name(), "started");
        let (pieces, mut receiver) = mpsc::channel(BUFFERED_PIECES_MAX);
        let ids = request.ids.to_vec();
        let deadline = Instant::now() + UPLOAD_GRACE;
        self.upload.replace(Some(Upload {
            token: token.clone(),
            pieces: Some(pieces),
            deadline,
            result: None,
        }));
        let upload = self.upload.clone();
        let piece_bytes = PIECE_BYTES.min(clients.core().config().jute_max / 2);

        spawn_local(clients.core().panic_watch.clone().task(async move {
            let pieces = futures_util::stream::poll_fn(|cx| receiver.poll_recv(cx));
            let mut body =
                http_body_util::StreamBody::new(pieces.map(|piece| piece.map(Frame::data)));
            let restored = backup::run_restore(clients.core(), restoring, &ids, &mut body)
                .await
                .map_err(|(_, reason)| reason);
            let actor = Actor { address: Some(address), session: None, users: &users };
            actor.log(command.name(), restored.as_ref().map_or_else(String::as_str, |_| "ok"));
            if let Some(upload) = upload.borrow_mut().as_mut() {
                upload.result.get_or_insert(reply(
                    restored.map(|position| format!("{:#x}", position.zxid())),
                ));
            }
        }));

        Ok(format!("{token} {piece_bytes}"))
    }

    fn begin_download(&self, token: &str, request: &VirtualRequest<'_>) {
        self.downloads
            .borrow_mut()
            .insert(token.to_owned(), (request.tree.frozen_snapshot(PIECE_BYTES), Instant::now()));
        let downloads = self.downloads.clone();
        let token = token.to_owned();
        spawn_local(async move {
            let deadline =
                || downloads.borrow().get(&token).map(|(_, used)| *used + DOWNLOAD_IDLE_MAX);
            while let Some(deadline) = deadline().filter(|deadline| *deadline > Instant::now()) {
                tokio::time::sleep_until(deadline.into()).await;
            }
            downloads.borrow_mut().remove(&token);
        });
    }

    fn next_piece(&self, token: &str) -> Result<Bytes, ErrorCode> {
        let mut downloads = self.downloads.borrow_mut();
        let (snapshot, used) = downloads.get_mut(token).ok_or(ErrorCode::NoNode)?;
        *used = Instant::now();
        Ok(snapshot.next().unwrap_or_else(|| {
            downloads.remove(token);
            Bytes::new()
        }))
    }
}

impl VirtualNodes for SnapshotNodes {
    fn read(&self, request: &VirtualRequest<'_>) -> Result<Bytes, ErrorCode> {
        let clients = self.clients.upgrade().ok_or(ErrorCode::NoNode)?;
        if let Some(query) = request.path.strip_prefix(CONNECTIONS) {
            return connections::read(&clients, request, query);
        }
        match (request.path, request.path.rsplit_once('/')) {
            (SAVE, _) if self.downloads.borrow().len() >= DOWNLOADS_MAX => {
                Err(ErrorCode::ThrottledOp)
            }
            (SAVE, _) => Ok(reply(self.begin(clients, BackupCommand::Snapshot, request)).into()),
            (RESTORE, _) => Ok(reply(self.begin(clients, BackupCommand::Restore, request)).into()),
            (_, Some((SAVE, token))) => self.next_piece(token),
            (_, Some((RESTORE, token))) => match &*self.upload.borrow() {
                Some(upload) if upload.token == token => {
                    Ok(upload.result.clone().unwrap_or_default().into())
                }
                _ => Err(ErrorCode::NoNode),
            },
            _ => clients
                .usage
                .read_report(
                    clients.core().config(),
                    request.tree,
                    request.now,
                    request.path,
                    request.ids,
                )
                .map(Bytes::from),
        }
    }

    fn write(&self, request: &VirtualRequest<'_>, data: &Bytes) -> Option<VirtualWrite> {
        if let Some(query) = request.path.strip_prefix(CONNECTIONS) {
            return Some(connections::write(&*self.clients.upgrade()?, request, query));
        }
        let token = request.path.strip_prefix(RESTORE)?.strip_prefix('/')?;
        let mut upload = self.upload.borrow_mut();
        Some(VirtualWrite::Done(
            upload
                .as_mut()
                .filter(|upload| upload.token == token)
                .ok_or(ErrorCode::NoNode)
                .and_then(|upload| upload.add(data)),
        ))
    }
}

impl Upload {
    fn add(&mut self, data: &Bytes) -> Result<(), ErrorCode> {
        let permit =
            self.pieces.clone().ok_or(ErrorCode::BadArguments)?.try_reserve_owned().map_err(
                |error| match error {
                    TrySendError::Full(_) => ErrorCode::ThrottledOp,
                    TrySendError::Closed(_) => ErrorCode::BadArguments,
                },
            )?;
        self.deadline += Duration::from_secs_f64(data.len() as f64 / UPLOAD_BYTES_PER_SECOND_MIN);
        if data.is_empty() {
            self.pieces = None;
            self.result = None;
        } else if Instant::now() > self.deadline {
            self.pieces = None;
            self.result = Some(reply(Err("the upload is too slow")));
            permit.send(Err(Aborted));
            return Err(ErrorCode::BadArguments);
        }
        permit.send(Ok(data.clone()));
        Ok(())
    }
}

fn reply(result: Result<String, impl Display>) -> String {
    result.unwrap_or_else(|reason| format!("{ERROR}{reason}"))
}
