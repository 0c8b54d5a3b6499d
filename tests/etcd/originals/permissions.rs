//! Random requests from users with random permissions. Unauthorized requests must be denied, and
//! all others must match Go etcd.

use crate::support::random::RequestRng;
use crate::support::watching::connect;
use crate::support::{Cluster, Kind, count, peer};
use etcd_wire::pb::authpb::Permission;
use etcd_wire::pb::authpb::permission::Type;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest,
    AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest, LeaseGrantRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, TxnRequest, WatchCreateRequest, WatchRequest,
};
use regex::Regex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use tonic::codegen::tokio_stream::{StreamExt, iter, pending};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

const USERS: [&str; 4] = ["alice", "bob", "carol", "dave"];
const LEASES: [i64; 3] = [1, 2, 3];

/// A half-open key range. `None` means unbounded.
type Span = (Vec<u8>, Option<Vec<u8>>);

/// Converts a request's `key` and `range_end` to a span. Returns `None` for an empty range.
fn span(key: &[u8], end: &[u8]) -> Option<Span> {
    let end = match end {
        b"" => Some([key, b"\0"].concat()),
        b"\0" => None,
        end if end <= key => return None,
        end => Some(end.to_vec()),
    };
    Some((key.to_vec(), end))
}

fn contains((from, to): &Span, key: &[u8]) -> bool {
    &from[..] <= key && to.as_ref().is_none_or(|to| key < &to[..])
}

/// The permissions granted to one user.
#[derive(Clone, Debug, Default)]
struct Permissions(Vec<(Type, Span)>);

impl Permissions {
    /// Whether the grants cover all of `wanted`. The first uncovered key can only be the start of
    /// `wanted` or the end of a grant, so only those are checked.
    fn covers(&self, kind: Type, wanted: &Span) -> bool {
        let granted = || {
            self.0
                .iter()
                .filter(|(granted_kind, _)| [kind, Type::Readwrite].contains(granted_kind))
                .map(|(_, span)| span)
        };
        let ends =
            granted().filter_map(|(_, to)| to.as_deref()).filter(|end| contains(wanted, end));
        ends.chain([&wanted.0[..]]).all(|key| granted().any(|span| contains(span, key)))
    }
}

/// Returns the permissions that `txn` requires, or `None` if it has an inverted range, to which
/// special rules apply.
fn required_permissions(
    txn: &TxnRequest,
    attached: &BTreeMap<i64, Vec<Vec<u8>>>,
    strict: bool,
) -> Option<Vec<(Type, Span)>> {
    let mut required_permissions = Vec::new();
    for compare in &txn.compare {
        required_permissions.push((Type::Read, span(&compare.key, &compare.range_end)?));
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op.request.as_ref()? {
            Op::RequestRange(range) => {
                required_permissions.push((Type::Read, span(&range.key, &range.range_end)?))
            }
            Op::RequestPut(put) => {
                required_permissions.push((Type::Write, span(&put.key, b"")?));
                if strict && put.prev_kv {
                    required_permissions.push((Type::Read, span(&put.key, b"")?));
                }
                // Attaching a key to a lease requires write permission on the lease's other keys.
                let others = attached.get(&put.lease).into_iter().flatten().filter(|_| strict);
                required_permissions
                    .extend(others.filter_map(|key| Some((Type::Write, span(key, b"")?))));
            }
            Op::RequestDeleteRange(delete) => {
                let keys = span(&delete.key, &delete.range_end)?;
                required_permissions.extend(delete.prev_kv.then(|| (Type::Read, keys.clone())));
                required_permissions.push((Type::Write, keys));
            }
            Op::RequestTxn(inner) => {
                let inner = self::required_permissions(inner, attached, strict)?;
                required_permissions.extend(inner.into_iter().filter(|_| strict));
            }
        }
    }
    Some(required_permissions)
}

struct Side {
    channel: Channel,
    tokens: BTreeMap<&'static str, String>,
}

impl Side {
    fn request_as<T>(&self, user: &str, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = self.tokens.get(user) {
            request.metadata_mut().insert("token", token.parse().expect("ASCII token"));
        }
        request
    }

    fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    fn leases(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    async fn enable_auth(&mut self) {
        for name in ["root"].into_iter().chain(USERS) {
            let user = AuthUserAddRequest {
                name: name.into(),
                password: name.into(),
                ..AuthUserAddRequest::default()
            };
            self.auth().user_add(user).await.expect("add user");
            self.auth().role_add(AuthRoleAddRequest { name: name.into() }).await.expect("add role");
            let grant = AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
            self.auth().user_grant_role(grant).await.expect("grant role");
        }
        self.auth().auth_enable(AuthEnableRequest {}).await.expect("enable auth");
        self.authenticate_all().await;
    }

    async fn authenticate_all(&mut self) {
        for name in ["root"].into_iter().chain(USERS) {
            let request = AuthenticateRequest { name: name.into(), password: name.into() };
            let response = self.auth().authenticate(request).await.expect("authenticate");
            self.tokens.insert(name, response.into_inner().token);
        }
    }

    /// Replaces all of a user's permissions.
    async fn set_permissions(&mut self, user: &str, permissions: &[Permission]) {
        let role = user.to_owned();
        let delete_role = self.request_as("root", AuthRoleDeleteRequest { role: role.clone() });
        self.auth().role_delete(delete_role).await.expect("delete role");
        let add_role = self.request_as("root", AuthRoleAddRequest { name: role.clone() });
        self.auth().role_add(add_role).await.expect("add role");
        for permission in permissions {
            let grant = AuthRoleGrantPermissionRequest {
                name: role.clone(),
                perm: Some(permission.clone()),
            };
            self.auth()
                .role_grant_permission(self.request_as("root", grant))
                .await
                .expect("grant permission");
        }
        let grant = self.request_as("root", AuthUserGrantRoleRequest { user: role.clone(), role });
        self.auth().user_grant_role(grant).await.expect("grant role");
        self.authenticate_all().await;
    }

    async fn attached(&self) -> BTreeMap<i64, Vec<Vec<u8>>> {
        let mut attached = BTreeMap::new();
        for id in LEASES {
            let request = self.request_as("root", LeaseTimeToLiveRequest { id, keys: true });
            let response = self
                .leases()
                .lease_time_to_live(request)
                .await
                .expect("list lease keys")
                .into_inner();
            attached.insert(id, response.keys.iter().map(|key| key.to_vec()).collect());
        }
        attached
    }

    async fn watch(&self, user: &str, key: &[u8], end: &[u8]) -> String {
        let create = WatchCreateRequest {
            key: key.to_vec().into(),
            range_end: end.to_vec().into(),
            ..WatchCreateRequest::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let stream = self.request_as(user, iter([create]).chain(pending()));
        let mut responses = WatchClient::new(self.channel.clone())
            .watch(stream)
            .await
            .expect("open watch stream")
            .into_inner();
        let response =
            responses.message().await.expect("receive watch response").expect("stream is open");
        format!("canceled: {}, {}", response.canceled, response.cancel_reason)
    }

    /// Executes `action` as `user` and formats the result.
    async fn execute(&self, user: &str, action: &Action) -> String {
        match action {
            Action::Txn(txn) => describe(
                KvClient::new(self.channel.clone()).txn(self.request_as(user, txn.clone())).await,
            ),
            Action::Watch(key, end) => self.watch(user, key, end).await,
            Action::RevokeLease(id) => describe(
                self.leases()
                    .lease_revoke(self.request_as(user, LeaseRevokeRequest { id: *id }))
                    .await,
            ),
            Action::LeaseKeys(id) => {
                let request = self.request_as(user, LeaseTimeToLiveRequest { id: *id, keys: true });
                describe(self.leases().lease_time_to_live(request).await.map(|response| {
                    let mut keys = response.into_inner().keys;
                    keys.sort();
                    Response::new(keys)
                }))
            }
        }
    }
}

#[derive(Debug)]
enum Action {
    Txn(TxnRequest),
    Watch(Vec<u8>, Vec<u8>),
    RevokeLease(i64),
    LeaseKeys(i64),
}

/// Formats a result without the cluster-specific header fields.
fn describe<T: Debug>(response: Result<Response<T>, Status>) -> String {
    let cluster_fields = Regex::new(r"(cluster_id|member_id|raft_term): \d+").expect("valid regex");
    match response {
        Ok(response) => {
            cluster_fields.replace_all(&format!("{:?}", response.into_inner()), "").into_owned()
        }
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

#[test]
fn permissions_are_enforced_and_match_go_etcd() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let seed = u64::from(count("QUORATE_PERMISSIONS_SEED", 0x5eed));
    let mut rng = RequestRng(seed);
    let clusters = [Kind::Go, Kind::Quorate]
        .map(|kind| Cluster::start_with(&[kind], &["--bcrypt-cost=4"], &[]));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let mut allowed = 0;
    let mut denied_count = 0;
    let mut strict_only = 0;
    runtime.block_on(async {
        let mut sides = Vec::new();
        for cluster in &clusters {
            let mut side =
                Side { channel: connect(&cluster.members[0]).await, tokens: BTreeMap::new() };
            side.enable_auth().await;
            sides.push(side);
        }
        let mut permissions: BTreeMap<&str, Permissions> = BTreeMap::new();
        let mut regrant_leases = true;
        for step in 0..count("QUORATE_PERMISSIONS_STEPS", 400) {
            let user = if step < 4 { USERS[step as usize] } else { USERS[rng.below(4) as usize] };
            if step < 4 || rng.below(50) == 0 {
                // Keep start keys unique: which duplicate a later grant replaces depends on the Go
                // etcd version.
                let mut grants: BTreeMap<Vec<u8>, Permission> = BTreeMap::new();
                for _ in 0..=rng.below(4) {
                    let key = rng.key();
                    let range_end = rng.range_end();
                    let kind = [Type::Read, Type::Write, Type::Readwrite][rng.below(3) as usize];
                    if span(&key, &range_end).is_some() {
                        grants.insert(
                            key.to_vec(),
                            Permission { perm_type: kind.into(), key, range_end },
                        );
                    }
                }
                let grants: Vec<Permission> = grants.into_values().collect();
                for side in &mut sides {
                    side.set_permissions(user, &grants).await;
                }
                let spans = grants.iter().map(|permission| {
                    (
                        permission.perm_type(),
                        span(&permission.key, &permission.range_end).expect("range is not empty"),
                    )
                });
                permissions.insert(user, Permissions(spans.collect()));
            }
            for &id in LEASES.iter().filter(|_| regrant_leases) {
                for side in &sides {
                    // Re-grant the lease. This fails harmlessly if it still exists.
                    let _ = side
                        .leases()
                        .lease_grant(side.request_as("root", LeaseGrantRequest { id, ttl: 6000 }))
                        .await;
                }
            }
            let attached = sides[0].attached().await;
            let lease_spans = |id: i64| attached[&id].iter().filter_map(|key| span(key, b""));
            let id = LEASES[rng.below(3) as usize];
            let action = match rng.below(12) {
                0 => Action::RevokeLease(id),
                1 => Action::LeaseKeys(id),
                2 | 3 => Action::Watch(rng.key().to_vec(), rng.range_end().to_vec()),
                _ => Action::Txn(rng.txn(1, 0)),
            };
            regrant_leases = matches!(action, Action::RevokeLease(_));
            // Required permissions under the current rules, and under those of Go etcd 3.5.16.
            let [strict_required, go_required] = [true, false].map(|strict| match &action {
                Action::Txn(txn) => required_permissions(txn, &attached, strict),
                // Go etcd checks only the start key of an unbounded watch.
                Action::Watch(key, end) if !strict && end == b"\0" => {
                    span(key, b"").map(|span| vec![(Type::Read, span)])
                }
                Action::Watch(key, end) => span(key, end).map(|span| vec![(Type::Read, span)]),
                Action::RevokeLease(_) => {
                    Some(lease_spans(id).map(|span| (Type::Write, span)).collect())
                }
                Action::LeaseKeys(_) => Some(
                    lease_spans(id).filter(|_| strict).map(|span| (Type::Read, span)).collect(),
                ),
            });
            let (Some(strict_required), Some(go_required)) = (strict_required, go_required) else {
                continue;
            };
            let is_permitted = |required_permissions: &[(Type, Span)]| {
                required_permissions
                    .iter()
                    .all(|(kind, span)| permissions[user].covers(*kind, span))
            };
            let context = || {
                format!(
                    "step {step} of seed {seed}: {user} with {:?} requests {action:?}",
                    permissions[user]
                )
            };
            let ours = sides[1].execute(user, &action).await;
            if ours.contains("duplicate key") {
                // Go etcd misses some duplicate keys and then misbehaves.
                continue;
            }
            let denied = ours.contains("permission denied");
            if is_permitted(&strict_required) || !is_permitted(&go_required) {
                assert_eq!(ours, sides[0].execute(user, &action).await, "{}", context());
            } else {
                assert!(denied, "{ours}: {}", context());
                strict_only += 1;
            }
            if denied {
                denied_count += 1;
            } else {
                // Request validation precedes the permission check.
                assert!(
                    is_permitted(&strict_required) || ours.starts_with("InvalidArgument"),
                    "{ours}: {}",
                    context()
                );
                allowed += 1;
            }
        }
    });
    println!(
        "{allowed} requests allowed, {denied_count} denied ({strict_only} only under the current \
         rules)"
    );
    assert!(allowed > 30 && denied_count > 30 && strict_only > 3);
}
