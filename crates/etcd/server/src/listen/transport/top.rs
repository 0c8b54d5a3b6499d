//! `POST /quorate/top`: keys, users and client addresses, for callers who could read all keys
//! through the same connection.
//!
//! The method is POST because browsers then always send `Origin`, even after DNS rebinding, so
//! every web page can be rejected.

use super::guards::Guards;
use super::http::{JSON, TEXT, text};
use crate::listen::caller::CallerContext;
use crate::listen::context::ClientServiceContext;
use crate::listen::services::observer::Client;
use hyper::header::ORIGIN;
use hyper::{Method, Request, Response, StatusCode, Version};
use keyspace::PermissionQuery;
use std::sync::Arc;
use tonic::body::Body;
use tonic::{Code, Status};
use usage::Query;

pub(super) async fn response(
    request: Request<()>,
    ctx: &Arc<ClientServiceContext>,
    guards: &Guards,
    client: &Client,
) -> Response<Body> {
    let query = Query::parse(request.uri().query().unwrap_or_default());
    let caller = match admit(request, ctx, guards, client, "top") {
        Ok(caller) => caller,
        Err((status, reason)) => return reject(status, &reason),
    };
    match (caller.require(PermissionQuery::Root).await, query) {
        (Err(error), _) => reject_caller(&error),
        (Ok(()), Err(reason)) => reject(StatusCode::BAD_REQUEST, &reason.to_string()),
        (Ok(()), Ok(query)) => text(StatusCode::OK, JSON, ctx.usage.respond(query)),
    }
}

/// Checks everything but the caller's permissions. `command` is the one that sends such requests.
pub(super) fn admit(
    request: Request<()>,
    ctx: &Arc<ClientServiceContext>,
    guards: &Guards,
    client: &Client,
    command: &str,
) -> Result<CallerContext, (StatusCode, String)> {
    let could_use_grpc = guards.offers_grpc() && request.version() == Version::HTTP_2;
    if request.headers().contains_key(ORIGIN) {
        let reason = format!("web pages may not use this path; run `quorate {command}`");
        return Err((StatusCode::FORBIDDEN, reason));
    }
    if request.method() != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use POST".to_owned()));
    }

    let could_use_gateway =
        ctx.config.json_gateway && guards.apis != super::ClientPortApis::GrpcOnly;
    if !could_use_grpc && !could_use_gateway {
        let reason = format!(
            "this port has no JSON gateway; run `quorate {command}` on a port that serves gRPC"
        );
        return Err((StatusCode::FORBIDDEN, reason));
    }

    // Whether auth is enabled is known only after startup completes.
    if !ctx.status.is_serving() {
        let reason = "the member is starting; retry later".to_owned();
        return Err((StatusCode::SERVICE_UNAVAILABLE, reason));
    }

    let mut call = tonic::Request::from_http(request);
    if could_use_grpc && let Some(user) = client.certificate_user.clone() {
        call.extensions_mut().insert(user);
    }
    Ok(CallerContext::for_request(ctx, &call))
}

/// The response to a caller whose root role is missing, or could not be checked.
pub(super) fn reject_caller(error: &Status) -> Response<Body> {
    match error.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted => {
            reject(StatusCode::SERVICE_UNAVAILABLE, error.message())
        }
        _ => reject(
            StatusCode::FORBIDDEN,
            &format!("{}; authenticate as a user with the root role", error.message()),
        ),
    }
}

pub(super) fn reject(status: StatusCode, reason: &str) -> Response<Body> {
    text(status, TEXT, format!("{reason}\n"))
}
