//! Routes the requests of a client's connection to their handlers.

use super::caller::ClientCertificateUser;
use super::context::ClientServiceContext;
use super::gateway::websocket::{self, WebSocketCall};
use super::grpc::Services;
use super::{ClientPortApis, access, gateway, http, startup, unary};
use crate::status::StatusBoard;
use http_body_util::BodyExt;
use http2::{CallFuture, Head, RequestBody, Responder};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, ORIGIN};
use hyper::{Method, Request, Response, StatusCode};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;
use tonic::Status;
use tonic::body::Body;

/// The error for a client over the connection limit. Health checks are still answered.
const NO_ROOM: &str = "quorate: this member has as many clients as it can serve; ask another, or let it open more files";
const PROBE: &str = "/grpc.health.v1.Health/Check";

/// The state that all requests of one connection share.
pub(super) struct PerConnectionRouter {
    /// Once the member takes part.
    services: Arc<OnceLock<Services>>,
    /// See [`PerConnectionRouter::own_port`].
    port: OnceLock<Arc<ClientServiceContext>>,
    offer: ClientPortApis,
    secure: bool,
    /// Whom the connection's certificate names.
    pub(super) user: Option<ClientCertificateUser>,
    /// There is no room for this client.
    pub(super) is_over_limit: bool,
    /// A client over the limit has asked something.
    pub(super) asked: Notify,
    /// What the connection is for after HTTP/1.1.
    upgrade: Mutex<Option<WebSocketCall>>,
}

impl PerConnectionRouter {
    pub(super) fn new(
        services: Arc<OnceLock<Services>>,
        offer: ClientPortApis,
        secure: bool,
        user: Option<ClientCertificateUser>,
        is_over_limit: bool,
    ) -> PerConnectionRouter {
        let (port, asked, upgrade) = (OnceLock::new(), Notify::new(), Mutex::new(None));
        PerConnectionRouter { services, port, offer, secure, user, is_over_limit, asked, upgrade }
    }

    pub(super) fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// The services, if this client may call them by gRPC now.
    pub(super) fn grpc(&self) -> Option<&Services> {
        let is_offered = matches!(self.offer, ClientPortApis::Everything | ClientPortApis::GrpcOnly);
        self.services.get().filter(|services| is_offered && !self.is_over_limit && services.port.board.is_serving())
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
        Box::pin(async move {
            match unary::recognize(&router, &head, &body).await {
                Some(call) => call.answer(head, &mut body, responder).await,
                None => router.call_as_http(head, body, responder).await,
            }
        })
    }

    fn call_as_http(self: &Arc<Self>, head: Head, body: RequestBody, responder: Responder) -> CallFuture {
        let body = Body::new(body.map_err(|gone| Status::cancelled(gone.to_string())));
        let request = head.into_request().map(|request| request.map(|()| body));
        let wants_body = request.as_ref().is_some_and(|request| request.method() != Method::HEAD);
        let answer = request.map(|request| self.clone().answer(request));
        Box::pin(async move {
            let answer = match answer {
                Some(answer) => answer.await,
                None => unreadable(),
            };
            responder.respond(if wants_body { answer } else { answer.map(|_| Body::empty()) }).await;
        })
    }

    /// A request over either HTTP.
    pub(super) fn answer(self: Arc<Self>, mut request: Request<Body>) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>> {
        self.asked.notify_one();
        let grpc = request.headers().get(CONTENT_TYPE).is_some_and(is_grpc);
        if let Some(user) = self.user.clone().filter(|_| grpc) {
            request.extensions_mut().insert(user);
        }
        Box::pin(async move {
            let Some(services) = self.services.get() else { return http::answer_early(&request.map(drop)).await };
            match self.offer {
                _ if self.is_over_limit && grpc && request.uri().path() != PROBE => Status::unavailable(NO_ROOM).into_http(),
                _ if self.is_over_limit && gateway::is_gateways(request.uri().path()) => {
                    gateway::reject(&Status::unavailable(NO_ROOM))
                }
                ClientPortApis::Everything | ClientPortApis::GrpcOnly if grpc => {
                    match startup::admit(&services.port, request.uri().path()).await {
                        Ok(()) => services.call(request).await,
                        Err(status) => status.into_http(),
                    }
                }
                ClientPortApis::Everything | ClientPortApis::HttpOnly => self.plain_http(request, services).await,
                ClientPortApis::MetricsOnly => http::answer(&request.map(drop), &services.port, false).await,
                ClientPortApis::GrpcOnly => http::not_found(),
            }
        })
    }

    /// Anything but gRPC.
    async fn plain_http(&self, request: Request<Body>, services: &Services) -> Response<Body> {
        let config = &services.port.config;
        if !self.secure
            && let Some(refused) = access::refuse(&request, config)
        {
            return refused;
        }
        let origin = access::allowed_origin(&request, config);
        // An OPTIONS request gets the same response on every path.
        let is_gateways =
            config.json_gateway && gateway::is_gateways(request.uri().path()) && *request.method() != Method::OPTIONS;
        let mut answer = if access::is_preflight(&request) {
            Response::default()
        } else if is_gateways && let Err(status) = startup::admit(&services.port, request.uri().path()).await {
            gateway::reject(&status)
        } else if is_gateways && websocket::is_wanted(&request) {
            // Browsers ask nobody before they open one, so pages of other origins have to be refused here.
            if origin.is_none() && request.headers().contains_key(ORIGIN) {
                return websocket::foreign_page();
            }
            let (answer, call) = websocket::accept(request);
            *self.upgrade.lock().expect("nobody panics while holding it") = call;
            answer
        } else if is_gateways {
            gateway::answer(request, services, self.has_user()).await
        } else {
            http::answer(&request.map(drop), &services.port, true).await
        };
        if let Some(origin) = origin {
            access::allow(origin, &mut answer);
        }
        answer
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

/// Whether this `content-type` is one of gRPC's.
pub(super) fn is_grpc(kind: &HeaderValue) -> bool {
    kind.as_bytes().starts_with(b"application/grpc")
}

fn unreadable() -> Response<Body> {
    let mut answer = Response::default();
    *answer.status_mut() = StatusCode::BAD_REQUEST;
    answer
}
