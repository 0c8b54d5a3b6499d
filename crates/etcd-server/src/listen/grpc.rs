//! Routes a request to its gRPC service.

use super::auth::AuthService;
use super::cluster::ClusterService;
use super::context::ClientServiceContext;
use super::election::ElectionService;
use super::grpc_health::HealthService;
use super::kv::KvService;
use super::lease::LeaseService;
use super::lock::LockService;
use super::maintenance::MaintenanceService;
use super::messages::MessageCounter;
use super::metered::weigh;
use super::rpcs::{CallMetricsGuard, MethodMetrics, RpcTable};
use super::watch::WatchService;
use etcd::grpc::server::CallHandler;
use etcd::pb::NOT_BUILT;
use etcd::pb::etcdserverpb::{auth_server, cluster_server, kv_server, lease_server, maintenance_server, watch_server};
use etcd::pb::health::health_server;
use etcd::pb::v3electionpb::election_server;
use etcd::pb::v3lockpb::lock_server;
use etcd::request_id::RequestIdGenerator;
use hyper::{Request, Response};
use server::clock::wall;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::{Code, Status};

/// What a message may be longer than the largest request that is taken: then it is refused by us, with etcd's words.
const OVERHEAD: usize = 512 << 10;

/// The longest request about a lease that is read: two numbers are the most that one says. Keep-alives are not metered, so they are kept short.
const LEASE_BYTES_MAX: usize = 4 << 10;

/// The service whose requests are that short.
pub(super) const LEASE: &str = "etcdserverpb.Lease";

/// All gRPC services.
pub(super) struct Services {
    pub(super) port: Arc<ClientServiceContext>,
    kv: Arc<KvService>,
    cluster: Arc<ClusterService>,
    maintenance: Arc<MaintenanceService>,
    watch: Arc<WatchService>,
    lease: Arc<LeaseService>,
    auth: Arc<AuthService>,
    lock: Arc<LockService>,
    election: Arc<ElectionService>,
    health: Arc<HealthService>,
    pub(super) rpcs: RpcTable,
    /// As many calls of the JSON gateway go on at a time as of one client's connection: in etcd they share one (`--max-concurrent-streams`).
    pub(super) gateway_calls: Arc<Semaphore>,
}

impl Services {
    pub(super) fn new(port: Arc<ClientServiceContext>) -> Services {
        let ids = Arc::new(Mutex::new(RequestIdGenerator::new(port.me, wall().0)));
        let streams = usize::try_from(port.config.max_concurrent_streams).unwrap_or(usize::MAX);
        Services {
            gateway_calls: Arc::new(Semaphore::new(streams.min(Semaphore::MAX_PERMITS))),
            kv: Arc::new(KvService(port.clone())),
            cluster: Arc::new(ClusterService(port.clone())),
            maintenance: Arc::new(MaintenanceService(port.clone())),
            watch: Arc::new(WatchService(port.clone())),
            lease: Arc::new(LeaseService::new(port.clone(), ids.clone())),
            auth: Arc::new(AuthService(port.clone())),
            lock: Arc::new(LockService::new(port.clone(), ids.clone())),
            election: Arc::new(ElectionService::new(port.clone(), ids)),
            health: Arc::new(HealthService(port.clone())),
            rpcs: RpcTable::new(&port.metrics),
            port,
        }
    }

    pub(super) async fn call(&self, request: Request<Body>) -> Response<Body> {
        let Some(rpc) = self.rpcs.find(request.uri().path().as_bytes()) else {
            let path = request.uri().path().to_owned();
            return name_method(self.route(request).await, &path);
        };
        let call = self.begin(rpc);
        let (head, body) = request.into_parts();
        let (bytes, messages) = (self.port.metrics.grpc_received_bytes().clone(), MessageCounter::new(rpc.received.clone()));
        let answer = match self.port.meter.request(body, rpc.is_stream(), bytes, messages) {
            Ok(body) => weigh(mend_size_limit(self.route(Request::from_parts(head, Body::new(body))).await)).await,
            Err(refused) => refused.into_http(),
        };
        call.follow(answer)
    }

    /// How long a message may be that is read at all.
    pub(super) fn request_bytes_max(&self, about_lease: bool) -> usize {
        if about_lease { LEASE_BYTES_MAX } else { message_bytes_max(&self.port) }
    }

    /// A call of this member's own, made of something that is not gRPC.
    pub(super) async fn call_inside(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let Some(rpc) = self.rpcs.find(path.as_bytes()) else { return name_method(self.route(request).await, &path) };
        let call = self.begin(rpc);
        call.follow(weigh(mend_size_limit(self.route(request).await)).await)
    }

    fn begin(&self, rpc: &Arc<MethodMetrics>) -> CallMetricsGuard {
        CallMetricsGuard::begin(rpc.clone(), self.port.config.extensive_metrics)
    }

    async fn route(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let Some((service, name)) = path.strip_prefix('/').and_then(|path| path.rsplit_once('/')) else {
            return Status::unimplemented(format!("malformed method name: {path:?}")).into_http();
        };
        match self.method(service, name) {
            Ok(method) => method.answer(request, self.request_bytes_max(service == LEASE)).await,
            Err(unknown) => unknown.into_http(),
        }
    }

    /// A method, for one call.
    pub(super) fn method(&self, service: &str, name: &str) -> Result<CallHandler, Status> {
        let method = match service {
            "etcdserverpb.KV" => kv_server::method(&self.kv, name),
            "etcdserverpb.Cluster" => cluster_server::method(&self.cluster, name),
            "etcdserverpb.Maintenance" => maintenance_server::method(&self.maintenance, name),
            "etcdserverpb.Watch" => watch_server::method(&self.watch, name),
            LEASE => lease_server::method(&self.lease, name),
            "etcdserverpb.Auth" => auth_server::method(&self.auth, name),
            "v3lockpb.Lock" => lock_server::method(&self.lock, name),
            "v3electionpb.Election" => election_server::method(&self.election, name),
            "grpc.health.v1.Health" => health_server::method(&self.health, name),
            unknown => return Err(Status::unimplemented(format!("unknown service {unknown}"))),
        };
        method.ok_or_else(|| Status::unimplemented(format!("unknown method {name} for service {service}")))
    }
}

fn message_bytes_max(port: &ClientServiceContext) -> usize {
    port.config.max_request_bytes.saturating_add(OVERHEAD)
}

/// Says which method it is that is not served.
fn name_method(answer: Response<Body>, path: &str) -> Response<Body> {
    let Some(status) = Status::from_header_map(answer.headers()) else { return answer };
    if status.code() != Code::Unimplemented || status.message() != NOT_BUILT {
        return answer;
    }
    Status::unimplemented(format!("{}: {NOT_BUILT}", path.trim_start_matches('/'))).into_http()
}

/// A message that is too long to be read at all: Go's gRPC has another code for that than ours, and clients ask for codes.
fn mend_size_limit(answer: Response<Body>) -> Response<Body> {
    let Some(status) = Status::from_header_map(answer.headers()) else { return answer };
    mend_status(&status).map_or(answer, Status::into_http)
}

/// The same for a status; `None`: it is about something else.
pub(super) fn mend_status(status: &Status) -> Option<Status> {
    if status.code() != Code::OutOfRange || !status.message().contains("message length too large") {
        return None;
    }
    // "… found 3145739 bytes, the limit is: 2097152 bytes"
    let mut numbers = status.message().split(|letter: char| !letter.is_ascii_digit()).filter(|part| !part.is_empty());
    let (found, limit) = (numbers.next().unwrap_or("?"), numbers.next().unwrap_or("?"));
    Some(Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})")))
}
