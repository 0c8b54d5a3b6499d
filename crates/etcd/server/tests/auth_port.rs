//! Authentication and authorization, tested through the client API.

use crate::membership::until;
use crate::support::Cluster;
use crate::support::transports::{CLIENTV3, CLIENTV3_RETRY_MESSAGE, Outcome, Transport, WATCH};
use etcd_wire::pb::authpb::{Permission, UserAddOptions};
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use etcd_wire::pb::v3lockpb::{LockRequest, UnlockRequest};
use futures_util::future::join_all;
use std::time::Duration;
use tonic::codegen::tokio_stream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

fn error_of(result: Result<impl Sized, Status>) -> (Code, String) {
    let status = result.err().expect("request should fail");
    (status.code(), status.message().to_owned())
}

#[tokio::test]
async fn new_cluster_has_no_users_or_roles() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut auth = AuthClient::new(cluster.client(0).channel);
    let status = auth.auth_status(pb::AuthStatusRequest {}).await.unwrap().into_inner();
    assert_eq!(
        (status.enabled, status.auth_revision, status.header.unwrap().revision),
        (false, 1, 1)
    );
    assert!(
        auth.user_list(pb::AuthUserListRequest {}).await.unwrap().into_inner().users.is_empty()
    );
    assert!(
        auth.role_list(pb::AuthRoleListRequest {}).await.unwrap().into_inner().roles.is_empty()
    );
    auth.auth_disable(pb::AuthDisableRequest {}).await.unwrap();

    let rejection = |text: &str| (Code::FailedPrecondition, format!("etcdserver: {text}"));
    assert_eq!(
        error_of(auth.auth_enable(pb::AuthEnableRequest {}).await),
        rejection("root user does not exist")
    );
    assert_eq!(
        error_of(auth.authenticate(pb::AuthenticateRequest::default()).await),
        rejection("authentication is not enabled")
    );
    let no_user = rejection("user name not found");
    assert_eq!(error_of(auth.user_get(pb::AuthUserGetRequest::default()).await), no_user);
    assert_eq!(error_of(auth.user_delete(pb::AuthUserDeleteRequest::default()).await), no_user);
    assert_eq!(
        error_of(auth.user_change_password(pb::AuthUserChangePasswordRequest::default()).await),
        no_user
    );
    assert_eq!(
        error_of(auth.user_grant_role(pb::AuthUserGrantRoleRequest::default()).await),
        no_user
    );
    assert_eq!(
        error_of(auth.user_revoke_role(pb::AuthUserRevokeRoleRequest::default()).await),
        no_user
    );
    let no_role = rejection("role name not found");
    assert_eq!(error_of(auth.role_get(pb::AuthRoleGetRequest::default()).await), no_role);
    assert_eq!(error_of(auth.role_delete(pb::AuthRoleDeleteRequest::default()).await), no_role);
    assert_eq!(
        error_of(auth.role_revoke_permission(pb::AuthRoleRevokePermissionRequest::default()).await),
        no_role
    );
    let invalid = |text: &str| (Code::InvalidArgument, format!("etcdserver: {text}"));
    let empty = pb::AuthRoleGrantPermissionRequest::default();
    assert_eq!(error_of(auth.role_grant_permission(empty).await), invalid("permission not given"));
    assert_eq!(
        error_of(auth.role_add(pb::AuthRoleAddRequest::default()).await),
        invalid("role name is empty")
    );
    let unnamed = pb::AuthUserAddRequest {
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    };
    assert_eq!(error_of(auth.user_add(unnamed).await), invalid("user name is empty"));
}

/// Attaches an optional auth token to each request.
#[derive(Clone)]
pub(crate) struct Token(Option<MetadataValue<Ascii>>);

impl tonic::service::Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

pub(crate) type AuthChannel = InterceptedService<Channel, Token>;

pub(crate) fn with_token(channel: &Channel, token: Option<&str>) -> AuthChannel {
    InterceptedService::new(
        channel.clone(),
        Token(token.map(|token| token.parse().expect("token is ASCII"))),
    )
}

pub(crate) async fn authenticate(
    channel: &Channel,
    name: &str,
    password: &str,
) -> Result<String, Status> {
    let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
    Ok(AuthClient::new(channel.clone()).authenticate(request).await?.into_inner().token)
}

/// Calls one RPC of each kind, and returns the labeled status codes.
async fn probe_rpcs(connection: &AuthChannel) -> Vec<(&'static str, Code)> {
    fn code(result: Result<impl Sized, Status>) -> Code {
        result.err().map_or(Code::Ok, |status| status.code())
    }
    let mut kv = KvClient::new(connection.clone());
    let mut lease = LeaseClient::new(connection.clone());
    let mut maintenance = MaintenanceClient::new(connection.clone());
    let mut cluster = ClusterClient::new(connection.clone());
    let range = |key: &str| pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    let put = |key: &str| pb::PutRequest { key: key.to_owned().into(), ..Default::default() };
    let wrapped = |request| pb::TxnRequest {
        success: vec![pb::RequestOp {
            request: Some(pb::request_op::Request::RequestTxn(pb::TxnRequest {
                success: vec![pb::RequestOp { request: Some(request) }],
                ..Default::default()
            })),
        }],
        ..Default::default()
    };
    let delete = pb::DeleteRangeRequest { key: "own/x".into(), ..Default::default() };
    let keep_alive =
        lease.lease_keep_alive(tokio_stream::once(pb::LeaseKeepAliveRequest { id: 7 })).await;
    let renewed = match keep_alive {
        Ok(response) => response.into_inner().message().await.map(drop),
        Err(status) => Err(status),
    };
    vec![
        ("read own", code(kv.range(range("own/a")).await)),
        (
            "serializable read own",
            code(kv.range(pb::RangeRequest { serializable: true, ..range("own/a") }).await),
        ),
        ("read others'", code(kv.range(range("secret")).await)),
        ("write own", code(kv.put(put("own/a")).await)),
        ("write others'", code(kv.put(put("secret")).await)),
        (
            "nested write own",
            code(kv.txn(wrapped(pb::request_op::Request::RequestPut(put("own/b")))).await),
        ),
        (
            "nested write others'",
            code(kv.txn(wrapped(pb::request_op::Request::RequestPut(put("secret")))).await),
        ),
        ("delete own", code(kv.delete_range(delete).await)),
        ("grant", code(lease.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await)),
        (
            "lease TTL",
            code(lease.lease_time_to_live(pb::LeaseTimeToLiveRequest { id: 7, keys: false }).await),
        ),
        (
            "lease keys",
            code(lease.lease_time_to_live(pb::LeaseTimeToLiveRequest { id: 7, keys: true }).await),
        ),
        ("renew", code(renewed)),
        ("list leases", code(lease.lease_leases(pb::LeaseLeasesRequest {}).await)),
        ("status", code(maintenance.status(pb::StatusRequest::default()).await)),
        ("alarms", code(maintenance.alarm(pb::AlarmRequest::default()).await)),
        ("members", code(cluster.member_list(pb::MemberListRequest { linearizable: true }).await)),
        ("lock own", code(lock(connection, "own/lock").await)),
        ("compact", code(kv.compact(pb::CompactionRequest { revision: 2, physical: false }).await)),
        ("hash", code(maintenance.hash_kv(pb::HashKvRequest::default()).await)),
        ("defragment", code(maintenance.defragment(pb::DefragmentRequest {}).await)),
        ("snapshot", code(maintenance.snapshot(pb::SnapshotRequest {}).await)),
        ("add a member", code(cluster.member_add(pb::MemberAddRequest::default()).await)),
        (
            "list users",
            code(AuthClient::new(connection.clone()).user_list(pb::AuthUserListRequest {}).await),
        ),
    ]
}

/// Acquires and releases a lock.
async fn lock(connection: &AuthChannel, name: &str) -> Result<(), Status> {
    let mut client = LockClient::new(connection.clone());
    let locked =
        client.lock(LockRequest { name: name.to_owned().into(), lease: 0 }).await?.into_inner();
    client.unlock(UnlockRequest { key: locked.key }).await.map(drop)
}

/// Creates a watch, and returns the `cancel_reason` of its first response.
async fn watch(connection: &AuthChannel, key: &str, range_end: &str) -> String {
    let create = pb::WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..Default::default()
    };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut responses = WatchClient::new(connection.clone())
        .watch(tokio_stream::once(request))
        .await
        .unwrap()
        .into_inner();
    let response = responses.message().await.unwrap().unwrap();
    assert_eq!(response.canceled, !response.cancel_reason.is_empty());
    response.cancel_reason
}

/// Enables auth. `alice` can read and write the `own/` prefix, and `root` has full access.
pub(crate) async fn enable_auth(channel: &Channel) {
    let mut auth = AuthClient::new(channel.clone());
    for (name, role) in [("root", "root"), ("alice", "owner")] {
        let user = pb::AuthUserAddRequest {
            name: name.into(),
            password: format!("{name}'s"),
            ..Default::default()
        };
        auth.user_add(user).await.unwrap();
        auth.role_add(pb::AuthRoleAddRequest { name: role.into() }).await.unwrap();
        auth.user_grant_role(pb::AuthUserGrantRoleRequest { user: name.into(), role: role.into() })
            .await
            .unwrap();
    }
    let perm = Some(Permission { perm_type: 2, key: "own/".into(), range_end: "own0".into() });
    auth.role_grant_permission(pb::AuthRoleGrantPermissionRequest { name: "owner".into(), perm })
        .await
        .unwrap();
    let mut lease = LeaseClient::new(channel.clone());
    lease.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 7 }).await.unwrap();
    let put = pb::PutRequest { key: "secret".into(), lease: 7, ..Default::default() };
    KvClient::new(channel.clone()).put(put).await.unwrap();
    auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
}

#[tokio::test]
async fn every_member_enforces_role_permissions() {
    let mut cluster = Cluster::start(3, |config| config.bcrypt_cost = 4).await;
    let channels = [0, 1, 2].map(|index| cluster.client(index).channel);
    enable_auth(&channels[0]).await;

    // Every RPC rejects an anonymous caller.
    let anonymous = probe_rpcs(&with_token(&channels[0], None)).await;
    let expected_code =
        |name: &str| if name == "lock own" { Code::Unknown } else { Code::InvalidArgument };
    let unexpected: Vec<_> =
        anonymous.into_iter().filter(|(name, code)| *code != expected_code(name)).collect();
    assert_eq!(unexpected, []);
    assert_eq!(
        error_of(authenticate(&channels[0], "alice", "wrong").await).0,
        Code::InvalidArgument
    );
    assert_eq!(error_of(authenticate(&channels[0], "carol", "").await).0, Code::InvalidArgument);

    // A token issued by one member is immediately valid on the others.
    let alice = authenticate(&channels[0], "alice", "alice's").await.unwrap();
    let denied = [
        "read others'",
        "write others'",
        "nested write others'",
        "lease keys",
        "renew",
        "list leases",
        "compact",
        "hash",
        "defragment",
        "snapshot",
        "add a member",
        "list users",
    ];
    for channel in &channels {
        let connection = with_token(channel, Some(&alice));
        let expected =
            |name: &str| if denied.contains(&name) { Code::PermissionDenied } else { Code::Ok };
        let unexpected: Vec<_> = probe_rpcs(&connection)
            .await
            .into_iter()
            .filter(|(name, code)| *code != expected(name))
            .collect();
        assert_eq!(unexpected, []);
        assert_eq!(watch(&connection, "own/", "own0").await, "");
        let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        assert_eq!(watch(&connection, "own/", "\0").await, reason);
        assert_eq!(watch(&connection, "", "").await, reason);
    }
    let root = authenticate(&channels[1], "root", "root's").await.unwrap();
    let is_missing_url_error =
        |(name, code): &(&str, Code)| *name == "add a member" && *code == Code::InvalidArgument;
    let unexpected: Vec<_> = probe_rpcs(&with_token(&channels[2], Some(&root)))
        .await
        .into_iter()
        .filter(|response| response.1 != Code::Ok && !is_missing_url_error(response))
        .collect();
    assert_eq!(unexpected, []);

    // A password change invalidates the user's tokens as soon as each member applies it.
    let mut auth = AuthClient::new(with_token(&channels[0], Some(&root)));
    let change = pb::AuthUserChangePasswordRequest {
        name: "alice".into(),
        password: "new".into(),
        ..Default::default()
    };
    auth.user_change_password(change).await.unwrap();
    let own = || pb::RangeRequest { key: "own/a".into(), ..Default::default() };
    for channel in &channels {
        // A linearizable read ensures that this member has caught up.
        KvClient::new(with_token(channel, Some(&root))).range(own()).await.unwrap();
        let response =
            error_of(KvClient::new(with_token(channel, Some(&alice))).range(own()).await);
        assert_eq!(response, (Code::Unauthenticated, "etcdserver: invalid auth token".to_owned()));
    }
    assert!(
        watch(&with_token(&channels[0], Some(&alice)), "own/a", "")
            .await
            .contains("invalid auth token")
    );

    // Auth state survives both a clean shutdown and a kill.
    for index in 0..3 {
        if index == 0 { cluster.stop(index).await } else { cluster.kill(index).await }
    }
    for index in 0..3 {
        cluster.run(index).await;
    }
    let alice = authenticate(&channels[0], "alice", "new").await.unwrap();
    let mut kv = KvClient::new(with_token(&channels[1], Some(&alice)));
    kv.range(own()).await.unwrap();
    let others = pb::RangeRequest { key: "secret".into(), ..Default::default() };
    assert_eq!(error_of(kv.range(others).await).0, Code::PermissionDenied);
}

#[tokio::test]
async fn anonymous_cluster_info_opens_only_members_status_and_alarms() {
    let cluster =
        Cluster::start(1, |config| (config.bcrypt_cost, config.anonymous_cluster_info) = (4, true))
            .await;
    let channel = cluster.client(0).channel;
    enable_auth(&channel).await;
    for (token, expected) in
        [(None, &["status", "alarms", "members"][..]), (Some("expired.1"), &["status", "members"])]
    {
        let codes = probe_rpcs(&with_token(&channel, token)).await;
        let allowed: Vec<_> =
            codes.into_iter().filter(|(_, code)| *code == Code::Ok).map(|(name, _)| name).collect();
        assert_eq!(allowed, expected);
    }
    for action in [1, 2] {
        let request = pb::AlarmRequest { action, member_id: 1, alarm: 1 };
        assert_eq!(
            error_of(MaintenanceClient::new(channel.clone()).alarm(request).await).1,
            "etcdserver: user name is empty"
        );
    }
}

#[tokio::test]
async fn idle_token_expires() {
    let cluster = Cluster::start(1, |config| {
        config.bcrypt_cost = 4;
        config.auth_token_ttl = Duration::from_millis(500);
    })
    .await;
    let channel = cluster.client(0).channel;
    enable_auth(&channel).await;
    let read = async |token: &str| {
        KvClient::new(with_token(&channel, Some(token)))
            .range(pb::RangeRequest { key: "own/a".into(), ..Default::default() })
            .await
    };

    // On a busy machine, a token can expire before its first use.
    let mut token = String::new();
    until("no new token was accepted", async || {
        token = authenticate(&channel, "alice", "alice's").await.unwrap();
        read(&token).await.is_ok()
    })
    .await;

    tokio::time::sleep(Duration::from_millis(600)).await;
    assert_eq!(error_of(read(&token).await).0, Code::Unauthenticated);
}

const CREATE_WATCH: &str = r#"{"create_request":{"key":"YQ=="}}"#;

#[tokio::test]
async fn concurrent_logins_wait_for_the_password_threads() {
    let cluster = Cluster::start(1, |config| config.bcrypt_cost = 7).await;
    let channel = cluster.client(0).channel;
    enable_auth(&channel).await;
    for result in join_all((0..400).map(|_| authenticate(&channel, "alice", "alice's"))).await {
        result.unwrap();
    }
}

#[tokio::test]
async fn clientv3_reopens_a_watch_whose_token_was_lost_in_a_restart() {
    let mut cluster = Cluster::start(1, |config| config.bcrypt_cost = 4).await;
    enable_auth(&cluster.client(0).channel).await;
    let lost = authenticate(&cluster.client(0).channel, "root", "root's").await.unwrap();
    cluster.stop(0).await;
    cluster.run(0).await;
    let channel = cluster.client(0).channel;
    let valid = authenticate(&channel, "root", "root's").await.unwrap();
    for (token, outcome) in [(&lost, Outcome::Failed(Code::Unavailable)), (&valid, Outcome::Served)]
    {
        let headers = [CLIENTV3[0], CLIENTV3[1], ("token", token.as_str())];
        assert_eq!(
            Transport::Grpc.call(cluster.address(0), WATCH, CREATE_WATCH, &headers).await,
            outcome
        );
    }
    // Other clients authenticate again only after etcd's error.
    assert!(
        watch(&with_token(&channel, Some(&lost)), "a", "").await.contains("invalid auth token")
    );
}

#[tokio::test]
async fn login_and_token_check_without_quorum_end_no_watch() {
    let mut cluster = Cluster::start(2, |config| config.bcrypt_cost = 4).await;
    enable_auth(&cluster.client(0).channel).await;
    cluster.kill(1).await;
    let rpc = ("etcdserverpb.Auth/Authenticate", "");
    let login = r#"{"name":"root","password":"root's"}"#;
    let (login, watch) = tokio::join!(
        Transport::Grpc.send(cluster.address(0), Transport::Grpc.request(rpc, login, &CLIENTV3)),
        // The member cannot tell whether a peer has issued this token.
        Transport::Grpc.call(cluster.address(0), WATCH, CREATE_WATCH, &[("token", "unknown.1000")]),
    );
    let status = Status::from_header_map(login.unwrap().headers()).unwrap();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, CLIENTV3_RETRY_MESSAGE));
    assert_eq!(watch, Outcome::Failed(Code::Unavailable));
}
