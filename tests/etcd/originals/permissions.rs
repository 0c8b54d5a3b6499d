//! Random requests from users with random permissions. Unauthorized requests must be denied, and all others must match Go etcd.

use crate::support::dice::Dice;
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
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, TxnRequest,
    WatchCreateRequest, WatchRequest,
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

fn holds((from, to): &Span, key: &[u8]) -> bool {
    &from[..] <= key && to.as_ref().is_none_or(|to| key < &to[..])
}

/// The permissions granted to one user.
#[derive(Clone, Debug, Default)]
struct Rights(Vec<(Type, Span)>);

impl Rights {
    /// Whether the grants cover all of `wanted`. The first uncovered key can only be the start of `wanted` or the end of a grant,
    /// so only those are checked.
    fn cover(&self, kind: Type, wanted: &Span) -> bool {
        let granted = || self.0.iter().filter(|(given, _)| [kind, Type::Readwrite].contains(given)).map(|(_, span)| span);
        let ends = granted().filter_map(|(_, to)| to.as_deref()).filter(|end| holds(wanted, end));
        ends.chain([&wanted.0[..]]).all(|key| granted().any(|span| holds(span, key)))
    }
}

/// Returns the permissions that `txn` requires, or `None` if it has an inverted range, to which special rules apply.
fn needs(txn: &TxnRequest, attached: &BTreeMap<i64, Vec<Vec<u8>>>, strict: bool) -> Option<Vec<(Type, Span)>> {
    let mut needs = Vec::new();
    for compare in &txn.compare {
        needs.push((Type::Read, span(&compare.key, &compare.range_end)?));
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op.request.as_ref()? {
            Op::RequestRange(range) => needs.push((Type::Read, span(&range.key, &range.range_end)?)),
            Op::RequestPut(put) => {
                needs.push((Type::Write, span(&put.key, b"")?));
                if strict && put.prev_kv {
                    needs.push((Type::Read, span(&put.key, b"")?));
                }
                // Attaching a key to a lease requires write permission on the lease's other keys.
                let others = attached.get(&put.lease).into_iter().flatten().filter(|_| strict);
                needs.extend(others.filter_map(|key| Some((Type::Write, span(key, b"")?))));
            }
            Op::RequestDeleteRange(delete) => {
                let keys = span(&delete.key, &delete.range_end)?;
                needs.extend(delete.prev_kv.then(|| (Type::Read, keys.clone())));
                needs.push((Type::Write, keys));
            }
            Op::RequestTxn(inner) => {
                let inner = self::needs(inner, attached, strict)?;
                needs.extend(inner.into_iter().filter(|_| strict));
            }
        }
    }
    Some(needs)
}

struct Side {
    channel: Channel,
    tokens: BTreeMap<&'static str, String>,
}

impl Side {
    fn by<T>(&self, user: &str, message: T) -> Request<T> {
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

    async fn begin(&mut self) {
        for name in ["root"].into_iter().chain(USERS) {
            let user = AuthUserAddRequest { name: name.into(), password: name.into(), ..AuthUserAddRequest::default() };
            self.auth().user_add(user).await.expect("add user");
            self.auth().role_add(AuthRoleAddRequest { name: name.into() }).await.expect("add role");
            let grant = AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
            self.auth().user_grant_role(grant).await.expect("grant role");
        }
        self.auth().auth_enable(AuthEnableRequest {}).await.expect("enable auth");
        self.log_in().await;
    }

    async fn log_in(&mut self) {
        for name in ["root"].into_iter().chain(USERS) {
            let request = AuthenticateRequest { name: name.into(), password: name.into() };
            let answer = self.auth().authenticate(request).await.expect("authenticate");
            self.tokens.insert(name, answer.into_inner().token);
        }
    }

    /// Replaces all of a user's permissions.
    async fn give(&mut self, user: &str, rights: &[Permission]) {
        let role = user.to_owned();
        let gone = self.by("root", AuthRoleDeleteRequest { role: role.clone() });
        self.auth().role_delete(gone).await.expect("delete role");
        let new = self.by("root", AuthRoleAddRequest { name: role.clone() });
        self.auth().role_add(new).await.expect("add role");
        for right in rights {
            let grant = AuthRoleGrantPermissionRequest { name: role.clone(), perm: Some(right.clone()) };
            self.auth().role_grant_permission(self.by("root", grant)).await.expect("grant permission");
        }
        let grant = self.by("root", AuthUserGrantRoleRequest { user: role.clone(), role });
        self.auth().user_grant_role(grant).await.expect("grant role");
        self.log_in().await;
    }

    async fn attached(&self) -> BTreeMap<i64, Vec<Vec<u8>>> {
        let mut attached = BTreeMap::new();
        for id in LEASES {
            let asked = self.by("root", LeaseTimeToLiveRequest { id, keys: true });
            let answer = self.leases().lease_time_to_live(asked).await.expect("list lease keys").into_inner();
            attached.insert(id, answer.keys.iter().map(|key| key.to_vec()).collect());
        }
        attached
    }

    async fn watch(&self, user: &str, key: &[u8], end: &[u8]) -> String {
        let create =
            WatchCreateRequest { key: key.to_vec().into(), range_end: end.to_vec().into(), ..WatchCreateRequest::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let stream = self.by(user, iter([create]).chain(pending()));
        let mut answers = WatchClient::new(self.channel.clone()).watch(stream).await.expect("open watch stream").into_inner();
        let answer = answers.message().await.expect("receive watch response").expect("stream is open");
        format!("canceled: {}, {}", answer.canceled, answer.cancel_reason)
    }

    /// Executes `action` as `user` and formats the result.
    async fn ask(&self, user: &str, what: &What) -> String {
        match what {
            What::Txn(txn) => said(KvClient::new(self.channel.clone()).txn(self.by(user, txn.clone())).await),
            What::Watch(key, end) => self.watch(user, key, end).await,
            What::Revoke(id) => said(self.leases().lease_revoke(self.by(user, LeaseRevokeRequest { id: *id })).await),
            What::Keys(id) => {
                let asked = self.by(user, LeaseTimeToLiveRequest { id: *id, keys: true });
                said(self.leases().lease_time_to_live(asked).await.map(|answer| {
                    let mut keys = answer.into_inner().keys;
                    keys.sort();
                    Response::new(keys)
                }))
            }
        }
    }
}

#[derive(Debug)]
enum What {
    Txn(TxnRequest),
    Watch(Vec<u8>, Vec<u8>),
    Revoke(i64),
    Keys(i64),
}

/// Formats a result without the cluster-specific header fields.
fn said<T: Debug>(answer: Result<Response<T>, Status>) -> String {
    let own = Regex::new(r"(cluster_id|member_id|raft_term): \d+").expect("valid regex");
    match answer {
        Ok(answer) => own.replace_all(&format!("{:?}", answer.into_inner()), "").into_owned(),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

#[test]
fn nobody_gets_more_than_his_rights_and_all_else_is_as_with_go() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let seed = u64::from(count("QUORATE_RIGHTS_SEED", 0x5eed));
    let mut dice = Dice(seed);
    let clusters = [Kind::Go, Kind::Quorate].map(|kind| Cluster::start_with(&[kind], &["--bcrypt-cost=4"], &[]));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let (mut allowed, mut refused, mut only_ours) = (0, 0, 0);
    runtime.block_on(async {
        let mut sides = Vec::new();
        for cluster in &clusters {
            let mut side = Side { channel: connect(&cluster.members[0]).await, tokens: BTreeMap::new() };
            side.begin().await;
            sides.push(side);
        }
        let mut rights: BTreeMap<&str, Rights> = BTreeMap::new();
        let mut leases_may_be_gone = true;
        for step in 0..count("QUORATE_RIGHTS_STEPS", 400) {
            let user = if step < 4 { USERS[step as usize] } else { USERS[dice.roll(4) as usize] };
            if step < 4 || dice.roll(50) == 0 {
                // Keep start keys unique: which duplicate a later grant replaces depends on the Go etcd version.
                let mut given: BTreeMap<Vec<u8>, Permission> = BTreeMap::new();
                for _ in 0..=dice.roll(4) {
                    let (key, range_end) = (dice.key(), dice.end());
                    let kind = [Type::Read, Type::Write, Type::Readwrite][dice.roll(3) as usize];
                    if span(&key, &range_end).is_some() {
                        given.insert(key.to_vec(), Permission { perm_type: kind.into(), key, range_end });
                    }
                }
                let given: Vec<Permission> = given.into_values().collect();
                for side in &mut sides {
                    side.give(user, &given).await;
                }
                let spans = given.iter().map(|right| (right.perm_type(), span(&right.key, &right.range_end).expect("range is not empty")));
                rights.insert(user, Rights(spans.collect()));
            }
            for &id in LEASES.iter().filter(|_| leases_may_be_gone) {
                for side in &sides {
                    // Re-grant the lease. This fails harmlessly if it still exists.
                    let _ = side.leases().lease_grant(side.by("root", LeaseGrantRequest { id, ttl: 6000 })).await;
                }
            }
            let attached = sides[0].attached().await;
            let on = |id: i64| attached[&id].iter().filter_map(|key| span(key, b""));
            let id = LEASES[dice.roll(3) as usize];
            let what = match dice.roll(12) {
                0 => What::Revoke(id),
                1 => What::Keys(id),
                2 | 3 => What::Watch(dice.key().to_vec(), dice.end().to_vec()),
                _ => What::Txn(dice.txn(1, 0)),
            };
            leases_may_be_gone = matches!(what, What::Revoke(_));
            // Required permissions under the current rules, and under those of Go etcd 3.5.16.
            let [today, gos] = [true, false].map(|strict| match &what {
                What::Txn(txn) => needs(txn, &attached, strict),
                // Go etcd checks only the start key of an unbounded watch.
                What::Watch(key, end) if !strict && end == b"\0" => span(key, b"").map(|span| vec![(Type::Read, span)]),
                What::Watch(key, end) => span(key, end).map(|span| vec![(Type::Read, span)]),
                What::Revoke(_) => Some(on(id).map(|span| (Type::Write, span)).collect()),
                What::Keys(_) => Some(on(id).filter(|_| strict).map(|span| (Type::Read, span)).collect()),
            });
            let (Some(today), Some(gos)) = (today, gos) else { continue };
            let may = |needs: &[(Type, Span)]| needs.iter().all(|(kind, span)| rights[user].cover(*kind, span));
            let context = || format!("step {step} of seed {seed}: {user} with {:?} requests {what:?}", rights[user]);
            let ours = sides[1].ask(user, &what).await;
            if ours.contains("duplicate key") {
                // Go etcd misses some duplicate keys and then misbehaves.
                continue;
            }
            let denied = ours.contains("permission denied");
            if may(&today) || !may(&gos) {
                assert_eq!(ours, sides[0].ask(user, &what).await, "{}", context());
            } else {
                assert!(denied, "{ours}: {}", context());
                only_ours += 1;
            }
            if denied {
                refused += 1;
            } else {
                // Request validation precedes the permission check.
                assert!(may(&today) || ours.starts_with("InvalidArgument"), "{ours}: {}", context());
                allowed += 1;
            }
        }
    });
    println!("{allowed} requests allowed, {refused} denied ({only_ours} only under the current rules)");
    assert!(allowed > 30 && refused > 30 && only_ours > 3);
}
