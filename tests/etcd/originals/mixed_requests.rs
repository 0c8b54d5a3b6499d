//! Go members must apply every request proposed by a Quorate member with the same result.

use crate::support::dice::{Dice, ops};
use crate::support::watching::{connect, put};
use crate::support::{Cluster, Kind, Member, peer, wait};
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::response_op::Response;
use etcd_wire::pb::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, TxnRequest, TxnResponse,
};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// gRPC clients connected to one member.
struct Asker {
    kv: KvClient<Channel>,
    leases: LeaseClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
}

impl Asker {
    async fn of(member: &Member) -> Asker {
        let channel = connect(member).await;
        Asker {
            kv: KvClient::new(channel.clone()),
            leases: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        }
    }

    async fn txn(&mut self, success: Vec<Op>) -> Result<TxnResponse, Status> {
        Ok(self.kv.txn(TxnRequest { success: ops(success), ..TxnRequest::default() }).await?.into_inner())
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
    Op::RequestPut(PutRequest { key: key.to_owned().into(), value: "v".into(), ..PutRequest::default() })
}

fn read_at(revision: i64) -> Op {
    Op::RequestRange(RangeRequest { key: "key".into(), revision, ..RangeRequest::default() })
}

fn within(success: Vec<Op>) -> Op {
    Op::RequestTxn(TxnRequest { success: ops(success), ..TxnRequest::default() })
}

/// Asserts that all members converge on the same history. Go members may lag briefly.
async fn assert_alike(cluster: &Cluster, after: &str) {
    let mut clients = Vec::new();
    for member in &cluster.members {
        clients.push(MaintenanceClient::new(connect(member).await));
    }
    let mut told = Vec::new();
    for _ in 0..100 {
        told.clear();
        for client in &mut clients {
            let answer = client.hash_kv(HashKvRequest { revision: 0 }).await.expect("HashKV succeeds").into_inner();
            told.push((answer.header.expect("response has a header").revision, answer.compact_revision, answer.hash));
        }
        if told.iter().all(|one| *one == told[0]) {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    panic!("members diverged after {after}; (revision, compact revision, hash): {told:?}");
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime")
}

#[test]
fn a_transaction_that_reads_what_cannot_be_read_writes_nowhere() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    runtime().block_on(async {
        let mut asker = Asker::of(&cluster.members[0]).await;
        for value in 0..8 {
            put(&mut asker.kv, "key", vec![value]).await.expect("put succeeds");
        }
        asker.compact(5).await.expect("compaction succeeds");
        for (revision, text) in [(2, "has been compacted"), (99, "is a future revision"), (-7, "has been compacted")] {
            let refused = asker.txn(vec![put_op("written"), read_at(revision)]).await.expect_err("revision is out of range");
            assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
            assert!(refused.message().contains(text), "{refused}");
            assert_alike(&cluster, &format!("a read at revision {revision}")).await;
        }
        // An available revision is readable, and the response does not expose how the transaction was logged.
        let done = asker.txn(vec![put_op("written"), read_at(6), within(vec![put_op("deeper")])]).await.expect("transaction succeeds");
        assert!(done.succeeded && done.header.as_ref().is_some_and(|header| header.revision == 10), "{done:?}");
        assert_eq!(done.responses.len(), 3);
        let Some(Response::ResponseRange(read)) = &done.responses[1].response else { panic!("{done:?}") };
        assert_eq!(read.kvs[0].value[..], [4]);
        assert_alike(&cluster, "a historical read").await;
    });
}

#[test]
fn without_space_a_put_within_a_nested_transaction_is_done_nowhere() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    runtime().block_on(async {
        let mut asker = Asker::of(&cluster.members[0]).await;
        put(&mut asker.kv, "key", vec![1]).await.expect("put succeeds");
        asker.alarm(AlarmAction::Activate, AlarmType::Nospace).await;
        let refused = asker.txn(vec![within(vec![put_op("nested")])]).await.expect_err("NOSPACE rejects puts");
        assert!(refused.message().contains("database space exceeded"), "{refused}");
        assert_alike(&cluster, "a nested put under NOSPACE").await;
        let delete = Op::RequestDeleteRange(DeleteRangeRequest { key: "key".into(), ..DeleteRangeRequest::default() });
        asker.txn(vec![within(vec![delete])]).await.expect("NOSPACE allows deletes");
        assert_alike(&cluster, "a nested delete under NOSPACE").await;
    });
}

#[test]
fn members_of_both_kinds_read_a_transaction_of_any_depth() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Quorate]);
    runtime().block_on(async {
        let deep = |levels: usize| (0..levels).fold(put_op(&format!("{levels} levels")), |op, _| within(vec![op]));
        for (member, levels) in [(0, vec![45, 46, 47, 48]), (1, vec![45, 49, 60, 120])] {
            let mut asker = Asker::of(&cluster.members[member]).await;
            for levels in levels {
                // The response may exceed this client's recursion limit. Only the members' state matters.
                let _ = asker.txn(vec![deep(levels)]).await;
                put(&mut asker.kv, "key", vec![1]).await.expect("cluster still serves");
                assert_alike(&cluster, &format!("{levels} levels through member {member}")).await;
            }
        }
    });
}

#[test]
fn what_clients_ask_of_quorate_goes_alike_with_go() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let seed = std::env::var("QUORATE_REQUESTS_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(0x5eed);
    let mut dice = Dice(seed);
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    runtime().block_on(async {
        let mut asker = Asker::of(&cluster.members[0]).await;
        let (mut revision, mut done, mut refused) = (1, 0, 0);
        for step in 0..1500 {
            let (what, outcome) = match dice.roll(40) {
                0 => {
                    // Avoid revision 0: Go etcd would then return that compaction's hash for a request for the latest revision.
                    let at = (revision - dice.roll(12) as i64).max(1);
                    (format!("a compaction at {at}"), asker.compact(at).await)
                }
                1 => {
                    let (id, ttl) = (1 + dice.roll(4) as i64, 600);
                    let granted = asker.leases.lease_grant(LeaseGrantRequest { id, ttl }).await;
                    (format!("granting lease {id}"), granted.map(drop))
                }
                2 => {
                    let id = 1 + dice.roll(4) as i64;
                    (format!("revoking lease {id}"), asker.leases.lease_revoke(LeaseRevokeRequest { id }).await.map(drop))
                }
                3 => {
                    let alarm = if dice.roll(4) == 0 { AlarmType::Corrupt } else { AlarmType::Nospace };
                    asker.alarm(AlarmAction::Activate, alarm).await;
                    (format!("{alarm:?}"), Ok(()))
                }
                4..9 => {
                    for alarm in [AlarmType::Corrupt, AlarmType::Nospace] {
                        asker.alarm(AlarmAction::Deactivate, alarm).await;
                    }
                    ("disarming alarms".to_owned(), Ok(()))
                }
                _ => {
                    let txn = dice.txn(2, revision);
                    let answer = asker.kv.txn(txn.clone()).await;
                    if let Ok(answer) = &answer {
                        revision = answer.get_ref().header.as_ref().expect("response has a header").revision;
                    }
                    (format!("{txn:?}"), answer.map(drop))
                }
            };
            match &outcome {
                Ok(()) => done += 1,
                Err(status) if [Code::Unavailable, Code::Internal].contains(&status.code()) => panic!("{what} failed: {status}"),
                Err(_) => refused += 1,
            }
            if step % 25 == 0 {
                assert_alike(&cluster, &format!("step {step} of seed {seed}, {what}: {outcome:?}")).await;
            }
        }
        assert_alike(&cluster, &format!("all steps of seed {seed}")).await;
        println!("{done} requests succeeded, {refused} were rejected; final revision {revision}");
        assert!(done > 500 && refused > 100);
    });
    wait("all members to respond", || cluster.members.iter().all(|member| member.status().is_some()));
}
