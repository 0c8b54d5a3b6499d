//! Routes the requests of a client's connection to their handlers.

use super::deadline::{self, Deadline, TIMEOUT};
use super::gateway::websocket::{self, WebSocketCall};
use super::grpc::{self, GrpcCall};
use super::guards::{Guards, Route, is_grpc};
use super::{access, gateway, http};
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::requests::CALL_BYTES;
use crate::listen::limits::responses::ANSWER_BYTES;
use crate::listen::limits::streams::StreamBudget;
use crate::listen::services::Services;
use crate::listen::services::methods::unknown_method;
use crate::net::acceptor::ClientCertificateUser;
use crate::shared::status::StatusBoard;
use http_body_util::BodyExt;
use http2::{CallFuture, EncodedResponseHeaders, Head, RequestBody, Responder};
use hyper::body::Body as _;
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Version};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;
use tonic::Status;
use tonic::body::Body;

/// The state that all requests of one connection share.
pub(super) struct PerConnectionRouter {
    /// Set once the member has started.
    services: Arc<OnceLock<Services>>,
    /// See [`PerConnectionRouter::connection_context`].
    port: OnceLock<Arc<ClientServiceContext>>,
    pub(super) guards: Guards,
    streams: StreamBudget,
    /// The user named in the client certificate.
    user: Option<ClientCertificateUser>,
    /// Signals that a request has arrived, for connections over the limit.
    pub(super) asked: Notify,
    /// The call to run after a WebSocket upgrade.
    upgrade: Mutex<Option<WebSocketCall>>,
}

impl PerConnectionRouter {
    pub(super) fn new(
        services: Arc<OnceLock<Services>>,
        guards: Guards,
        user: Option<ClientCertificateUser>,
        streams: StreamBudget,
    ) -> PerConnectionRouter {
        let (port, asked, upgrade) = (OnceLock::new(), Notify::new(), Mutex::new(None));
        PerConnectionRouter { services, port, guards, streams, user, asked, upgrade }
    }

    /// The member's status, if it has not started serving yet.
    pub(super) fn starting(&self) -> Option<StatusBoard> {
        self.services.get().map(|services| &services.port.board).filter(|board| !board.is_serving()).cloned()
    }

    /// This connection's copy of the context. Every call clones the `Arc`, and threads must not contend for its reference count.
    fn own_port(&self, services: &Services) -> &Arc<ClientServiceContext> {
        self.port.get_or_init(|| Arc::new(ClientServiceContext::clone(&services.port)))
    }

    /// Routes an HTTP/2 request.
    pub(super) fn call(self: &Arc<Self>, head: Head, mut body: RequestBody, responder: Responder) -> CallFuture {
        let router = self.clone();
        let timeout = head.field(TIMEOUT).filter(|_| head.is_grpc());
        let deadline = timeout.map(|timeout| (Deadline::of_grpc(timeout), responder.abort_handle()));
        let call = Box::pin(async move {
            let Some(services) = router.services.get().filter(|_| head.is_grpc() && router.guards.offers_grpc()) else {
                return router.call_as_http(head, body, responder).await;
            };
            let method = services.methods.by_grpc_path(head.path());
            if !router.guards.admit_all_grpc(services) {
                router.asked.notify_one();
                let path = method.map_or("", |method| method.path);
                if let Err(status) = Box::pin(router.guards.admit_rpc(path, services, &router.streams)).await {
                    return grpc::reject(responder, status);
                }
            }
            let Some(method) = method else { return reject_unknown_method(head, responder) };
            let call = GrpcCall {
                services,
                method,
                ctx: router.own_port(services),
                user: router.user.as_ref(),
                streams: &router.streams,
            };
            if method.is_unary() {
                call.serve_unary(head, &mut body, responder).await;
            } else {
                call.serve_streaming(head, body, responder).await;
            }
        });
        match deadline {
            Some((deadline, stream)) => deadline::enforce(deadline, call, stream),
            None => call,
        }
    }

    fn call_as_http(self: &Arc<Self>, head: Head, body: RequestBody, responder: Responder) -> CallFuture {
        let body = Body::new(body.map_err(|gone| Status::cancelled(gone.to_string())));
        let request = head.into_request().map(|request| request.map(|()| body));
        let is_gateway = request.as_ref().is_some_and(|request| gateway::is_gateways(request.uri().path()));
        let wants_body = request.as_ref().is_some_and(|request| request.method() != Method::HEAD);
        let answer = request.map(|request| self.clone().answer(request));
        Box::pin(async move {
            // The gateway counts its calls, streams and large results. Everything else is charged to the connection.
            if !is_gateway && !responder.charge(CALL_BYTES) {
                return;
            }
            let answer = match answer {
                Some(answer) => answer.await,
                None => unreadable(),
            };
            let bytes = answer.body().size_hint().lower() as usize;
            let is_counted = is_gateway && answer.status().is_success() && bytes >= ANSWER_BYTES;
            if bytes == 0 || is_counted || responder.charge(CALL_BYTES + bytes) {
                responder.respond(if wants_body { answer } else { answer.map(|_| Body::empty()) }).await;
            }
        })
    }

    /// Routes a non-gRPC request of either HTTP version.
    pub(super) fn answer(self: Arc<Self>, request: Request<Body>) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>> {
        self.asked.notify_one();
        let (head, mut body) = request.into_parts();
        let request = Request::from_parts(head, ());
        Box::pin(async move {
            // Only metrics ports accept connections this early.
            let Some(services) = self.services.get() else { return http::answer_early(&request).await };
            let origin = access::allowed_origin(&request, &services.port.config);
            let mut response = match self.guards.admit(&request, services, &self.streams).await {
                Route::Rejected(rejection) => return rejection,
                Route::Metrics => return http::answer(&request, &services.port, false).await,
                Route::Preflight => Response::default(),
                Route::GatewayError(status) => gateway::reject(&status),
                Route::Gateway(deadline) => {
                    Box::pin(gateway::answer(request.map(|()| body), services, &self.streams, deadline)).await
                }
                Route::WebSocket => {
                    let (response, call) = websocket::accept(request, self.streams.clone());
                    *self.upgrade.lock().expect("lock is not poisoned") = call;
                    response
                }
                Route::Http => {
                    // Until its stream ends, a request may still turn out to be malformed (RFC 9113 §8.1.1). A gRPC client at the
                    // wrong port may never end it.
                    if request.version() == Version::HTTP_2 && !is_grpc(&request) {
                        while let Some(Ok(_)) = body.frame().await {}
                    }
                    http::answer(&request, &services.port, true).await
                }
            };
            if let Some(origin) = origin {
                access::allow(origin, &mut response);
            }
            response
        })
    }

    /// Takes the WebSocket call, if the connection was upgraded.
    pub(super) fn take_upgrade(&self) -> Option<(WebSocketCall, &Services)> {
        self.upgrade.lock().expect("lock is not poisoned").take().zip(self.services.get())
    }
}

fn reject_unknown_method(head: Head, responder: Responder) {
    match head.into_request() {
        Some(request) => grpc::reject(responder, unknown_method(request.uri().path())),
        None => responder.end_with(&EncodedResponseHeaders::head(StatusCode::BAD_REQUEST, &HeaderMap::new())),
    }
}

fn unreadable() -> Response<Body> {
    let mut answer = Response::default();
    *answer.status_mut() = StatusCode::BAD_REQUEST;
    answer
}
