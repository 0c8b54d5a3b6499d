//! Membership changes in a running cluster.

use crate::support::transports::{Outcome, PUT, Transport, WATCH};
use crate::support::{Client, Cluster, free_port, local};
use etcd_server::{ClusterState, Config, FatalError, StartError};
use etcd_wire::bootstrap::MemberSpec;
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};
use etcd_wire::pb::health::HealthCheckRequest;
use etcd_wire::pb::health::health_client::HealthClient;
use etcd_wire::url::Url;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tonic::{Code, Status};

pub(crate) async fn list(client: &Client) -> Vec<Member> {
    let request = MemberListRequest { linearizable: true };
    ClusterClient::new(client.channel.clone())
        .member_list(request)
        .await
        .unwrap()
        .into_inner()
        .members
}

pub(crate) async fn add(client: &Client, url: &str, is_learner: bool) -> Result<Member, Status> {
    let request = MemberAddRequest { peer_ur_ls: vec![url.to_owned()], is_learner };
    Ok(ClusterClient::new(client.channel.clone())
        .member_add(request)
        .await?
        .into_inner()
        .member
        .unwrap())
}

/// Retries the add until the cluster is healthy. etcd requires peers to have been connected for
/// five seconds.
pub(crate) async fn add_when_healthy(client: &Client, url: &str) -> Member {
    loop {
        match add(client, url, false).await {
            Err(status) if status.code() == Code::Unavailable => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            added => return added.unwrap(),
        }
    }
}

async fn remove(client: &Client, id: u64) -> Result<(), Status> {
    ClusterClient::new(client.channel.clone())
        .member_remove(MemberRemoveRequest { id })
        .await
        .map(drop)
}

/// Adds the configuration of a joining member to `cluster`, and returns its index.
pub(crate) fn configure_joiner(cluster: &mut Cluster) -> usize {
    let peer = free_port();
    let name = format!("m{}", cluster.configs.len() + 1);
    let mut config = Config::new(&name, cluster.configs[0].data_dir.parent().unwrap().join(&name));
    config.listen_peer_urls = vec![local(peer)];
    config.initial_advertise_peer_urls = vec![local(peer)];
    config.listen_client_urls = vec![local(free_port())];
    config.advertise_client_urls = config.listen_client_urls.clone();
    config.initial_cluster = cluster.configs[0].initial_cluster.clone();
    config.initial_cluster.push(MemberSpec { name, peer_urls: vec![local(peer)] });
    config.initial_cluster_state = ClusterState::Existing;
    cluster.configs.push(config);
    cluster.members.push(None);
    cluster.configs.len() - 1
}

pub(crate) fn url(cluster: &Cluster, index: usize) -> String {
    cluster.configs[index].initial_advertise_peer_urls[0].to_string()
}

pub(crate) async fn until(failure_message: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < Duration::from_secs(30), "{failure_message}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn last_voter_cannot_be_removed_even_without_strict_check() {
    let cluster = Cluster::start(1, |config| config.strict_reconfig_check = false).await;
    let client = cluster.client(0);
    let error = remove(&client, list(&client).await[0].id).await.unwrap_err();
    assert_eq!(
        error.message(),
        "etcdserver: re-configuration failed due to not enough started members"
    );
    client.put("after", "1").await.unwrap();
}

#[tokio::test]
async fn members_with_different_learner_limits_agree_on_the_membership() {
    let cluster =
        Cluster::start(2, |config| config.max_learners = if config.name == "m1" { 2 } else { 1 })
            .await;
    let add_at =
        async |index: usize| add(&cluster.client(index), local(free_port()).as_str(), true).await;
    until("the first learner was rejected", async || add_at(1).await.is_ok()).await;
    assert_eq!(
        add_at(1).await.unwrap_err().message(),
        "etcdserver: too many learner members in cluster"
    );
    until("the second learner was rejected", async || add_at(0).await.is_ok()).await;
    assert_eq!(
        add_at(0).await.unwrap_err().message(),
        "etcdserver: too many learner members in cluster"
    );
    assert_eq!(
        (list(&cluster.client(0)).await.len(), list(&cluster.client(1)).await.len()),
        (4, 4)
    );
}

#[tokio::test]
async fn learner_limit_of_zero_applies_to_a_voter_while_a_member_is_down() {
    let mut cluster = Cluster::start(4, |config| {
        (config.max_learners, config.strict_reconfig_check) = (0, false)
    })
    .await;
    let leader = cluster.leader().await;
    // The stopped member could be a Go member, which would reject a learner.
    cluster.stop((leader + 1) % 4).await;
    let client = cluster.client(leader);
    add(&client, local(free_port()).as_str(), false).await.unwrap();
    assert_eq!(list(&client).await.iter().filter(|member| !member.is_learner).count(), 5);
}

#[tokio::test]
async fn cluster_grows_from_one_to_three_without_downtime() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    client.put("before", "1").await.unwrap();
    for round in 0..2 {
        let new = configure_joiner(&mut cluster);
        // The same address, spelled differently from the membership.
        let first = &mut cluster.configs[new].initial_cluster[0].peer_urls[0];
        *first = Url::parse(&first.as_str().replace("127.0.0.1", "localhost")).unwrap();
        let added = add_when_healthy(&client, &url(&cluster, new)).await;
        assert!(!added.is_learner && added.name.is_empty());
        // The new member is not running yet, which must not break the quorum.
        client.put("meanwhile", &round.to_string()).await.unwrap();
        cluster.run(new).await;
        assert!(cluster.members[new].as_ref().unwrap().ready().await);
        assert_eq!(cluster.members[new].as_ref().unwrap().id(), added.id);
        // The new member serves linearizable reads once it is a voter.
        until("new member was not promoted", async || {
            cluster.client(new).get("before").await.is_ok()
        })
        .await;
        assert_eq!(cluster.client(new).value("meanwhile").await, round.to_string());
    }
    assert_eq!(list(&client).await.len(), 3);
    // The quorum is now two of three.
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    let survivor = cluster.client((leader + 1) % 3);
    until("no new leader was elected", async || survivor.put("after", "2").await.is_ok()).await;
    cluster.run(leader).await;
    until("old leader did not rejoin", async || cluster.client(leader).get("after").await.is_ok())
        .await;
}

#[tokio::test]
async fn new_voter_never_responds_as_a_learner() {
    let mut cluster = Cluster::start(1, |config| config.strict_reconfig_check = false).await;
    for _ in 0..3 {
        let new = configure_joiner(&mut cluster);
        cluster.configs[new].threads = 4.try_into().unwrap();
        add(&cluster.client(0), &url(&cluster, new), false).await.unwrap();
        cluster.run(new).await;
        // The request is delayed until the moment of the promotion.
        let mut health = HealthClient::new(cluster.client(new).channel);
        until("new member does not serve", async || {
            let result = health.check(HealthCheckRequest::default()).await;
            result
                .inspect_err(|error| assert!(error.message().contains("is starting"), "{error}"))
                .is_ok()
        })
        .await;
        assert!(list(&cluster.client(0)).await.iter().all(|member| !member.is_learner));
    }
}

#[tokio::test]
async fn a_member_that_lost_its_disk_is_replaced() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let lost = (cluster.leader().await + 1) % 3;
    let client = cluster.client((lost + 1) % 3);
    client.put("a", "1").await.unwrap();
    let id = cluster.members[lost].as_ref().unwrap().id();
    cluster.kill(lost).await;
    std::fs::remove_dir_all(&cluster.configs[lost].data_dir).unwrap();
    for state in [ClusterState::New, ClusterState::Existing] {
        cluster.configs[lost].initial_cluster_state = state;
        let error = etcd_server::Server::start(cluster.configs[lost].clone()).await.unwrap_err();
        assert!(matches!(error, StartError::AlreadyBootstrapped { .. }), "{error}");
        assert!(error.to_string().contains(&format!("quorate member remove {id:x}")), "{error}");
    }
    remove(&client, id).await.unwrap();
    // Same host, address and name, but a new id.
    let added = add_when_healthy(&client, &url(&cluster, lost)).await;
    assert_ne!(added.id, id);
    cluster.run(lost).await;
    until("replacement member was not promoted", async || {
        cluster.client(lost).get("a").await.is_ok()
    })
    .await;
    assert_eq!(cluster.client(lost).value("a").await, "1");
}

#[tokio::test]
async fn removed_member_is_not_redialed() {
    let cluster = Cluster::start(1, |_| {}).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let next_stream = async || loop {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        if lines
            .next_line()
            .await
            .is_ok_and(|line| line.is_some_and(|line| line.contains("/raft/stream/")))
        {
            return lines;
        }
    };
    let client = cluster.client(0);
    let added =
        add(&client, &format!("http://{}", listener.local_addr().unwrap()), true).await.unwrap();
    let unanswered = [next_stream().await, next_stream().await];
    remove(&client, added.id).await.unwrap();
    client.put("after", "1").await.unwrap();
    drop(unanswered);
    // On a slow machine, each stream may have been redialed once before the removal.
    let redials = async {
        for _ in 0..3 {
            drop(next_stream().await);
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(1), redials).await.is_err());
}

#[tokio::test]
async fn removed_member_shuts_down() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client((leader + 1) % 3);
    let id = cluster.members[leader].as_ref().unwrap().id();
    // Retry until the cluster has been healthy for long enough.
    until("leader could not be removed", async || remove(&client, id).await.is_ok()).await;
    let result = cluster.members[leader].as_mut().unwrap().stopped().await;
    assert!(matches!(result, Err(FatalError::Removed)), "{result:?}");
    cluster.members[leader] = None;
    until("no new leader was elected", async || client.put("after", "1").await.is_ok()).await;
    assert_eq!(list(&client).await.len(), 2);
    let membership =
        std::fs::read_to_string(cluster.configs[leader].data_dir.join("member/membership"))
            .unwrap();
    assert!(
        !membership.contains("removed"),
        "replacing the file races with an installer that empties the directory"
    );
    // The request goes through the log, so it can also fail if a busy machine causes another
    // election.
    let is_unknown =
        async || remove(&client, id).await.unwrap_err().message() == "etcdserver: member not found";
    until("the removed member is still known", is_unknown).await;
    // Restarted with its old data directory, the member detects its removal again.
    let mut member = etcd_server::Server::start(cluster.configs[leader].clone()).await.unwrap();
    assert!(matches!(member.stopped().await, Err(FatalError::Removed)));
}

#[tokio::test]
async fn a_learner_is_promoted_once_it_is_in_sync() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    for number in 0..20 {
        client.put(&number.to_string(), "x").await.unwrap();
    }
    let new = configure_joiner(&mut cluster);
    let added = add(&client, &url(&cluster, new), true).await.unwrap();
    assert!(added.is_learner);
    let promote = async |id| {
        let request = MemberPromoteRequest { id };
        ClusterClient::new(client.channel.clone()).member_promote(request).await.map(drop)
    };
    let early = promote(added.id).await.unwrap_err();
    assert_eq!(
        early.message(),
        "etcdserver: can only promote a learner member which is in sync with leader"
    );
    for (url, learner) in [("http://127.0.0.1:1", true), ("http://127.0.0.1:1", false)] {
        let second = add(&client, url, learner).await.unwrap_err();
        assert_eq!(second.message(), "etcdserver: too many learner members in cluster");
    }
    let second = add(&client, "http://127.0.0.1:1", true).await.unwrap_err();
    assert_eq!(second.message(), "etcdserver: too many learner members in cluster");
    cluster.run(new).await;
    assert!(cluster.members[new].as_ref().unwrap().ready().await);
    let (status, body) = cluster.http(new, "/readyz?verbose").await;
    assert!(status == 503 && body.contains("[-]non_learner failed"), "{status} {body}");
    assert_eq!(cluster.http(new, "/readyz/non_learner?exclude=non_learner").await.0, 503);
    let error = cluster.client(new).get("0").await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: rpc not supported for learner");
    assert_eq!(error.code(), Code::Unavailable);
    for (versions, code) in [
        (["3.4", "3.5", "next"], Code::Unavailable),
        (["3.6", "3.7", "3.10.1"], Code::FailedPrecondition),
    ] {
        for (version, rpc) in
            versions.into_iter().flat_map(|version| [(version, PUT), (version, WATCH)])
        {
            let outcome = Transport::Grpc
                .call(cluster.address(new), rpc, "{}", &[("client-api-version", version)])
                .await;
            assert_eq!(outcome, Outcome::Failed(code), "client {version}");
        }
    }
    let mut health = HealthClient::new(cluster.client(new).channel);
    let error = health.check(HealthCheckRequest::default()).await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: rpc not supported for learner");
    until("learner did not catch up", async || promote(added.id).await.is_ok()).await;
    until("promoted member does not serve reads", async || {
        cluster.client(new).get("0").await.is_ok()
    })
    .await;
    assert_eq!(cluster.http(new, "/readyz").await.0, 200);
    let again = promote(added.id).await.unwrap_err();
    assert_eq!(again.message(), "etcdserver: can only promote a learner member");
}

#[tokio::test]
async fn a_member_moves_to_another_address() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let moved = cluster.leader().await;
    let client = cluster.client((moved + 1) % 3);
    let id = cluster.members[moved].as_ref().unwrap().id();
    client.put("a", "1").await.unwrap();
    cluster.stop(moved).await;
    let port = free_port();
    let request = MemberUpdateRequest { id, peer_ur_ls: vec![local(port).to_string()] };
    // One peer learns of the update late.
    let late = (moved + 2) % 3;
    ClusterClient::new(client.channel.clone()).member_update(request).await.unwrap();
    cluster.kill(late).await;
    cluster.configs[moved].listen_peer_urls = vec![local(port)];
    cluster.run(moved).await;
    until("member does not serve at its new address", async || {
        cluster.client(moved).put("b", "2").await.is_ok()
    })
    .await;
    cluster.run(late).await;
    until("restarted peer did not catch up", async || cluster.client(late).get("b").await.is_ok())
        .await;
}

/// Follows etcd's manual: update first, then restart.
#[tokio::test]
async fn updating_running_member_keeps_it_connected() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client((leader + 1) % 3);
    let before = client.status().await.unwrap();
    let port = free_port();
    let request =
        MemberUpdateRequest { id: before.leader, peer_ur_ls: vec![local(port).to_string()] };
    ClusterClient::new(client.channel.clone()).member_update(request).await.unwrap();
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(2) {
        client.put("a", "1").await.unwrap();
    }
    assert_eq!(client.status().await.unwrap().raft_term, before.raft_term, "unexpected election");
    cluster.stop(leader).await;
    cluster.configs[leader].listen_peer_urls = vec![local(port)];
    cluster.run(leader).await;
    until("member does not serve at its new address", async || {
        cluster.client(leader).put("b", "2").await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn concurrent_removals_are_validated_serially() {
    let mut cluster = Cluster::start(4, |_| {}).await;
    let leader = cluster.leader().await;
    let ids: Vec<u64> =
        cluster.members.iter().map(|member| member.as_ref().unwrap().id()).collect();
    // Wait until the peer connections count as healthy.
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.kill((leader + 1) % 4).await;
    until("the leader did not notice the killed member", async || {
        let (_, metrics) = cluster.http(leader, "/metrics").await;
        metrics
            .lines()
            .filter(|line| line.starts_with("etcd_network_active_peers{") && line.ends_with(" 1"))
            .count()
            == 2
    })
    .await;

    let client = cluster.client(leader);
    let (one, other) = tokio::join!(
        remove(&client, ids[(leader + 2) % 4]),
        remove(&client, ids[(leader + 3) % 4])
    );
    assert!(
        one.is_ok() != other.is_ok(),
        "exactly one removal must succeed to preserve the quorum: {one:?} {other:?}"
    );
    client.put("a", "1").await.unwrap();
}

#[tokio::test]
async fn invalid_changes_return_etcd_errors() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let own = url(&cluster, 0);
    for (url, text) in [
        ("nonsense", "etcdserver: given member URLs are invalid"),
        (own.as_str(), "etcdserver: Peer URLs already exists"),
    ] {
        assert_eq!(add(&client, url, false).await.unwrap_err().message(), text);
    }
    let id = list(&client).await[0].id;
    let last = remove(&client, id).await.unwrap_err();
    assert_eq!(
        last.message(),
        "etcdserver: re-configuration failed due to not enough started members"
    );
}

#[tokio::test]
async fn join_errors_explain_the_fix() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let new = configure_joiner(&mut cluster);
    let error =
        etcd_server::Server::start(cluster.configs[new].clone()).await.unwrap_err().to_string();
    assert!(error.contains("quorate member add m2 --peer-urls=http://127.0.0.1:"), "{error}");
    // A member that was added, but is started with `--initial-cluster-state=new`.
    add(&cluster.client(0), &url(&cluster, new), false).await.unwrap();
    cluster.configs[new].initial_cluster_state = ClusterState::New;
    let error =
        etcd_server::Server::start(cluster.configs[new].clone()).await.unwrap_err().to_string();
    assert!(error.contains("start it with --initial-cluster-state=existing"), "{error}");
}

#[tokio::test]
async fn an_overdue_promotion_is_reported_until_the_member_votes() {
    let mut cluster =
        Cluster::start(1, |config| config.election_timeout = Duration::from_millis(500)).await;
    let new = configure_joiner(&mut cluster);
    add(&cluster.client(0), &url(&cluster, new), false).await.unwrap();
    until("promotion was not reported as overdue", async || {
        cluster.http(0, "/quorate/journal").await.1.contains(r#""kind":"promotion_overdue""#)
    })
    .await;
    assert!(cluster.http(0, "/metrics").await.1.contains("\nquorate_member_promotion_overdue 1\n"));
    assert!(
        cluster
            .http(0, "/quorate/status")
            .await
            .1
            .contains(r#""overdue_promotion":"promotion overdue"#)
    );
    assert!(
        cluster.client(0).status().await.unwrap().errors.concat().contains("promotion overdue")
    );
    cluster.run(new).await;
    assert!(cluster.members[new].as_ref().unwrap().ready().await);
    assert!(!cluster.client(new).status().await.unwrap().is_learner);
    until("promotion is still reported as overdue", async || {
        cluster.http(0, "/metrics").await.1.contains("\nquorate_member_promotion_overdue 0\n")
    })
    .await;
}

#[tokio::test]
async fn last_voter_leads_before_it_is_left_alone() {
    for is_sent_to_leader in [true, false] {
        let cluster = Cluster::start(2, |config| config.strict_reconfig_check = false).await;
        let leader = cluster.leader().await;
        let client = cluster.client(if is_sent_to_leader { leader } else { 1 - leader });
        let term = client.status().await.unwrap().raft_term;

        let request = MemberRemoveRequest { id: cluster.members[leader].as_ref().unwrap().id() };
        let response =
            ClusterClient::new(client.channel).member_remove(request).await.unwrap().into_inner();
        assert!(response.header.unwrap().raft_term > term);
        cluster.client(1 - leader).put("key", "value").await.unwrap();
    }
}
