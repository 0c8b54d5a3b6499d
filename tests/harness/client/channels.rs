//! gRPC channels to etcd's members, for asynchronous clients.

use super::ROOT_PASSWORD;
use crate::harness::Cluster;
use etcd_wire::pb::etcdserverpb::AuthenticateRequest;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// Interval of the logins in a secure cluster. A member forgets its tokens when it restarts.
const LOGIN_INTERVAL: Duration = Duration::from_secs(1);

pub type MemberChannel = InterceptedService<Channel, Token>;

#[derive(Clone)]
pub struct Channels {
    addresses: Vec<String>,
    originals: Vec<usize>,
    token: Token,
}

/// Adds the latest token to each request.
#[derive(Clone, Default)]
pub struct Token(Arc<Mutex<Option<AsciiMetadataValue>>>);

impl Channels {
    /// In a secure cluster, a task of `runtime` keeps authenticating.
    pub fn new(cluster: &Cluster, runtime: &Handle) -> Channels {
        let channels = Channels {
            addresses: cluster.addresses.clone(),
            originals: cluster.originals.clone(),
            token: Token::default(),
        };
        if cluster.certificates.is_some() {
            runtime.spawn(channels.clone().authenticate());
        }
        channels
    }

    pub fn size(&self) -> usize {
        self.addresses.len()
    }

    /// Whether the member, modulo the size, runs Go etcd.
    pub fn is_original(&self, member: usize) -> bool {
        self.originals.contains(&(member % self.size()))
    }

    /// Returns a lazy channel to the member, modulo the size. It reconnects automatically.
    pub fn to(&self, member: usize) -> MemberChannel {
        InterceptedService::new(self.anonymous(member), self.token.clone())
    }

    fn anonymous(&self, member: usize) -> Channel {
        let endpoint =
            Endpoint::from_shared(format!("http://{}", self.addresses[member % self.size()]))
                .expect("valid URL");
        endpoint.connect_timeout(Duration::from_secs(1)).tcp_nodelay(true).connect_lazy()
    }

    async fn authenticate(self) {
        for member in 0.. {
            let login = AuthenticateRequest { name: "root".into(), password: ROOT_PASSWORD.into() };
            if let Ok(Ok(response)) = timeout(
                3 * LOGIN_INTERVAL,
                AuthClient::new(self.anonymous(member)).authenticate(login),
            )
            .await
            {
                *self.token.0.lock().unwrap() =
                    Some(response.into_inner().token.parse().expect("ASCII token"));
            }
            sleep(LOGIN_INTERVAL).await;
        }
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = self.0.lock().unwrap().clone() {
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}
