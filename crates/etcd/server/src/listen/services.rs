//! Routes a request to its gRPC service.

use super::auth::AuthService;
use super::cluster::ClusterService;
use super::context::ClientServiceContext;
use super::election::ElectionService;
use super::grpc_framing::{self, ENCODING, MessageReader, is_gzip};
use super::grpc_health::HealthService;
use super::kv::KvService;
use super::lease::LeaseService;
use super::lock::LockService;
use super::maintenance::MaintenanceService;
use super::messages::MessageCounter;
use super::metered::weigh;
use super::request_buffer::RequestBudget;
use super::rpcs::{CallMetricsGuard, MethodMetrics, RpcTable};
use super::stream_budget::StreamBudget;
use super::watch::WatchService;
use etcd_wire::grpc::server::CallHandler;
use etcd_wire::pb::NOT_BUILT;
use etcd_wire::pb::etcdserverpb::{auth_server, cluster_server, kv_server, lease_server, maintenance_server, watch_server};
use etcd_wire::pb::health::health_server;
use etcd_wire::pb::v3electionpb::election_server;
use etcd_wire::pb::v3lockpb::lock_server;
use etcd_wire::request_id::RequestIdGenerator;
use http_body_util::BodyExt;
use hyper::{Request, Response};
use runtime::clock::wall;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// What a message may be longer than the largest request that is taken: then it is refused by us, with etcd's words.
const OVERHEAD: usize = 512 << 10;

/// The longest request about a lease that is read: two numbers are the most that one says.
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
    pub(super) request_budget: RequestBudget,
    /// As many calls of the JSON gateway go on at a time as of one client's connection: in etcd they share one (`--max-concurrent-streams`).
    pub(super) gateway_calls: Arc<Semaphore>,
}

impl Services {
    pub(super) fn new(port: Arc<ClientServiceContext>, request_budget: RequestBudget) -> Services {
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
            request_budget,
            port,
        }
    }

    pub(super) async fn call(&self, request: Request<Body>) -> Response<Body> {
        let Some(rpc) = self.rpcs.find(request.uri().path().as_bytes()) else { return self.call_inside(request).await };
        let (bytes, mut messages) = (self.port.metrics.grpc_received_bytes().clone(), MessageCounter::new(rpc.received.clone()));
        let request = request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                if let Some(data) = frame.data_ref() {
                    bytes.inc_by(data.len() as u64);
                    messages.pass(data);
                }
                frame
            }))
        });
        self.call_inside(request).await
    }

    /// How long a message may be that is read at all.
    pub(super) fn request_bytes_max(&self, about_lease: bool) -> usize {
        if about_lease { LEASE_BYTES_MAX } else { message_bytes_max(&self.port) }
    }

    /// A call of this member's own, made of something that is not gRPC.
    pub(super) async fn call_inside(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let rpc = self.rpcs.find(path.as_bytes());
        let call = rpc.map(|rpc| CallMetricsGuard::begin(rpc.clone(), self.port.config.extensive_metrics));
        let response = self.route(&path, rpc, request).await.unwrap_or_else(Status::into_http);
        match call {
            Some(call) => call.follow(weigh(response).await),
            None => name_method(response, &path),
        }
    }

    async fn route(
        &self,
        path: &str,
        rpc: Option<&Arc<MethodMetrics>>,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let Some((service, name)) = path.strip_prefix('/').and_then(|path| path.rsplit_once('/')) else {
            return Err(Status::unimplemented(format!("malformed method name: \"{path:.128}\"")));
        };
        let method = self.method(service, name)?;
        let permit =
            self.request_budget.call(rpc.is_some_and(|rpc| rpc.is_long_lived()), StreamBudget::of(request.extensions()))?;
        let (head, body) = request.into_parts();
        let reader = MessageReader {
            buffer: self.request_budget.buffer(body),
            budget: self.request_budget.clone(),
            limit: self.request_bytes_max(service == LEASE),
            is_gzip: is_gzip(head.headers.get(ENCODING))?,
            rpc: rpc.cloned(),
        };
        let (messages, share) =
            if rpc.is_some_and(|rpc| rpc.is_stream()) { (reader.all(), None) } else { reader.first().await? };
        let request = tonic::Request::from_parts(MetadataMap::from_headers(head.headers), head.extensions, messages);
        let response = grpc_framing::response(method.call(request).await?, (permit, share));
        // Other methods limit their responses before they read them.
        Ok(if matches!(name, "Watch" | "Observe") { response.map(|body| self.port.meter.clone().stream(body)) } else { response })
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
            unknown => return Err(Status::unimplemented(format!("unknown service {unknown:.128}"))),
        };
        method.ok_or_else(|| Status::unimplemented(format!("unknown method {name:.128} for service {service}")))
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
