//! Routes the requests of a client's connection to their handlers.

use super::deadline::{self, Deadline, TIMEOUT};
use super::gateway::websocket::{self, WebSocketCall};
use super::grpc::{self, GrpcCall};
use super::guards::{Guards, Route, is_grpc};
use super::{ClientPortApis, access, body_error_status, connections, gateway, http, top};
use crate::listen::connections::Activity;
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::retry::for_clientv3;
use crate::listen::limits::{Budgets, CALL_BYTES, SMALL_MESSAGE_BYTES};
use crate::listen::services::Services;
use crate::listen::services::methods::unknown_method;
use crate::listen::services::observer::Client;
use crate::listen::services::watch::ConnectionTokenGrace;
use crate::shared::status::SharedStatus;
use http_body_util::BodyExt;
use http2::{CallFuture, EncodedResponseHeaders, Head, RequestBody, Responder};
use hyper::body::Body as _;
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Version};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;
use tonic::body::Body;

/// The state that all requests of one connection share.
pub(super) struct PerConnectionRouter {
    /// Set once the member has started.
    services: Arc<OnceLock<Services>>,
    ctx: OnceLock<Arc<ClientServiceContext>>,
    pub(super) guards: Guards,
    pub(super) budgets: Arc<Budgets>,
    activity: Activity,
    token_grace: ConnectionTokenGrace,
    pub(super) client: Client,
    /// Signals that a request has arrived, for connections over the limit.
    pub(super) request_received: Notify,
    /// The call to run after a WebSocket upgrade.
    upgrade: Mutex<Option<WebSocketCall>>,
}

impl PerConnectionRouter {
    pub(super) fn new(
        services: Arc<OnceLock<Services>>,
        guards: Guards,
        client: Client,
        budgets: Budgets,
        activity: Activity,
    ) -> PerConnectionRouter {
        let ctx = OnceLock::new();
        let request_received = Notify::new();
        let upgrade = Mutex::new(None);
        PerConnectionRouter {
            services,
            ctx,
            guards,
            budgets: Arc::new(budgets),
            activity,
            token_grace: ConnectionTokenGrace::new(),
            client,
            request_received,
            upgrade,
        }
    }

    /// The member's status, if it has not started serving yet.
    pub(super) fn starting(&self) -> Option<SharedStatus> {
        self.services
            .get()
            .map(|services| &services.ctx.status)
            .filter(|status| !status.is_serving())
            .cloned()
    }

    /// Waits until the member has withdrawn. Its clients must then move to another.
    pub(super) async fn withdrawn(&self) {
        match self.services.get() {
            Some(services) if self.guards.apis != ClientPortApis::MetricsOnly => {
                services.ctx.status.withdrawn().await
            }
            _ => std::future::pending().await,
        }
    }

    /// Waits until the member's pod sends its clients to other pods.
    pub(super) async fn dismissed(&self) {
        let services = if self.guards.apis == ClientPortApis::MetricsOnly {
            None
        } else {
            self.services.get()
        };
        match services.and_then(|services| services.ctx.config.managed.as_ref()) {
            Some(managed) => managed.management.clients_dismissed().await,
            None => std::future::pending().await,
        }
    }

    fn connection_context(&self, services: &Services) -> &Arc<ClientServiceContext> {
        self.ctx.get_or_init(|| {
            Arc::new(services.ctx.for_connection(self.budgets.clone(), self.activity.clone()))
        })
    }

    /// Routes an HTTP/2 request.
    pub(super) fn call(
        self: &Arc<Self>,
        head: Head,
        mut body: RequestBody,
        responder: Responder,
    ) -> CallFuture {
        let router = self.clone();
        let timeout = if head.is_grpc() { head.field(TIMEOUT) } else { None };
        let deadline =
            timeout.map(|timeout| (Deadline::from_grpc(timeout), responder.abort_handle()));

        let call = Box::pin(async move {
            let services = match router.services.get() {
                Some(services) if head.is_grpc() && router.guards.offers_grpc() => services,
                _ => return router.call_as_http(head, body, responder).await,
            };

            let method = services.methods.by_grpc_path(head.path());
            let is_clientv3 = grpc::is_clientv3(&head);
            if !router.guards.admit_all_grpc(services) {
                router.request_received.notify_one();
                let path = method.map_or("", |method| method.path);
                if let Err(status) =
                    Box::pin(router.guards.admit_rpc(path, services, &router.budgets)).await
                {
                    return grpc::reject(
                        responder,
                        if is_clientv3 { for_clientv3(status) } else { status },
                    );
                }
            }

            let Some(method) = method else { return reject_unknown_method(head, responder) };
            let call = GrpcCall {
                services,
                method,
                ctx: router.connection_context(services),
                client: &router.client,
                is_clientv3,
                token_grace: &router.token_grace,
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

    fn call_as_http(
        self: &Arc<Self>,
        head: Head,
        body: RequestBody,
        responder: Responder,
    ) -> CallFuture {
        let body = Body::new(body.map_err(body_error_status));
        let request = head.into_request().map(|request| request.map(|()| body));
        let is_gateway =
            request.as_ref().is_some_and(|request| gateway::is_gateway_path(request.uri().path()));
        let wants_body = request.as_ref().is_some_and(|request| request.method() != Method::HEAD);
        let response = request.map(|request| self.clone().route_http(request));
        Box::pin(async move {
            // The gateway counts its calls, streams and large results. Everything else is charged
            // to the connection.
            if !is_gateway && !responder.charge(CALL_BYTES) {
                return;
            }
            let response = match response {
                Some(response) => response.await,
                None => bad_request(),
            };
            let bytes = response.body().size_hint().lower() as usize;
            let is_counted =
                is_gateway && response.status().is_success() && bytes > SMALL_MESSAGE_BYTES;
            if bytes == 0 || is_counted || responder.charge(CALL_BYTES + bytes) {
                responder
                    .respond(if wants_body { response } else { response.map(|_| Body::empty()) })
                    .await;
            }
        })
    }

    /// Routes a non-gRPC request of either HTTP version.
    pub(super) fn route_http(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>> {
        self.request_received.notify_one();
        let (head, mut body) = request.into_parts();
        let request = Request::from_parts(head, ());

        Box::pin(async move {
            // Only metrics ports accept connections this early.
            let Some(services) = self.services.get() else {
                return http::handle_during_startup(&request).await;
            };

            let origin = access::allowed_origin(&request, &services.ctx.config);
            let mut response = match self.guards.admit(&request, services, &self.budgets).await {
                Route::Rejected(rejection) => return rejection,
                Route::Metrics => return http::response(&request, &services.ctx, false).await,
                Route::Top => {
                    return Box::pin(top::response(
                        request,
                        &services.ctx,
                        &self.guards,
                        &self.client,
                    ))
                    .await;
                }
                Route::Connections => {
                    let ctx = self.connection_context(services);
                    let response = connections::response(request, ctx, &self.guards, &self.client);
                    return Box::pin(response).await;
                }
                Route::Preflight => Response::default(),
                Route::GatewayError(status) => gateway::reject(&status),
                Route::Gateway(deadline) => {
                    let ctx = self.connection_context(services);
                    Box::pin(gateway::response(
                        request.map(|()| body),
                        services,
                        ctx,
                        &self.client,
                        deadline,
                    ))
                    .await
                }
                Route::WebSocket => {
                    let (response, call) =
                        websocket::accept(request, self.connection_context(services).clone());
                    *self.upgrade.lock().expect("lock is not poisoned") = call;
                    response
                }
                Route::Http => {
                    // Until its stream ends, a request may still turn out to be malformed (RFC 9113
                    // §8.1.1). A gRPC client at the wrong port may never end it.
                    if request.version() == Version::HTTP_2 && !is_grpc(&request) {
                        while let Some(Ok(_)) = body.frame().await {}
                    }
                    http::response(&request, self.connection_context(services), true).await
                }
            };

            if let Some(origin) = origin {
                access::add_cors_headers(origin, &mut response);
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
        None => responder
            .end_with(&EncodedResponseHeaders::head(StatusCode::BAD_REQUEST, &HeaderMap::new())),
    }
}

fn bad_request() -> Response<Body> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::BAD_REQUEST;
    response
}
