//! Revoking access ends the calls that are in progress, and no others.

use crate::auth_port::{AuthChannel, authenticate, enable_auth, with_token};
use crate::membership::until;
use crate::support::Cluster;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use etcd_server::{Config, TokenKind};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::authpb::Permission;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::v3electionpb::LeaderRequest;
use etcd_wire::pb::v3electionpb::election_client::ElectionClient;
use etcd_wire::pb::v3lockpb::LockRequest;
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use tls::crypto::Hash;
use tokio::sync::mpsc;
use tonic::Code;
use tonic::codegen::tokio_stream::{self, wrappers::UnboundedReceiverStream};
use tonic::transport::{Channel, Endpoint};

/// A member with the users of [`enable_auth`].
struct Fixture {
    cluster: Cluster,
    channel: Channel,
}

impl Fixture {
    async fn start(token_kind: TokenKind) -> Fixture {
        let adjust =
            |config: &mut Config| (config.bcrypt_cost, config.auth_token) = (4, token_kind.clone());
        let cluster = Cluster::start(1, adjust).await;
        let channel = cluster.client(0).channel;
        enable_auth(&channel).await;
        Fixture { cluster, channel }
    }

    async fn token(&self, user: &str) -> String {
        authenticate(&self.channel, user, &format!("{user}'s")).await.unwrap()
    }

    async fn log_in(&self, user: &str) -> AuthChannel {
        with_token(&self.channel, Some(&self.token(user).await))
    }

    async fn auth(&self) -> AuthClient<AuthChannel> {
        AuthClient::new(self.log_in("root").await)
    }

    async fn put(&self, key: &str, value: &str) {
        let request = pb::PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Default::default()
        };
        KvClient::new(self.log_in("root").await).put(request).await.unwrap();
    }

    async fn revoke_role(&self, role: &str) {
        let request = pb::AuthUserRevokeRoleRequest { name: "alice".into(), role: role.into() };
        self.auth().await.user_revoke_role(request).await.unwrap();
    }

    async fn change_password(&self) {
        let request = pb::AuthUserChangePasswordRequest {
            name: "alice".into(),
            password: "new".into(),
            ..Default::default()
        };
        self.auth().await.user_change_password(request).await.unwrap();
    }

    async fn change_another_user(&self) {
        let request = pb::AuthUserAddRequest {
            name: "bob".into(),
            password: "bob's".into(),
            ..Default::default()
        };
        self.auth().await.user_add(request).await.unwrap();
    }
}

fn token_kinds() -> [TokenKind; 2] {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "secret").unwrap();
    let jwt = TokenKind::read(
        &format!("jwt,sign-method=HS256,priv-key={}", secret.path().display()),
        |_| None,
    )
    .unwrap();
    [TokenKind::Simple, jwt]
}

/// Signs a token for `root` with Go's claims, and the secret of [`token_kinds`].
fn jwt_of_go(revision: u64) -> String {
    let claims = format!(r#"{{"revision":{revision},"username":"root"}}"#);
    let parts = [r#"{"alg":"HS256","typ":"JWT"}"#, claims.as_str()];
    let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let signature = Hash::Sha256.hmac(b"secret", message.as_bytes()).unwrap();
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// Creates a watcher for each key, on one stream. Their ids count from 0.
async fn watch(connection: AuthChannel, keys: &[&'static str]) -> Streaming<pb::WatchResponse> {
    let create = |&key: &&'static str| {
        let request = pb::WatchCreateRequest { key: key.into(), ..Default::default() };
        pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) }
    };
    let requests = tokio_stream::iter(keys.iter().map(create).collect::<Vec<_>>());
    let mut responses = WatchClient::new(connection).watch(requests).await.unwrap().into_inner();
    for _ in keys {
        assert!(!responses.message().await.unwrap().unwrap().canceled);
    }
    responses
}

async fn next_value(responses: &mut Streaming<pb::WatchResponse>) -> String {
    let response = responses.message().await.unwrap().unwrap();
    String::from_utf8(response.events[0].kv.clone().unwrap().value.to_vec()).unwrap()
}

#[tokio::test]
async fn revoked_permission_cancels_only_its_watcher() {
    for token_kind in token_kinds() {
        let fixture = Fixture::start(token_kind).await;
        let perm = Some(Permission { perm_type: 0, key: "shared".into(), ..Default::default() });
        let mut auth = fixture.auth().await;
        auth.role_grant_permission(pb::AuthRoleGrantPermissionRequest {
            name: "owner".into(),
            perm,
        })
        .await
        .unwrap();
        let mut responses = watch(fixture.log_in("alice").await, &["own/a", "shared"]).await;

        let request = pb::AuthRoleRevokePermissionRequest {
            role: "owner".into(),
            key: "shared".into(),
            ..Default::default()
        };
        auth.role_revoke_permission(request).await.unwrap();
        fixture.put("shared", "hidden").await;
        let canceled = responses.message().await.unwrap().unwrap();
        assert_eq!((canceled.watch_id, canceled.canceled, canceled.events.len()), (1, true, 0));
        assert!(canceled.cancel_reason.ends_with("permission denied"), "{canceled:?}");

        fixture.change_another_user().await;
        fixture.put("own/a", "visible").await;
        assert_eq!(next_value(&mut responses).await, "visible");
    }
}

#[tokio::test]
async fn watch_stream_ends_with_its_login() {
    for token_kind in token_kinds() {
        let fixture = Fixture::start(token_kind).await;
        let alice = fixture.log_in("alice").await;
        let mut responses = watch(alice.clone(), &["own/a"]).await;
        let mut root_responses = watch(fixture.log_in("root").await, &["own/a"]).await;

        fixture.change_password().await;
        assert_eq!(responses.message().await.unwrap_err().code(), Code::Unavailable);
        let status = MaintenanceClient::new(alice).status(pb::StatusRequest::default()).await;
        assert_eq!(status.unwrap_err().code(), Code::Unauthenticated);

        // Disabling auth invalidates all tokens, but no password.
        fixture.auth().await.auth_disable(pb::AuthDisableRequest {}).await.unwrap();
        let mut anonymous = watch(with_token(&fixture.channel, None), &["own/a"]).await;
        AuthClient::new(fixture.channel.clone())
            .auth_enable(pb::AuthEnableRequest {})
            .await
            .unwrap();
        fixture.put("own/a", "value").await;
        assert_eq!(anonymous.message().await.unwrap_err().code(), Code::Unavailable);
        assert_eq!(next_value(&mut root_responses).await, "value");
    }
}

#[tokio::test]
async fn keep_alives_observers_and_waiting_locks_end_with_the_permission() {
    for token_kind in token_kinds() {
        let fixture = Fixture::start(token_kind).await;
        let alice = fixture.log_in("alice").await;
        let mut leases = LeaseClient::new(alice.clone());
        let id = leases
            .lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 })
            .await
            .unwrap()
            .into_inner()
            .id;
        let (renew, requests) = mpsc::unbounded_channel();
        renew.send(pb::LeaseKeepAliveRequest { id }).unwrap();
        let mut renewals = leases
            .lease_keep_alive(UnboundedReceiverStream::new(requests))
            .await
            .unwrap()
            .into_inner();
        renewals.message().await.unwrap();

        fixture.put("own/lock/holder", "first").await;
        let observe = LeaderRequest { name: "own/lock".into() };
        let mut leaders =
            ElectionClient::new(alice.clone()).observe(observe).await.unwrap().into_inner();
        leaders.message().await.unwrap();

        let mut locks = LockClient::new(alice);
        let waiting = tokio::spawn(async move {
            locks.lock(LockRequest { name: "own/lock".into(), lease: id }).await
        });
        until("the lock call has no key", async || {
            let lease =
                leases.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys: true }).await;
            !lease.unwrap().into_inner().keys.is_empty()
        })
        .await;

        fixture.change_another_user().await;
        fixture.put("own/lock/holder", "second").await;
        renew.send(pb::LeaseKeepAliveRequest { id }).unwrap();
        assert_eq!(renewals.message().await.unwrap().unwrap().ttl, 600);
        assert_eq!(leaders.message().await.unwrap().unwrap().kv.unwrap().value, "second");

        fixture.revoke_role("owner").await;
        fixture.put("own/lock/holder", "hidden").await;
        renew.send(pb::LeaseKeepAliveRequest { id }).unwrap();
        let errors = [
            renewals.message().await.unwrap_err(),
            leaders.message().await.unwrap_err(),
            waiting.await.unwrap().unwrap_err(),
        ];
        assert_eq!(
            errors.each_ref().map(tonic::Status::message),
            ["etcdserver: permission denied"; 3]
        );
    }
}

#[tokio::test]
async fn snapshots_and_streamed_ranges_end_with_the_permission() {
    async fn final_code<T: etcd_wire::grpc::Message>(mut responses: Streaming<T>) -> Code {
        loop {
            match responses.message().await {
                Ok(Some(_)) => {}
                Ok(None) => return Code::Ok,
                Err(status) => return status.code(),
            }
        }
    }

    let fixture = Fixture::start(TokenKind::Simple).await;
    for key in 0..12 {
        fixture.put(&format!("large/{key}"), &"v".repeat(256 << 10)).await;
    }
    let grant = pb::AuthUserGrantRoleRequest { user: "alice".into(), role: "root".into() };
    fixture.auth().await.user_grant_role(grant).await.unwrap();

    // The small window stalls each response.
    let endpoint = Endpoint::from_shared(format!("http://{}", fixture.cluster.address(0))).unwrap();
    let channel = endpoint.initial_stream_window_size(1 << 16).connect_lazy();
    let alice = with_token(&channel, Some(&fixture.token("alice").await));
    let all =
        pb::RangeRequest { key: "large/".into(), range_end: "large0".into(), ..Default::default() };
    let chunks = KvClient::new(alice.clone()).range_stream(all).await.unwrap().into_inner();
    let snapshot =
        MaintenanceClient::new(alice).snapshot(pb::SnapshotRequest {}).await.unwrap().into_inner();

    fixture.revoke_role("root").await;
    assert_eq!([final_code(chunks).await, final_code(snapshot).await], [Code::PermissionDenied; 2]);
}

#[tokio::test]
async fn denied_compaction_is_reported_until_one_succeeds() {
    let fixture = Fixture::start(TokenKind::Simple).await;
    let is_reported = async || {
        fixture
            .cluster
            .http(0, "/quorate/status")
            .await
            .1
            .contains(r#""has_denied_compaction":true"#)
    };
    let mut alice = KvClient::new(fixture.log_in("alice").await);
    let mut root = KvClient::new(fixture.log_in("root").await);
    let compaction = pb::CompactionRequest { revision: 2, physical: false };

    alice.compact(compaction).await.unwrap_err();
    assert!(is_reported().await);
    root.compact(compaction).await.unwrap();
    assert!(!is_reported().await);

    // Kubernetes gives up after this transaction.
    let put = pb::request_op::Request::RequestPut(pb::PutRequest {
        key: "compact_rev_key".into(),
        ..Default::default()
    });
    let compare = vec![pb::Compare { key: "compact_rev_key".into(), ..Default::default() }];
    alice
        .txn(pb::TxnRequest {
            compare,
            success: vec![pb::RequestOp { request: Some(put) }],
            failure: Vec::new(),
        })
        .await
        .unwrap_err();
    assert!(is_reported().await);
}

#[tokio::test]
async fn jwt_of_go_from_before_a_restart_renews_leases_but_does_not_administer() {
    let [_, jwt] = token_kinds();
    let mut fixture = Fixture::start(jwt).await;
    let status = fixture.auth().await.auth_status(pb::AuthStatusRequest {}).await.unwrap();
    let token = jwt_of_go(status.into_inner().auth_revision);
    let request = pb::LeaseGrantRequest { ttl: 600, id: 0 };
    let mut leases = LeaseClient::new(with_token(&fixture.channel, Some(&token)));
    let id = leases.lease_grant(request).await.unwrap().into_inner().id;

    fixture.change_another_user().await;
    let mut auth = AuthClient::new(with_token(&fixture.channel, Some(&token)));
    auth.user_list(pb::AuthUserListRequest {}).await.unwrap();

    // The member forgets whose password the change concerned.
    fixture.cluster.stop(0).await;
    fixture.cluster.run(0).await;
    fixture.channel = fixture.cluster.client(0).channel;
    fixture.token("root").await;
    let root = with_token(&fixture.channel, Some(&token));

    let users = AuthClient::new(root.clone()).user_list(pb::AuthUserListRequest {}).await;
    assert_eq!(users.unwrap_err().code(), Code::Unauthenticated);
    let snapshot = MaintenanceClient::new(root.clone()).snapshot(pb::SnapshotRequest {}).await;
    assert_eq!(snapshot.unwrap_err().code(), Code::Unauthenticated);

    let requests = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
    let renewals = LeaseClient::new(root).lease_keep_alive(requests).await.unwrap();
    assert_eq!(renewals.into_inner().message().await.unwrap().unwrap().ttl, 600);
}
