//! An authenticated connection to one member.

mod connections;

use super::endpoint::Endpoint;
use super::policy::Policy;
use super::transport::Transport;
use crate::args::options::ConnectionArgs;
use crate::error::Result;
use crate::password;
use anyhow::{anyhow, bail};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{self as pb, AuthenticateRequest, StatusRequest, StatusResponse};
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Limited};
use std::error::Error;
use std::io;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::http::{self, StatusCode};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tower::ServiceExt;

const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
pub(super) const CONNECTION_REFUSED: &str = "connection refused";

#[derive(Clone)]
pub(super) enum Credentials {
    Password(AuthenticateRequest),
    Token(String),
}

/// Returns the credentials from the command line, and prompts if the password is missing.
pub(super) fn credentials(args: &ConnectionArgs) -> Result<Option<Credentials>> {
    if let Some(token) = &args.token {
        return Ok(Some(Credentials::Token(token.clone())));
    }
    let user = args.user.as_deref().unwrap_or_default();
    let (name, password) =
        match (args.password.as_deref().unwrap_or_default(), user.split_once(':')) {
            _ if user.is_empty() => return Ok(None),
            ("", None) => (user, password::read(args.password_prompt.unwrap_or("Password: "))?),
            ("", Some((name, password))) => (name, password.to_owned()),
            (password, _) => (user, password.to_owned()),
        };
    // As in clientv3, `--user root:$UNSET` is anonymous.
    Ok((!name.is_empty() && !password.is_empty())
        .then(|| Credentials::Password(AuthenticateRequest { name: name.to_owned(), password })))
}

/// Asks the member to reject the request, or end the stream, if it has no leader (clientv3's
/// `WithRequireLeader`).
pub(super) fn require_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

#[derive(Clone)]
pub(crate) struct Session {
    transport: Transport,
    response_bytes_max: usize,
}

/// Defines an accessor for each gRPC service.
macro_rules! services {
    ($($name:ident: $module:ident::$client:ident,)*) => {$(
        pub(crate) fn $name(&self) -> pb::$module::$client<Transport> {
            pb::$module::$client::new(self.transport.clone()).max_decoding_message_size(self.response_bytes_max)
        }
    )*};
}

impl Session {
    services! {
        auth: auth_client::AuthClient,
        cluster: cluster_client::ClusterClient,
        kv: kv_client::KvClient,
        lease: lease_client::LeaseClient,
        maintenance: maintenance_client::MaintenanceClient,
        watch: watch_client::WatchClient,
    }

    pub(super) fn anonymous(channel: Channel, policy: &Policy) -> Session {
        let transport =
            Transport { channel, token: None, request_bytes_max: policy.request_bytes_max };
        Session { transport, response_bytes_max: policy.response_bytes_max.unwrap_or(usize::MAX) }
    }

    pub(crate) fn token(&self) -> Option<&http::HeaderValue> {
        self.transport.token.as_ref()
    }

    /// Obtains a token. The session stays anonymous if the cluster has authentication disabled.
    pub(super) async fn authenticate(
        &mut self,
        credentials: Credentials,
        timeout: Duration,
    ) -> Result<(), Status> {
        let token = match credentials {
            Credentials::Token(token) => token,
            Credentials::Password(request) => {
                match tokio::time::timeout(timeout, self.auth().authenticate(request)).await {
                    Ok(Ok(response)) => response.into_inner().token,
                    Ok(Err(status)) if status.message() == AUTH_NOT_ENABLED => return Ok(()),
                    Ok(Err(status)) => return Err(status),
                    Err(_) => {
                        return Err(Status::unavailable(format!(
                            "authentication timed out after {} ms",
                            timeout.as_millis()
                        )));
                    }
                }
            }
        };
        self.transport.token = Some(
            token
                .parse()
                .map_err(|_| Status::invalid_argument("the auth token has invalid characters"))?,
        );
        Ok(())
    }

    /// Connects to another member with the same token. A learner accepts tokens, but issues none.
    pub(crate) async fn redial(
        &self,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> anyhow::Result<(Session, StatusResponse)> {
        let mut session = self.clone();
        session.transport.channel = endpoint.connect(timeout).await?;
        session.status(timeout).await.map(|status| (session, status))
    }

    /// Creates a watch that ends with this connection, or when the member has no leader.
    pub(crate) async fn watch_once(
        &self,
        request: pb::WatchCreateRequest,
    ) -> Result<Streaming<pb::WatchResponse>, Status> {
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) };
        let requests = stream::iter([create]).chain(stream::pending());
        Ok(self.watch().watch(require_leader(requests)).await?.into_inner())
    }

    /// Requests the member's space or load, as JSON.
    pub(crate) async fn usage(&self, query: &usage::Query) -> anyhow::Result<Vec<u8>> {
        const BODY_BYTES_MAX: usize = 16 << 20;
        const UNSUPPORTED: &str = "it runs Go etcd, which records no usage";
        let request = http::Request::post(format!("{}?{query}", usage::ROUTE)).body(Body::empty());
        let response = self.transport.clone().oneshot(request?).await;
        let response =
            response.map_err(|error| anyhow!("{}; perhaps {UNSUPPORTED}", root_cause(&*error)))?;
        let status = response.status();
        if matches!(status, StatusCode::NOT_FOUND | StatusCode::UNSUPPORTED_MEDIA_TYPE) {
            bail!(UNSUPPORTED);
        }
        let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow!(root_cause(&*error)))?.to_bytes();
        if status.is_success() {
            Ok(body.into())
        } else {
            Err(anyhow!("{:.512}", String::from_utf8_lossy(&body).trim()))
        }
    }

    pub(super) async fn status(&self, timeout: Duration) -> anyhow::Result<StatusResponse> {
        match tokio::time::timeout(timeout, self.maintenance().status(StatusRequest {})).await {
            Ok(result) => {
                result.map(tonic::Response::into_inner).map_err(|status| anyhow!(describe(&status)))
            }
            Err(_) => Err(anyhow!(
                "connected, but received no response within {} ms",
                timeout.as_millis()
            )),
        }
    }
}

/// Returns the server's error message, or the cause of a transport error.
pub(crate) fn describe(status: &Status) -> String {
    match (status.message(), status.source()) {
        (_, Some(source)) => root_cause(source),
        ("", _) => format!("{:?}", status.code()),
        (message, _) => message.to_owned(),
    }
}

pub(super) fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    match error.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => CONNECTION_REFUSED.to_owned(),
        _ => error.to_string(),
    }
}
