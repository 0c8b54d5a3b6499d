//! Routes the requests of a client's connection to their handlers.

use super::caller::ClientCertificateUser;
use super::context::ClientServiceContext;
use super::deadline::{self, Deadline, TIMEOUT};
use super::gateway::websocket::{self, WebSocketCall};
use super::grpc::Services;
use super::guards::{Guards, Route, is_grpc};
use super::metered::ANSWER_BYTES;
use super::request_buffer::CALL_BYTES;
use super::stream_budget::StreamBudget;
use super::{access, gateway, http, unary};
use crate::status::StatusBoard;
use http_body_util::BodyExt;
use http2::{CallFuture, Head, RequestBody, Responder};
use hyper::body::{Body as _, Incoming};
use hyper::{Method, Request, Response, StatusCode, Version};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;
use tonic::Status;
use tonic::body::Body;

/// The state that all requests of one connection share.
pub(super) struct PerConnectionRouter {
    /// Once the member takes part.
    services: Arc<OnceLock<Services>>,
    /// See [`PerConnectionRouter::own_port`].
    port: OnceLock<Arc<ClientServiceContext>>,
    pub(super) guards: Guards,
    pub(super) streams: StreamBudget,
    /// Whom the connection's certificate names.
    pub(super) user: Option<ClientCertificateUser>,
    /// A client over the limit has asked something.
    pub(super) asked: Notify,
    /// What the connection is for after HTTP/1.1.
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

    /// The services, if this client may call them by gRPC now.
    pub(super) fn grpc(&self) -> Option<&Services> {
        self.services.get().filter(|services| self.guards.admit_all_grpc(services))
    }

    /// The member's status, if it has not started serving yet.
    pub(super) fn starting(&self) -> Option<StatusBoard> {
        self.services.get().map(|services| &services.port.board).filter(|board| !board.is_serving()).cloned()
    }

    /// This connection's copy of the context. Every call clones the `Arc`, and threads must not contend for its reference count.
    pub(super) fn own_port(&self, services: &Services) -> &Arc<ClientServiceContext> {
        self.port.get_or_init(|| Arc::new(ClientServiceContext::clone(&services.port)))
    }

    /// A request over HTTP/2.
    pub(super) fn call(self: &Arc<Self>, head: Head, mut body: RequestBody, responder: Responder) -> CallFuture {
        let router = self.clone();
        let timeout = head.field(TIMEOUT).filter(|_| head.is_grpc());
        let deadline = timeout.map(|timeout| (Deadline::of_grpc(timeout), responder.abort_handle()));
        let call = Box::pin(async move {
            match unary::recognize(&router, &head, &body).await {
                Some(call) => call.answer(head, &mut body, responder).await,
                None => router.call_as_http(head, body, responder).await,
            }
        });
        match deadline {
            Some((deadline, stream)) => deadline::enforce(deadline, call, stream),
            None => call,
        }
    }

    fn call_as_http(self: &Arc<Self>, head: Head, body: RequestBody, responder: Responder) -> CallFuture {
        let body = Body::new(body.map_err(|gone| Status::cancelled(gone.to_string())));
        let is_grpc = head.is_grpc() && self.guards.offers_grpc();
        let request = head.into_request().map(|request| request.map(|()| body));
        let is_gateway = request.as_ref().is_some_and(|request| gateway::is_gateways(request.uri().path()));
        let wants_body = request.as_ref().is_some_and(|request| request.method() != Method::HEAD);
        let answer = request.map(|request| self.clone().answer(request));
        Box::pin(async move {
            // gRPC and the gateway count their calls, streams and large results. Everything else is charged to the connection.
            if !is_grpc && !is_gateway && !responder.charge(CALL_BYTES) {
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

    /// A request over either HTTP.
    pub(super) fn answer(self: Arc<Self>, request: Request<Body>) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>> {
        self.asked.notify_one();
        let (head, mut body) = request.into_parts();
        let mut request = Request::from_parts(head, ());
        request.extensions_mut().insert(self.streams.clone());
        Box::pin(async move {
            // Only metrics ports accept connections this early.
            let Some(services) = self.services.get() else { return http::answer_early(&request).await };
            let origin = access::allowed_origin(&request, &services.port.config);
            let mut response = match self.guards.admit(&request, services).await {
                Route::Rejected(rejection) => return rejection,
                Route::Metrics => return http::answer(&request, &services.port, false).await,
                Route::Grpc => {
                    if let Some(user) = self.user.clone() {
                        request.extensions_mut().insert(user);
                    }
                    return Box::pin(services.call(request.map(|()| body))).await;
                }
                Route::Preflight => Response::default(),
                Route::GatewayError(status) => gateway::reject(&status),
                Route::Gateway(deadline) => Box::pin(gateway::answer(request.map(|()| body), services, deadline)).await,
                Route::WebSocket => {
                    let (response, call) = websocket::accept(request);
                    *self.upgrade.lock().expect("nobody panics while holding it") = call;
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

    /// The call for which the connection has become a WebSocket.
    pub(super) fn take_upgrade(&self) -> Option<(WebSocketCall, &Services)> {
        self.upgrade.lock().expect("nobody panics while holding it").take().zip(self.services.get())
    }
}

/// A request of HTTP/1.1 with the body that requests have here.
pub(super) fn boxed(request: Request<Incoming>) -> Request<Body> {
    request.map(|body| Body::new(body.map_err(|broken| Status::cancelled(broken.to_string()))))
}

fn unreadable() -> Response<Body> {
    let mut answer = Response::default();
    *answer.status_mut() = StatusCode::BAD_REQUEST;
    answer
}
