//! etcd's gRPC services, and the dispatcher through which every transport calls them.
//!
//! A transport looks up a [`Method`], and passes protobuf messages to [`Services::unary`] or
//! [`Services::streaming`].

mod auth;
pub(super) mod call_metrics;
mod campaign;
mod cluster;
mod downgrade;
mod election;
mod health;
mod kv;
mod large_revision;
mod leaderless;
mod lease;
mod listing;
mod lock;
pub(super) mod maintenance;
pub(super) mod methods;
pub(super) mod observer;
pub(super) mod response_stream;
pub(super) mod watch;

use super::context::ClientServiceContext;
use super::limits::retry::wait_for_capacity;
use super::limits::{Budgets, CallKind, SMALL_MESSAGE_BYTES, check_message_size};
use super::reads::reply::Reply;
use crate::budget::Reservation;
use crate::request_log::audit::Origin;
use auth::AuthService;
use bytes::Bytes;
use call_metrics::CallMetricsGuard;
use cluster::ClusterService;
use election::ElectionService;
use etcd_wire::grpc::OutgoingMessage;
use etcd_wire::grpc::server::CallHandler;
use etcd_wire::pb::NOT_IMPLEMENTED;
use etcd_wire::pb::etcdserverpb::{
    auth_server, cluster_server, kv_server, lease_server, maintenance_server,
};
use etcd_wire::pb::health::health_server;
use etcd_wire::pb::v3electionpb::election_server;
use etcd_wire::pb::v3lockpb::lock_server;
use etcd_wire::request_id::RequestIdGenerator;
use etcd_wire::transcode::count_list_items;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use health::HealthService;
use kv::KvService;
use lease::LeaseService;
use lock::LockService;
use maintenance::MaintenanceService;
use methods::{Method, MethodTable, unknown_method};
use observer::{CallObserver, Client};
use response_stream::{Reservations, ResponseStream};
use runtime::clock::wall;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Status};
use watch::WatchService;

const KV: &str = "etcdserverpb.KV";
/// Maximum size of a message that is not counted, so that keep-alives work when the memory is
/// exhausted.
const UNCOUNTED_BYTES: usize = 1 << 10;
/// Approximate memory of a decoded list item, such as an operation of a transaction.
const ITEM_BYTES: usize = 256;

/// All gRPC services.
pub(crate) struct Services {
    pub(super) ctx: Arc<ClientServiceContext>,
    kv: Arc<KvService>,
    cluster: Arc<ClusterService>,
    maintenance: Arc<MaintenanceService>,
    watch: Arc<WatchService>,
    lease: Arc<LeaseService>,
    auth: Arc<AuthService>,
    lock: Arc<LockService>,
    election: Arc<ElectionService>,
    health: Arc<HealthService>,
    pub(super) methods: MethodTable,
    /// Limits concurrent JSON gateway calls to `--max-concurrent-streams`, because in etcd they
    /// share one connection.
    pub(super) gateway_calls: Arc<Semaphore>,
}

impl Services {
    pub(super) fn new(ctx: Arc<ClientServiceContext>) -> Services {
        let ids = Arc::new(Mutex::new(RequestIdGenerator::new(ctx.member_id, wall().0)));
        let streams = usize::try_from(ctx.config.max_concurrent_streams).unwrap_or(usize::MAX);
        Services {
            gateway_calls: Arc::new(Semaphore::new(streams.min(Semaphore::MAX_PERMITS))),
            kv: Arc::new(KvService(ctx.clone())),
            cluster: Arc::new(ClusterService(ctx.clone())),
            maintenance: Arc::new(MaintenanceService(ctx.clone())),
            watch: Arc::new(WatchService(ctx.clone())),
            lease: Arc::new(LeaseService::new(ctx.clone(), ids.clone())),
            auth: Arc::new(AuthService(ctx.clone())),
            lock: Arc::new(LockService::new(ctx.clone(), ids.clone())),
            election: Arc::new(ElectionService::new(ctx.clone(), ids)),
            health: Arc::new(HealthService(ctx.clone())),
            methods: MethodTable::new(&ctx.metrics, ctx.config.max_request_bytes),
            ctx,
        }
    }

    /// Runs a unary call with its connection's context. The transport holds the reservations for
    /// the call and for a large message that does not wait indefinitely. It records the metrics,
    /// because they also cover receiving the request.
    pub(super) async fn unary(
        &self,
        ctx: &Arc<ClientServiceContext>,
        method: &Method,
        request: Request<Bytes>,
        observer: &mut CallObserver<'_>,
    ) -> Result<Reply, Status> {
        let bytes_max =
            if method.call_kind().is_indefinite() { usize::MAX } else { SMALL_MESSAGE_BYTES };
        let admitted = admit_message(&ctx.budgets, method, request.get_ref(), bytes_max);
        observer.begin(request.metadata(), request.get_ref(), admitted.is_ok());
        let _reservation = admitted?;
        let origin = observer.origin();
        let reply = observer
            .track(pin!(wait_for_capacity(|| self.dispatch_unary(
                ctx,
                method,
                &request,
                origin.as_ref()
            ))))
            .await?;
        observer.record(None);
        Ok(reply)
    }

    async fn dispatch_unary(
        &self,
        ctx: &Arc<ClientServiceContext>,
        method: &Method,
        request: &Request<Bytes>,
        origin: Option<&Arc<Origin>>,
    ) -> Result<Reply, Status> {
        // The response to a write cannot be put off, so a connection with too much unread data
        // waits beforehand.
        let responses = &ctx.budgets.responses;
        if !responses.admits_with_headroom(1, responses.limit() / 2)
            && method.call_kind() != CallKind::Login
        {
            drop(responses.reserve(1).await);
        }

        let is_kv = method.name.grpc_service == KV;
        // Each branch is boxed, so that a call keeps only the memory of its own handler.
        match method.name.grpc_method {
            "Range" if is_kv => Box::pin(kv::range(ctx, request)).await,
            "Put" if is_kv => Box::pin(kv::put(ctx, request, origin)).await,
            "Txn" if is_kv => Box::pin(kv::txn(ctx, request, origin)).await,
            "DeleteRange" if is_kv => Box::pin(kv::delete_range(ctx, request, origin)).await,
            _ => {
                let call = || self.call_handler(ctx, method, request, origin);
                if listing::is_listing(method, request.get_ref()) {
                    return Box::pin(listing::reply(&ctx.budgets, call)).await;
                }
                Ok(Reply::Complete(call().await?, None))
            }
        }
    }

    /// Calls a generated service, and returns its framed response.
    async fn call_handler(
        &self,
        ctx: &Arc<ClientServiceContext>,
        method: &Method,
        request: &Request<Bytes>,
        origin: Option<&Arc<Origin>>,
    ) -> Result<Vec<u8>, Status> {
        let CallHandler::Unary(handler) = self.handler(method)? else {
            unreachable!("{} is listed as unary", method.path)
        };
        let mut request = Request::from_parts(
            request.metadata().clone(),
            request.extensions().clone(),
            request.get_ref().clone(),
        );
        request.extensions_mut().insert(ctx.clone());
        if let Some(origin) = origin {
            request.extensions_mut().insert(origin.clone());
        }
        let response =
            handler(request).await.map_err(|status| name_if_unsupported(status, method))?;
        Ok(response.get_ref().framed())
    }

    /// Starts a streaming call, and charges it to its connection's budget.
    pub(super) async fn streaming(
        &self,
        method: &Arc<Method>,
        request: Request<BoxStream<Bytes>>,
        ctx: &Arc<ClientServiceContext>,
        client: &Client,
    ) -> Result<ResponseStream, Status> {
        let is_finite = !method.name.is_stream() && !method.is_subscription();
        let mut observer = is_finite.then(|| CallObserver::owning(&self.ctx, method, client));
        let stream_observer = (!is_finite).then(|| {
            let mut observer = CallObserver::owning(&self.ctx, method, client);
            observer.set_credentials(request.metadata());
            observer.resolve_user();
            Arc::<CallObserver<'static>>::from(observer)
        });

        let mut request = match stream_observer.clone() {
            Some(observer) => request.map(|messages| {
                messages.inspect_ok(move |message| observer.observe_stream_request(message)).boxed()
            }),
            None => request,
        };
        request.extensions_mut().insert(client.address);
        let subscriber = if method.is_subscription() { stream_observer } else { None };

        let mut call =
            CallMetricsGuard::begin(method.metrics.clone(), self.ctx.config.extensive_metrics);
        let (messages, reservations) = self
            .open_stream(method, request, ctx, observer.as_deref_mut())
            .await
            .inspect_err(|status| {
                call.finish(status.code());
                if let Some(observer) = &mut observer {
                    observer.finish(Err(status));
                }
            })?;

        let budgets = method.is_subscription().then(|| ctx.budgets.clone());
        Ok(ResponseStream {
            messages: Ok(messages),
            unfinished_bytes: 0,
            call,
            budgets,
            observer,
            subscriber,
            sent_bytes: 0,
            _reservations: reservations,
        })
    }

    async fn open_stream(
        &self,
        method: &Arc<Method>,
        mut request: Request<BoxStream<Bytes>>,
        ctx: &Arc<ClientServiceContext>,
        mut observer: Option<&mut CallObserver<'static>>,
    ) -> Result<(BoxStream<OutgoingMessage>, Reservations), Status> {
        let reservation = ctx.budgets.open_call(method.call_kind())?;
        let mut message_reservation = None;
        request.extensions_mut().insert(ctx.clone());

        if method.name.is_stream() {
            // Each message is charged until its last slice is dropped.
            let budgets = ctx.budgets.clone();
            let method = method.clone();
            let admit = move |message: Bytes| {
                Ok(match admit_message(&budgets, &method, &message, usize::MAX)? {
                    Some(message_reservation) => message_reservation.attach_to(message),
                    None => message,
                })
            };
            request = request
                .map(|messages| messages.map(move |message| message.and_then(&admit)).boxed());
        } else {
            // The single request message is charged until the call ends, because handlers keep
            // copies of its fields.
            let message = request.get_mut().next().await.ok_or_else(missing_message)??;
            let admitted = admit_message(&ctx.budgets, method, &message, usize::MAX);
            if let Some(observer) = &mut observer {
                observer.begin(request.metadata(), &message, admitted.is_ok());
            }
            message_reservation = admitted?;
            // Put the message back for the handler.
            *request.get_mut() = Box::pin(stream::iter([Ok(message)]));
        }

        let handler = pin!(self.handler(method)?.call(request));
        let response = match observer {
            Some(observer) => observer.track(handler).await.inspect(|_| observer.begin_sending()),
            None => handler.await,
        };
        Ok((response?.into_inner(), (reservation, message_reservation)))
    }

    fn handler(&self, method: &Method) -> Result<CallHandler, Status> {
        let name = method.name.grpc_method;
        let handler = match method.name.grpc_service {
            KV => kv_server::method(&self.kv, name),
            "etcdserverpb.Cluster" => cluster_server::method(&self.cluster, name),
            "etcdserverpb.Maintenance" => maintenance_server::method(&self.maintenance, name),
            "etcdserverpb.Watch" => Some(self.watch.handler()),
            "etcdserverpb.Lease" => lease_server::method(&self.lease, name),
            "etcdserverpb.Auth" => auth_server::method(&self.auth, name),
            "v3lockpb.Lock" => lock_server::method(&self.lock, name),
            "v3electionpb.Election" => election_server::method(&self.election, name),
            "grpc.health.v1.Health" => health_server::method(&self.health, name),
            _ => None,
        };
        handler.ok_or_else(|| unknown_method(method.path))
    }
}

/// Checks a request message's size, and reserves the memory to decode it. The transport counts its
/// bytes beyond `bytes_max`.
fn admit_message(
    budgets: &Budgets,
    method: &Method,
    message: &[u8],
    bytes_max: usize,
) -> Result<Option<Reservation>, Status> {
    check_message_size(message.len(), method.message_bytes_max)?;
    if message.len() <= UNCOUNTED_BYTES {
        return Ok(None);
    }
    let items =
        method.descriptor.map_or(0, |descriptor| count_list_items(descriptor.input, message));
    let bytes = items.saturating_mul(ITEM_BYTES).saturating_add(message.len().min(bytes_max));
    let is_kept = method.call_kind().is_indefinite() && !method.name.is_stream();
    budgets.decoded(bytes, is_kept).map(Some)
}

/// The error for a request that ends without a message.
pub(super) fn missing_message() -> Status {
    Status::internal("Missing request message.")
}

fn name_if_unsupported(status: Status, method: &Method) -> Status {
    if status.code() == Code::Unimplemented && status.message() == NOT_IMPLEMENTED {
        return Status::unimplemented(format!("{}: {NOT_IMPLEMENTED}", &method.path[1..]));
    }
    status
}
