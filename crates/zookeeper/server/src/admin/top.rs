//! `POST /quorate/top`, with the same authentication as `snapshot`, for callers that the client port would also admit. Web pages
//! are rejected: browsers send `Origin` with every POST.

use super::backup::{Caller, identify};
use super::body::{ResponseBody, text_response};
use crate::clients::Clients;
use crate::four_letter_words::NOT_SERVING;
use crate::net::encryption::ClientTls;
use crate::replica_state::ReplicaThreadState;
use hyper::header::{AUTHORIZATION, ORIGIN};
use hyper::{Method, Request, Response, StatusCode};
use std::net::SocketAddr;
use std::rc::Rc;
use usage::Query;
use znodes::{ErrorCode, Id};

pub(super) fn response<B>(clients: &Rc<Clients>, request: &Request<B>, caller: &Caller) -> Response<ResponseBody> {
    let reject = |status, reason: &str| text_response(clients, status, "text/plain; charset=utf-8", format!("{reason}\n"));
    let core = clients.core();
    if request.headers().contains_key(ORIGIN) {
        return reject(StatusCode::FORBIDDEN, "web pages may not read the usage; run `quorate zk top`");
    }
    if request.method() != Method::POST {
        return reject(StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use POST");
    }

    // Until then, the ACLs may be outdated.
    if !core.serving() {
        return reject(StatusCode::SERVICE_UNAVAILABLE, NOT_SERVING);
    }

    let ids = request.headers().get(AUTHORIZATION).map(|credentials| identify(clients, caller, credentials)).unwrap_or_default();
    if ids.is_empty() {
        return reject(
            StatusCode::UNAUTHORIZED,
            "not authenticated: send a header such as `Authorization: digest USER:PASSWORD`",
        );
    }
    if let Some(demand) = unmet_demand(core, caller, &ids) {
        return reject(
            StatusCode::FORBIDDEN,
            &format!("the client port demands {demand}, and so does this route; run `quorate zk top`"),
        );
    }

    let query = Query::parse(request.uri().query().unwrap_or_default());
    match query.map(|query| clients.usage.respond(core.config(), &core.tree(), core.clock().now(), &query, &ids)) {
        Ok(Ok(json)) => text_response(clients, StatusCode::OK, "application/json", json),
        Ok(Err(ErrorCode::NoAuth)) => reject(StatusCode::FORBIDDEN, usage::NOT_AUTHORIZED),
        Ok(Err(_)) => reject(StatusCode::BAD_REQUEST, "invalid prefix: expected a path, such as /app"),
        Err(reason) => reject(StatusCode::BAD_REQUEST, &reason),
    }
}

/// What the caller lacks to open a session. The digest scheme accepts any name and password, so it proves nothing by itself.
fn unmet_demand(core: &ReplicaThreadState, caller: &Caller, ids: &[Id]) -> Option<String> {
    let config = core.config();
    let is_reachable = |address: SocketAddr| !address.ip().is_loopback() || caller.address.ip().is_loopback();
    let [plaintext, secure] =
        [core.client_address.get(), config.secure_client_address].map(|address| address.is_some_and(is_reachable));
    let has_certificate = caller.subject.is_some();
    let has_scheme =
        |scheme: &String| scheme == "ip" || scheme == "x509" && has_certificate || ids.iter().any(|id| id.scheme == *scheme);
    let required = &config.logins.required;
    if !plaintext && !secure {
        Some("a connection from this host".to_owned())
    } else if !plaintext && !has_certificate && config.client_tls.as_ref().is_some_and(ClientTls::requires_certificate) {
        Some("a client certificate".to_owned())
    } else {
        (!required.is_empty() && !required.iter().any(has_scheme)).then(|| format!("{} authentication", required.join(" or ")))
    }
}
