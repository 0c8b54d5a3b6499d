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
use tonic::Code;
use tonic::body::Body;
use usage::Query;

pub(super) async fn response(
    request: Request<()>,
    ctx: &Arc<ClientServiceContext>,
    guards: &Guards,
    client: &Client,
) -> Response<Body> {
    let reject = |status, reason: &str| text(status, TEXT, format!("{reason}\n"));
    let could_use_grpc = guards.offers_grpc() && request.version() == Version::HTTP_2;
    if request.headers().contains_key(ORIGIN) {
        return reject(
            StatusCode::FORBIDDEN,
            "web pages may not read the usage; run `quorate top`",
        );
    }
    if request.method() != Method::POST {
        return reject(StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use POST");
    }

    let could_use_gateway =
        ctx.config.json_gateway && guards.apis != super::ClientPortApis::GrpcOnly;
    if !could_use_grpc && !could_use_gateway {
        return reject(
            StatusCode::FORBIDDEN,
            "this port has no JSON gateway; run `quorate top` on a port that serves gRPC",
        );
    }

    // Whether auth is enabled is known only after startup completes.
    if !ctx.status.is_serving() {
        return reject(StatusCode::SERVICE_UNAVAILABLE, "the member is starting; retry later");
    }

    let query = Query::parse(request.uri().query().unwrap_or_default());
    let mut call = tonic::Request::from_http(request);
    if could_use_grpc && let Some(user) = client.certificate_user.clone() {
        call.extensions_mut().insert(user);
    }

    match (CallerContext::for_request(ctx, &call).require(PermissionQuery::Root).await, query) {
        (Err(error), _)
            if matches!(
                error.code(),
                Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted
            ) =>
        {
            reject(StatusCode::SERVICE_UNAVAILABLE, error.message())
        }
        (Err(error), _) => reject(
            StatusCode::FORBIDDEN,
            &format!("{}; authenticate as a user with the root role", error.message()),
        ),
        (Ok(()), Err(reason)) => reject(StatusCode::BAD_REQUEST, &reason.to_string()),
        (Ok(()), Ok(query)) => text(StatusCode::OK, JSON, ctx.usage.respond(query)),
    }
}
