//! `POST /quorate/connections`: lists the open client connections, or closes one. The permissions
//! are those of [`top`].

use super::guards::Guards;
use super::http::{JSON, TEXT, text};
use super::top;
use crate::listen::caller::CallerContext;
use crate::listen::context::{ClientServiceContext, unexpected_response};
use crate::listen::reads::unchecked;
use crate::listen::services::observer::Client;
use crate::request_log::admin;
use crate::request_log::audit::{AuditEvent, Outcome};
use crate::request_log::changes::Change;
use cli::logging::ADMINISTRATIVE;
use hyper::{Response, StatusCode};
use keyspace::{KeyspaceResponse, PermissionQuery, Query};
use std::collections::HashSet;
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;
use tracing::info;
use usage::connections::{Action, CloseArgs, ConnectionId, PAGE_ROWS_MAX, Page, Request};

/// Maximum size of a page of connections.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The name of the action in the logs, where other actions have their RPC's.
const METHOD: &str = "CloseConnection";

pub(super) async fn response(
    request: hyper::Request<()>,
    ctx: &Arc<ClientServiceContext>,
    guards: &Guards,
    client: &Client,
) -> Response<Body> {
    let query = request.uri().query().unwrap_or_default().parse();
    let caller = match top::admit(request, ctx, guards, client, "connections") {
        Ok(caller) => caller,
        Err((status, reason)) => return top::reject(status, &reason),
    };

    let permission = caller.require(PermissionQuery::Root).await;
    let result = match (permission, query) {
        (permission, Ok(Request::Act(Action::Close(CloseArgs { id })))) => {
            close(&caller, client, id, permission)
        }
        (Err(error), _) => Err(error),
        (Ok(()), Ok(Request::List { from })) => list(ctx, from).await,
        (Ok(()), Ok(Request::Act(Action::EndSession { .. }))) => {
            Ok(top::reject(StatusCode::BAD_REQUEST, "etcd has no sessions; revoke a lease instead"))
        }
        (Ok(()), Err(reason)) => Ok(top::reject(StatusCode::BAD_REQUEST, &reason.to_string())),
    };
    result.unwrap_or_else(|error| top::reject_caller(&error))
}

async fn list(ctx: &ClientServiceContext, from: u64) -> Result<Response<Body>, Status> {
    // The additional connection begins the next page.
    let connections = ctx.connections.list(from, PAGE_ROWS_MAX + 1);
    let mut leases = HashSet::new();
    if connections.iter().any(|connection| connection.has_leases()) {
        match unchecked::read_on_replica(ctx, Query::Leases, true).await? {
            KeyspaceResponse::Leases { ids, .. } => leases.extend(ids),
            other => return Err(unexpected_response(&other)),
        }
    }

    let described = connections.iter().map(|open| open.describe(|id| leases.contains(&id)));
    Ok(text(StatusCode::OK, JSON, Page::json(described, PAGE_BYTES_MAX)))
}

/// Closes a connection if the caller has the `permission`. Audits the attempt in either case.
fn close(
    caller: &CallerContext,
    client: &Client,
    id: ConnectionId,
    permission: Result<(), Status>,
) -> Result<Response<Body>, Status> {
    let closed = permission.as_ref().ok().and_then(|()| caller.connections.close(id));
    let closed = closed.map(|open| open.describe(|_| false));
    let missing = Status::not_found("the connection does not exist");
    let error = permission.as_ref().err().or(closed.is_none().then_some(&missing));
    let user = match caller.identify_locally() {
        Ok(Some(identity)) => Some(identity.user),
        Ok(None) => client.certificate_user.as_ref().map(|user| user.0.clone()),
        Err(_) => None,
    };

    if let Some(audit) = &caller.audit {
        let change = Change::new("connection_close")
            .field("connection", id.to_string())
            .field("target_remote", closed.as_ref().map(|closed| closed.address.clone()))
            .field("target_user", closed.as_ref().and_then(|closed| closed.user.clone()));
        let event = AuditEvent {
            origin: Some(&audit.origin(METHOD, client.address, None)),
            user: user.as_ref(),
            outcome: Outcome::of(error),
            error: error.map(Status::message),
            index: None,
            revision: None,
        };
        audit.record(&event, [change]);
    }

    permission?;
    let Some(closed) = closed else { return Ok(top::reject(StatusCode::GONE, missing.message())) };
    info!(
        target: ADMINISTRATIVE,
        method = METHOD,
        request = format!("{id} from {}", closed.address),
        remote = %client.address,
        user = user.map(|user| admin::text(&user)),
        result = Outcome::Success.name(),
        "administrative request"
    );
    Ok(text(StatusCode::OK, TEXT, "closed\n".to_owned()))
}
