//! `POST /quorate/top`, with the same authentication as `snapshot`. Web pages are rejected:
//! browsers send `Origin` with every POST.

use super::body::{ResponseBody, text_response};
use super::caller::Caller;
use crate::clients::Clients;
use crate::four_letter_words::NOT_SERVING;
use hyper::header::ORIGIN;
use hyper::{Method, Request, Response, StatusCode};
use std::rc::Rc;
use usage::Query;
use znodes::ErrorCode;

pub(super) fn response<B>(
    clients: &Rc<Clients>,
    request: &Request<B>,
    caller: &Caller,
) -> Response<ResponseBody> {
    let reject = |status, reason: &str| {
        text_response(clients, status, "text/plain; charset=utf-8", format!("{reason}\n"))
    };
    let core = clients.core();
    if request.headers().contains_key(ORIGIN) {
        return reject(
            StatusCode::FORBIDDEN,
            "web pages may not read the usage; run `quorate zk top`",
        );
    }
    if request.method() != Method::POST {
        return reject(StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use POST");
    }

    // Until then, the ACLs may be outdated.
    if !core.serving() {
        return reject(StatusCode::SERVICE_UNAVAILABLE, NOT_SERVING);
    }

    let ids = caller.identify(clients, request.headers()).unwrap_or_default();
    if ids.is_empty() {
        return reject(
            StatusCode::UNAUTHORIZED,
            "not authenticated: send a header such as `Authorization: digest USER:PASSWORD`",
        );
    }
    let ids = match caller.login(clients, ids) {
        Ok(ids) => ids,
        Err(missing) => {
            return reject(StatusCode::FORBIDDEN, &format!("not authorized: {missing}"));
        }
    };

    let query = Query::parse(request.uri().query().unwrap_or_default());
    match query.map(|query| {
        clients.usage.respond(core.config(), &core.tree(), core.clock().now(), &query, &ids)
    }) {
        Ok(Ok(json)) => text_response(clients, StatusCode::OK, "application/json", json),
        Ok(Err(ErrorCode::NoAuth)) => reject(StatusCode::FORBIDDEN, usage::NOT_AUTHORIZED),
        Ok(Err(_)) => {
            reject(StatusCode::BAD_REQUEST, "invalid prefix: expected a path, such as /app")
        }
        Err(reason) => reject(StatusCode::BAD_REQUEST, &reason.to_string()),
    }
}
