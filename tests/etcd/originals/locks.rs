//! Compares Quorate's Lock and Election services with Go etcd's.

use crate::support::{Cluster, Kind, peer};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, RangeRequest, ResponseHeader,
};
use etcd_wire::pb::v3electionpb::election_client::ElectionClient;
use etcd_wire::pb::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use etcd_wire::pb::v3lockpb::{LockRequest, UnlockRequest};
use std::fmt::Debug;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// Delay for an observer to subscribe or be notified, neither of which the test can detect.
const OBSERVER_DELAY: Duration = Duration::from_millis(300);

#[test]
fn locks_and_elections_match_go_etcd() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let [theirs, ours] = [Kind::Go, Kind::Quorate].map(|kind| {
        let cluster = Cluster::start(&[kind]);
        runtime.block_on(async {
            let endpoint =
                Channel::from_shared(cluster.members[0].client.clone()).expect("valid URL");
            transcript(endpoint.connect().await.expect("connect to member")).await
        })
    });
    assert!(theirs.len() > 15, "{theirs:#?}");
    assert_eq!(ours, theirs);
}

/// Formats a result without the cluster-specific header fields.
fn describe<T: Debug>(
    response: Result<Response<T>, Status>,
    header: impl Fn(&mut T) -> &mut Option<ResponseHeader>,
) -> String {
    match response.map(Response::into_inner) {
        Ok(mut response) => {
            let revision = header(&mut response).take().map(|header| header.revision);
            format!("{response:?} at {revision:?}")
        }
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

/// Waits until `count` clients hold or wait for `name`.
async fn wait_for_contenders(channel: &Channel, name: &str, count: i64) {
    let mut kv = KvClient::new(channel.clone());
    let key = format!("{name}/").into();
    let range_end = format!("{name}0").into();
    let request = RangeRequest { key, range_end, count_only: true, ..Default::default() };
    let started = Instant::now();
    while kv.range(request.clone()).await.expect("range succeeds").into_inner().count != count {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "timed out waiting for {count} contenders for {name}"
        );
        sleep(Duration::from_millis(10)).await;
    }
}

async fn transcript(channel: Channel) -> Vec<String> {
    let mut transcript = Vec::new();
    let mut leases = LeaseClient::new(channel.clone());
    for id in [7, 8, 9] {
        leases.lease_grant(LeaseGrantRequest { id, ttl: 60 }).await.expect("grant lease");
    }
    let lock = |lease: i64| {
        let mut client = LockClient::new(channel.clone());
        tokio::spawn(async move {
            describe(client.lock(LockRequest { name: "door".into(), lease }).await, |response| {
                &mut response.header
            })
        })
    };
    let mut unlock = LockClient::new(channel.clone());
    transcript.push(lock(1234).await.expect("join task"));
    transcript.push(lock(7).await.expect("join task"));
    transcript.push(lock(7).await.expect("join task"));
    let second = lock(8);
    wait_for_contenders(&channel, "door", 2).await;
    let third = lock(9);
    wait_for_contenders(&channel, "door", 3).await;
    transcript.push(format!("{} {}", second.is_finished(), third.is_finished()));
    leases.lease_revoke(LeaseRevokeRequest { id: 8 }).await.expect("revoke lease");
    transcript
        .push(describe(unlock.unlock(UnlockRequest { key: "door/7".into() }).await, |response| {
            &mut response.header
        }));
    transcript.push(second.await.expect("join task"));
    transcript.push(third.await.expect("join task"));
    transcript
        .push(describe(unlock.unlock(UnlockRequest { key: "nothing".into() }).await, |response| {
            &mut response.header
        }));
    transcript.push(describe(unlock.unlock(UnlockRequest::default()).await, |response| {
        &mut response.header
    }));

    let mut election = ElectionClient::new(channel.clone());
    let leader = || LeaderRequest { name: "mayor".into() };
    let campaign = |lease: i64, value: &str| CampaignRequest {
        name: "mayor".into(),
        lease,
        value: value.to_owned().into(),
    };
    transcript.push(describe(election.leader(leader()).await, |response| &mut response.header));
    // In Go etcd, `observe` does not return until there is a first message.
    let mut observer = election.clone();
    let request = leader();
    let observing = tokio::spawn(async move { observer.observe(request).await });
    sleep(OBSERVER_DELAY).await;
    transcript.push(describe(election.campaign(campaign(1234, "nobody")).await, |response| {
        &mut response.header
    }));
    let won = election
        .campaign(campaign(7, "one"))
        .await
        .map(Response::into_inner)
        .expect("uncontested campaign succeeds");
    let key = won.leader.clone();
    transcript.push(format!("{key:?}"));
    transcript.push(describe(election.campaign(campaign(7, "one again")).await, |response| {
        &mut response.header
    }));
    let mut rival = election.clone();
    let request = campaign(9, "two");
    let second = tokio::spawn(async move {
        describe(rival.campaign(request).await, |response| &mut response.header)
    });
    wait_for_contenders(&channel, "mayor", 2).await;
    transcript.push(describe(election.leader(leader()).await, |response| &mut response.header));
    let proclaim =
        |leader: Option<LeaderKey>| ProclaimRequest { leader, value: "one still".into() };
    transcript.push(describe(election.proclaim(proclaim(key.clone())).await, |response| {
        &mut response.header
    }));
    sleep(OBSERVER_DELAY).await;
    transcript
        .push(describe(election.resign(ResignRequest { leader: key.clone() }).await, |response| {
            &mut response.header
        }));
    transcript.push(second.await.expect("join task"));
    transcript.push(describe(election.proclaim(proclaim(key.clone())).await, |response| {
        &mut response.header
    }));
    transcript
        .push(describe(election.proclaim(proclaim(None)).await, |response| &mut response.header));
    transcript.push(describe(election.resign(ResignRequest { leader: key }).await, |response| {
        &mut response.header
    }));
    transcript.push(describe(election.resign(ResignRequest { leader: None }).await, |response| {
        &mut response.header
    }));
    let mut observed = observing.await.expect("join task").expect("observe succeeds").into_inner();
    for _ in 0..4 {
        let message =
            observed.message().await.map(|message| Response::new(message.expect("stream is open")));
        transcript.push(describe(message, |response| &mut response.header));
    }
    transcript
}
