//! Go members must apply every request proposed by a Quorate member with the same result.

use crate::support::random::{RequestRng, ops};
use crate::support::watching::{connect, put};
use crate::support::{Cluster, Kind, Member, peer, wait};
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::response_op::Response;
use etcd_wire::pb::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, HashKvRequest,
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse,
};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// gRPC clients connected to one member.
struct Client {
    kv: KvClient<Channel>,
    leases: LeaseClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
}

impl Client {
    async fn connect(member: &Member) -> Client {
        let channel = connect(member).await;
        Client {
            kv: KvClient::new(channel.clone()),
            leases: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        }
    }

    async fn txn(&mut self, success: Vec<Op>) -> Result<TxnResponse, Status> {
        Ok(self
            .kv
            .txn(TxnRequest { success: ops(success), ..TxnRequest::default() })
            .await?
            .into_inner())
    }

    async fn compact(&mut self, revision: i64) -> Result<(), Status> {
        self.kv.compact(CompactionRequest { revision, physical: false }).await.map(drop)
    }

    async fn alarm(&mut self, action: AlarmAction, alarm: AlarmType) {
        let request = AlarmRequest { action: action.into(), member_id: 7, alarm: alarm.into() };
        self.maintenance.alarm(request).await.expect("alarm request succeeds");
    }
}

fn put_op(key: &str) -> Op {
    Op::RequestPut(PutRequest {
        key: key.to_owned().into(),
        value: "v".into(),
        ..PutRequest::default()
    })
}

fn read_at(revision: i64) -> Op {
    Op::RequestRange(RangeRequest { key: "key".into(), revision, ..RangeRequest::default() })
}

fn nested_txn(success: Vec<Op>) -> Op {
    Op::RequestTxn(TxnRequest { success: ops(success), ..TxnRequest::default() })
}

/// Asserts that all members converge on the same history. Go members may lag briefly.
async fn assert_converged(cluster: &Cluster, after: &str) {
    let mut clients = Vec::new();
    for member in &cluster.members {
        clients.push(MaintenanceClient::new(connect(member).await));
    }
    let mut states = Vec::new();
    for _ in 0..100 {
        states.clear();
        for client in &mut clients {
            let response = client
                .hash_kv(HashKvRequest { revision: 0 })
                .await
                .expect("HashKV succeeds")
                .into_inner();
            states.push((
                response.header.expect("response has a header").revision,
                response.compact_revision,
                response.hash,
            ));
        }
        if states.iter().all(|state| *state == states[0]) {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    panic!("members diverged after {after}; (revision, compact revision, hash): {states:?}");
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime")
}

#[test]
fn txn_reading_unavailable_revision_writes_nothing() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    runtime().block_on(async {
        let mut client = Client::connect(&cluster.members[0]).await;
        for value in 0..8 {
            put(&mut client.kv, "key", vec![value]).await.expect("put succeeds");
        }
        client.compact(5).await.expect("compaction succeeds");
        for (revision, text) in
            [(2, "has been compacted"), (99, "is a future revision"), (-7, "has been compacted")]
        {
            let rejected = client
                .txn(vec![put_op("written"), read_at(revision)])
                .await
                .expect_err("revision is out of range");
            assert_eq!(rejected.code(), Code::OutOfRange, "{rejected}");
            assert!(rejected.message().contains(text), "{rejected}");
            assert_converged(&cluster, &format!("a read at revision {revision}")).await;
        }
        // An available revision is readable, and the response does not expose how the transaction
        // was logged.
        let txn_response = client
            .txn(vec![put_op("written"), read_at(6), nested_txn(vec![put_op("deeper")])])
            .await
            .expect("transaction succeeds");
        assert!(
            txn_response.succeeded
                && txn_response.header.as_ref().is_some_and(|header| header.revision == 10),
            "{txn_response:?}"
        );
        assert_eq!(txn_response.responses.len(), 3);
        let Some(Response::ResponseRange(read)) = &txn_response.responses[1].response else {
            panic!("{txn_response:?}")
        };
        assert_eq!(read.kvs[0].value[..], [4]);
        assert_converged(&cluster, "a historical read").await;
    });
}

#[test]
fn nospace_rejects_nested_put_on_all_members() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    runtime().block_on(async {
        let mut client = Client::connect(&cluster.members[0]).await;
        put(&mut client.kv, "key", vec![1]).await.expect("put succeeds");
        client.alarm(AlarmAction::Activate, AlarmType::Nospace).await;
        let rejected = client
            .txn(vec![nested_txn(vec![put_op("nested")])])
            .await
            .expect_err("NOSPACE rejects puts");
        assert!(rejected.message().contains("database space exceeded"), "{rejected}");
        assert_converged(&cluster, "a nested put under NOSPACE").await;
        let delete = Op::RequestDeleteRange(DeleteRangeRequest {
            key: "key".into(),
            ..DeleteRangeRequest::default()
        });
        client.txn(vec![nested_txn(vec![delete])]).await.expect("NOSPACE allows deletes");
        assert_converged(&cluster, "a nested delete under NOSPACE").await;
    });
}

#[test]
fn mixed_cluster_applies_deeply_nested_txns() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Quorate]);
    runtime().block_on(async {
        let deep = |levels: usize| {
            (0..levels).fold(put_op(&format!("{levels} levels")), |op, _| nested_txn(vec![op]))
        };
        for (member, levels) in [(0, vec![45, 46, 47, 48]), (1, vec![45, 49, 60, 120])] {
            let mut client = Client::connect(&cluster.members[member]).await;
            for levels in levels {
                // The response may exceed this client's recursion limit. Only the members' state
                // matters.
                let _ = client.txn(vec![deep(levels)]).await;
                put(&mut client.kv, "key", vec![1]).await.expect("cluster still serves");
                assert_converged(&cluster, &format!("{levels} levels through member {member}"))
                    .await;
            }
        }
    });
}

#[test]
fn random_requests_keep_mixed_cluster_consistent() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let seed = std::env::var("QUORATE_REQUESTS_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(0x5eed);
    let mut rng = RequestRng(seed);
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    runtime().block_on(async {
        let mut client = Client::connect(&cluster.members[0]).await;
        let mut revision = 1;
        let mut succeeded = 0;
        let mut rejected = 0;
        for step in 0..1500 {
            let (description, outcome) = match rng.below(40) {
                0 => {
                    // Avoid revision 0: Go etcd would then return that compaction's hash for a
                    // request for the latest revision.
                    let compact_revision = (revision - rng.below(12) as i64).max(1);
                    (
                        format!("a compaction at {compact_revision}"),
                        client.compact(compact_revision).await,
                    )
                }
                1 => {
                    let id = 1 + rng.below(4) as i64;
                    let ttl = 600;
                    let granted = client.leases.lease_grant(LeaseGrantRequest { id, ttl }).await;
                    (format!("granting lease {id}"), granted.map(drop))
                }
                2 => {
                    let id = 1 + rng.below(4) as i64;
                    (
                        format!("revoking lease {id}"),
                        client.leases.lease_revoke(LeaseRevokeRequest { id }).await.map(drop),
                    )
                }
                3 => {
                    let alarm =
                        if rng.below(4) == 0 { AlarmType::Corrupt } else { AlarmType::Nospace };
                    client.alarm(AlarmAction::Activate, alarm).await;
                    (format!("{alarm:?}"), Ok(()))
                }
                4..9 => {
                    for alarm in [AlarmType::Corrupt, AlarmType::Nospace] {
                        client.alarm(AlarmAction::Deactivate, alarm).await;
                    }
                    ("disarming alarms".to_owned(), Ok(()))
                }
                _ => {
                    let txn = rng.txn(2, revision);
                    let response = client.kv.txn(txn.clone()).await;
                    if let Ok(response) = &response {
                        revision = response
                            .get_ref()
                            .header
                            .as_ref()
                            .expect("response has a header")
                            .revision;
                    }
                    (format!("{txn:?}"), response.map(drop))
                }
            };
            match &outcome {
                Ok(()) => succeeded += 1,
                Err(status) if [Code::Unavailable, Code::Internal].contains(&status.code()) => {
                    panic!("{description} failed: {status}")
                }
                Err(_) => rejected += 1,
            }
            if step % 25 == 0 {
                assert_converged(
                    &cluster,
                    &format!("step {step} of seed {seed}, {description}: {outcome:?}"),
                )
                .await;
            }
        }
        assert_converged(&cluster, &format!("all steps of seed {seed}")).await;
        println!(
            "{succeeded} requests succeeded, {rejected} were rejected; final revision {revision}"
        );
        assert!(succeeded > 500 && rejected > 100);
    });
    wait("all members to respond", || {
        cluster.members.iter().all(|member| member.status().is_some())
    });
}
