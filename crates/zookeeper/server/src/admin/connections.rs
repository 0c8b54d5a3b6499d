//! The virtual node behind `quorate zk connections`. Reading it lists the connections, and writing
//! it closes one or ends a session.

use crate::admin_log::Actor;
use crate::clients::Clients;
use crate::config::Config;
use bytes::Bytes;
use usage::connections::{
    Action, CloseArgs, Connection, ConnectionId, Page, Request, SessionId, printable_name,
};
use znodes::{ErrorCode, Id};
use zookeeper_member::{Eviction, EvictionTarget, OpenConnection, VirtualRequest, VirtualWrite};

/// Maximum size of a page, which is built between other requests.
const PAGE_BYTES_MAX: usize = 128 << 10;
/// Maximum number of a connection's identities that are searched for user names.
const IDS_MAX: usize = 16;

pub(super) fn read(
    clients: &Clients,
    request: &VirtualRequest<'_>,
    query: &str,
) -> Result<Bytes, ErrorCode> {
    let config = clients.core().config();
    if !may_list(config, request) {
        return Err(ErrorCode::NoAuth);
    }
    let Ok(Request::List { from }) = query.parse() else { return Err(ErrorCode::BadArguments) };

    let connections = request.connections.from_slot(slot(from)).map(|open| Connection {
        id: listed_id(clients, open),
        address: open.address().to_string(),
        user: Some(user_names(clients, open.ids())).filter(|names| !names.is_empty()),
        certificate: clients.certificate(open.id),
        watchers: open.watches,
        leases: None,
        has_more_leases: false,
        session: open.session().map(|session| SessionId(session).to_string()),
        ephemeral_nodes: open
            .session()
            .map(|session| request.tree.ephemerals().get(&session).map_or(0, |paths| paths.len())),
    });
    Ok(Page::json(connections, PAGE_BYTES_MAX.min(config.jute_max / 2)).into())
}

pub(super) fn write(clients: &Clients, request: &VirtualRequest<'_>, query: &str) -> VirtualWrite {
    let Ok(Request::Act(action)) = query.parse() else {
        return VirtualWrite::Done(Err(ErrorCode::BadArguments));
    };
    let mut description = action.target();
    let target = match action {
        _ if !may_evict(clients.core().config(), request) => Err(ErrorCode::NoAuth),
        Action::EndSession { session } => Ok(EvictionTarget::Session(session.0)),
        Action::Close(CloseArgs { id }) => {
            let first = request.connections.from_slot(slot(id.position)).next();
            let open = first.filter(|&open| listed_id(clients, open) == id);
            description.extend(open.map(|open| format!(" from {}", open.address())));
            open.map(|open| EvictionTarget::Connection(open.id)).ok_or(ErrorCode::NoNode)
        }
    };

    let (operation, verb) = match action {
        Action::Close(_) => ("closeConnection", "close"),
        Action::EndSession { .. } => ("endSession", "end"),
    };
    let users = user_names(clients, request.ids.iter());
    let actor = Actor { address: Some(request.client), session: None, users: &users };
    let logged = format!("{verb} {description}");
    match target {
        Ok(_) => actor.log(&logged, "requested"),
        Err(error) => clients.rejected_actions.record(actor, &logged, &format!("{error:?}")),
    }
    VirtualWrite::Evict(Eviction { target, operation, description })
}

/// Whether `top` shows the caller the addresses and users of clients.
fn may_list(config: &Config, request: &VirtualRequest<'_>) -> bool {
    request.tree.may_see_usage(request.ids)
        && (!config.superuser_only.client_names || request.ids.iter().any(Id::is_superuser))
}

/// An open tree makes every client an administrator, but only if the server has no way to tell
/// administrators from other clients.
fn may_evict(config: &Config, request: &VirtualRequest<'_>) -> bool {
    let has_authentication = config.super_digest.is_some()
        || config.x509_super.is_some()
        || config.client_kerberos.is_some()
        || config.logins.users.is_some()
        || !config.logins.required.is_empty();
    may_list(config, request) && (!has_authentication || request.tree.owns_root(request.ids))
}

fn listed_id(clients: &Clients, open: OpenConnection<'_>) -> ConnectionId {
    let position = open.id.slot() as u64;
    ConnectionId { process: clients.process, position, generation: open.id.generation() }
}

fn slot(position: u64) -> usize {
    usize::try_from(position).unwrap_or(usize::MAX)
}

fn user_names<'a>(clients: &Clients, ids: impl Iterator<Item = &'a Id>) -> String {
    let names: Vec<_> = ids.take(IDS_MAX).filter_map(|id| clients.usage.user_name(id)).collect();
    printable_name(&names.join(","))
}
