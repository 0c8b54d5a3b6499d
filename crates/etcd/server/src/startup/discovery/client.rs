//! A gRPC connection to one endpoint of the discovery service.

use crate::config::{DiscoveryCredentials, DiscoveryService};
use crate::net::address::connect;
use crate::peer::http::{HttpClient, with_causes};
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use etcd_wire::url::Url;
use hyper::Uri;
use hyper_util::rt::TokioIo;
use tls::Connector;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

pub(super) enum ServiceError {
    /// A new connection may succeed.
    Unavailable(String),
    /// The operator must correct a setting or a key.
    Rejected(String),
}

impl From<Status> for ServiceError {
    fn from(status: Status) -> ServiceError {
        let message = status.message();
        match status.code() {
            // A token that predates a change of users or roles is replaced on the next connection.
            Code::InvalidArgument | Code::PermissionDenied
                if message != "etcdserver: revision of auth store is old" =>
            {
                ServiceError::Rejected(format!(
                    "{message}; check --discovery-user and --discovery-password, and the user's \
                     access to /_etcd/registry/"
                ))
            }
            _ => ServiceError::Unavailable(message.to_owned()),
        }
    }
}

pub(super) struct Client {
    channel: Channel,
    token: Option<AsciiMetadataValue>,
}

impl Client {
    pub(super) async fn connect(
        service: &DiscoveryService,
        url: &Url,
        tls: &Connector,
    ) -> Result<Client, ServiceError> {
        // The path of a Unix socket is not a valid authority.
        let uri = if url.as_str().starts_with("http") { url.as_str().parse().ok() } else { None };
        let mut endpoint = Endpoint::from(uri.unwrap_or(Uri::from_static("http://localhost")))
            .timeout(service.request_timeout);
        if !service.dial_timeout.is_zero() {
            endpoint = endpoint.connect_timeout(service.dial_timeout);
        }
        if !service.keepalive_time.is_zero() && !service.keepalive_timeout.is_zero() {
            endpoint = endpoint
                .http2_keep_alive_interval(service.keepalive_time)
                .keep_alive_timeout(service.keepalive_timeout);
        }

        let http = HttpClient::new(tls.clone(), service.dial_timeout);
        let url = url.clone();
        let dial = tower::service_fn(move |_: Uri| {
            let http = http.clone();
            let url = url.clone();
            async move { http.wrap_socket(&url, connect(&url).await?).await.map(TokioIo::new) }
        });
        let channel = endpoint
            .connect_with_connector(dial)
            .await
            .map_err(|error| ServiceError::Unavailable(with_causes(&error)))?;

        let token = match service.credentials.clone() {
            None => None,
            Some(DiscoveryCredentials::Token(token)) => Some(token),
            Some(DiscoveryCredentials::Password { user: name, password }) => {
                match AuthClient::new(channel.clone())
                    .authenticate(AuthenticateRequest { name, password })
                    .await
                {
                    Ok(response) => Some(response.into_inner().token),
                    Err(status)
                        if status.message() == "etcdserver: authentication is not enabled" =>
                    {
                        None
                    }
                    Err(status) => return Err(status.into()),
                }
            }
        };

        let token = token.map(|token| token.trim().parse()).transpose();
        let token = token.map_err(|_| {
            ServiceError::Rejected("invalid auth token: expected printable ASCII".to_owned())
        })?;
        Ok(Client { channel, token })
    }

    /// Returns the keys and values of a range, ordered by create revision.
    pub(super) async fn range(
        &self,
        key: &str,
        end: &str,
    ) -> Result<Vec<(String, String)>, ServiceError> {
        let range = RangeRequest {
            key: key.to_owned().into(),
            range_end: end.to_owned().into(),
            ..RangeRequest::default()
        };
        let mut pairs =
            KvClient::new(self.channel.clone()).range(self.request(range)).await?.into_inner().kvs;
        pairs.sort_by_key(|pair| pair.create_revision);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(pairs.iter().map(|pair| (text(&pair.key), text(&pair.value))).collect())
    }

    pub(super) async fn put(&self, key: &str, value: &str) -> Result<(), ServiceError> {
        let put = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        KvClient::new(self.channel.clone()).put(self.request(put)).await?;
        Ok(())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }
}
