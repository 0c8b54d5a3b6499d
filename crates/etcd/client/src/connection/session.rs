//! An authenticated connection to one member.

use crate::args::options::ConnectionArgs;
use crate::error::Result;
use crate::password;
use etcd_wire::pb::etcdserverpb::{self as pb, AuthenticateRequest, StatusRequest, StatusResponse};
use std::error::Error;
use std::io;
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
pub(super) const CONNECTION_REFUSED: &str = "connection refused";

/// Returns the credentials from `--user` and `--password`, and prompts if the password is missing.
pub(super) fn credentials(args: &ConnectionArgs) -> Result<Option<AuthenticateRequest>> {
    let user = args.user.as_deref().unwrap_or_default();
    let (name, password) = match (args.password.as_deref().unwrap_or_default(), user.split_once(':')) {
        _ if user.is_empty() => return Ok(None),
        ("", None) => (user, password::read()?),
        ("", Some((name, password))) => (name, password.to_owned()),
        (password, _) => (user, password.to_owned()),
    };
    Ok(Some(AuthenticateRequest { name: name.to_owned(), password }))
}

/// Adds the auth token to each request.
#[derive(Clone)]
pub(crate) struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

pub(crate) struct Session {
    channel: Channel,
    token: Token,
}

/// Defines an accessor for each gRPC service. As in etcd's client, the response size is unlimited.
macro_rules! services {
    ($($name:ident: $module:ident::$client:ident,)*) => {$(
        pub(crate) fn $name(&self) -> pb::$module::$client<InterceptedService<Channel, Token>> {
            let service = InterceptedService::new(self.channel.clone(), self.token.clone());
            pb::$module::$client::new(service).max_decoding_message_size(usize::MAX)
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

    pub(super) fn anonymous(channel: Channel) -> Session {
        Session { channel, token: Token(None) }
    }

    /// Obtains a token. The session stays anonymous if the cluster has authentication disabled.
    pub(super) async fn authenticate(&mut self, credentials: AuthenticateRequest, timeout: Duration) -> Result<(), Status> {
        let token = match tokio::time::timeout(timeout, self.auth().authenticate(credentials)).await {
            Ok(Ok(response)) => response.into_inner().token,
            Ok(Err(status)) if status.message() == AUTH_NOT_ENABLED => return Ok(()),
            Ok(Err(status)) => return Err(status),
            Err(_) => return Err(Status::unavailable(format!("authentication timed out after {} ms", timeout.as_millis()))),
        };
        self.token = Token(Some(token.parse().map_err(|_| Status::internal("the member returned an invalid auth token"))?));
        Ok(())
    }

    pub(super) async fn status(&self, timeout: Duration) -> Result<StatusResponse, String> {
        match tokio::time::timeout(timeout, self.maintenance().status(StatusRequest {})).await {
            Ok(result) => result.map(tonic::Response::into_inner).map_err(|status| describe(&status)),
            Err(_) => Err(format!("connected, but received no response within {} ms", timeout.as_millis())),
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
