//! Decides, before routing, whether a request is admitted and to which API.
//!
//! | guard, in order | gRPC | gateway, WebSocket | other HTTP | metrics port |
//! |---|---|---|---|---|
//! | the port offers the API | yes | yes | yes | yes |
//! | `--host-whitelist`, without TLS | | yes | yes | |
//! | `--cors` | | yes | | |
//! | connection limit | except health checks | yes | | |
//! | the member serves | yes | yes | | |
//! | no certificate user while authentication is on | | yes | | |
//!
//! The exemptions are etcd's. gRPC requires HTTP/2, which browsers do not use without TLS.
//!
//! Some WebSocket libraries send the member's own address as their origin. That is accepted over
//! TLS, and for an IP address, `localhost`, an advertised host or one in `--host-whitelist`. Any
//! other name could be a web page's, through DNS rebinding.

use super::deadline::Deadline;
use super::gateway::{self, websocket};
use super::{ClientPortApis, access, http, startup};
use crate::listen::limits::Budgets;
use crate::listen::limits::retry::retry_elsewhere;
use crate::listen::services::Services;
use hyper::header::CONTENT_TYPE;
use hyper::{Method, Request, Response, Version};
use tonic::Status;
use tonic::body::Body;

/// The error for a client over the connection limit. Health checks are exempt.
const CONNECTION_LIMIT_ERROR: &str = "quorate: client connection limit reached; use another member, or raise this member's open \
     file limit";
const HEALTH_CHECK_PATH: &str = "/grpc.health.v1.Health/Check";
/// etcd also has a dedicated error message for this case.
const CERTIFICATE_USER_ERROR: &str = "the JSON gateway does not accept a client certificate's common name as a user name; use a \
     certificate without one, and authenticate";

/// The properties of a connection on which admission depends.
pub(super) struct Guards {
    pub(super) apis: ClientPortApis,
    pub(super) is_secure: bool,
    pub(super) has_certificate_user: bool,
    /// The connection exceeds the connection limit.
    pub(super) is_over_limit: bool,
}

/// The API that serves a request.
pub(super) enum Route {
    Gateway(Deadline),
    WebSocket,
    Preflight,
    Http,
    Metrics,
    Top,
    Connections,
    /// Rejected with an error that an allowed web page may read.
    GatewayError(Status),
    Rejected(Response<Body>),
}

impl Guards {
    /// Whether every gRPC call of this connection would pass [`Guards::admit_rpc`] without waiting.
    pub(super) fn admit_all_grpc(&self, services: &Services) -> bool {
        !self.is_over_limit && services.ctx.status.is_serving()
    }

    /// Admits any request except a gRPC call on a port that offers gRPC.
    pub(super) async fn admit(
        &self,
        request: &Request<()>,
        services: &Services,
        budgets: &Budgets,
    ) -> Route {
        let config = &services.ctx.config;
        let path = request.uri().path();
        match self.apis {
            ClientPortApis::GrpcOnly
                if [usage::ROUTE, usage::connections::ROUTE].contains(&path) => {}
            ClientPortApis::GrpcOnly => return Route::Rejected(http::not_found()),
            ClientPortApis::MetricsOnly => return Route::Metrics,
            ClientPortApis::All | ClientPortApis::HttpOnly => {}
        }

        if !self.is_secure
            && let Some(rejection) = access::reject_unknown_host(request, config)
        {
            return Route::Rejected(rejection);
        }

        if path == usage::ROUTE {
            return Route::Top;
        }
        if path == usage::connections::ROUTE {
            return Route::Connections;
        }
        if access::is_preflight(request) {
            return Route::Preflight;
        }
        // An OPTIONS request gets the same response on every path.
        if !config.json_gateway
            || !gateway::is_gateway_path(path)
            || request.method() == Method::OPTIONS
        {
            return Route::Http;
        }
        self.admit_gateway(request, services, budgets).await.unwrap_or_else(Route::GatewayError)
    }

    async fn admit_gateway(
        &self,
        request: &Request<()>,
        services: &Services,
        budgets: &Budgets,
    ) -> Result<Route, Status> {
        // Browsers send no preflight request for a WebSocket or a simple POST, so the server has to
        // enforce the origin.
        if let Some(rejection) =
            access::reject_unknown_origin(request, &services.ctx.config, self.is_secure)
        {
            return Ok(Route::Rejected(rejection));
        }

        let deadline = Deadline::from_gateway(request.headers())?;
        deadline.limit(self.admit_rpc(request.uri().path(), services, budgets)).await?;

        // Whether auth is enabled is known only after startup completes.
        if self.has_certificate_user && services.ctx.authenticator.is_enabled() {
            return Err(Status::invalid_argument(CERTIFICATE_USER_ERROR));
        }
        Ok(if websocket::is_upgrade_request(request) {
            Route::WebSocket
        } else {
            Route::Gateway(deadline)
        })
    }

    /// Admits a gRPC or gateway call.
    pub(super) async fn admit_rpc(
        &self,
        path: &str,
        services: &Services,
        budgets: &Budgets,
    ) -> Result<(), Status> {
        if self.is_over_limit && path != HEALTH_CHECK_PATH {
            services.ctx.metrics.recorders.clients.record_rejection();
            return Err(retry_elsewhere(CONNECTION_LIMIT_ERROR));
        }
        startup::admit(services, path, budgets).await
    }

    pub(super) fn offers_grpc(&self) -> bool {
        matches!(self.apis, ClientPortApis::All | ClientPortApis::GrpcOnly)
    }
}

pub(super) fn is_grpc(request: &Request<()>) -> bool {
    request.version() == Version::HTTP_2
        && request.headers().get(CONTENT_TYPE).is_some_and(http2::is_grpc)
}
