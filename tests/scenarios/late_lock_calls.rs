//! A Lock or Campaign call ends at a partitioned member, and its retry waits at another one with
//! the same lease. The first call's writes arrive after the partition. The retry must keep its
//! place, and be the only winner. Without a retry, the first call's key must disappear.

use crate::harness::executor::Executor;
use crate::harness::workload::locks::Contest;
use crate::harness::{Channels, Cluster, Cut, Fault, Network, Product, Spec};
use crate::support::wait;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use rustix::process::Signal;
use std::time::Duration;
use tokio::task::JoinHandle;
use tonic::Status;

/// The leases of the clients, in the order in which they must win.
const HOLDER: i64 = 1;
const RETRIER: i64 = 2;
const RIVAL: i64 = 3;

/// The member that is partitioned, which runs Quorate, and a healthy one.
const CUT_OFF: usize = 2;
const HEALTHY: usize = 0;

/// Time for a call to reach its member, and for a cancellation to take effect. A partitioned member
/// shows neither.
const CALL_DELAY: Duration = Duration::from_millis(300);

/// The state of the first call when the partition begins.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FirstCall {
    NotStarted,
    Waiting,
}

#[test]
fn late_write_spares_the_retry() {
    retry_elsewhere(&[], HEALTHY, FirstCall::NotStarted);
}

#[test]
fn late_deletion_spares_the_retry() {
    retry_elsewhere(&[], HEALTHY, FirstCall::Waiting);
}

#[test]
fn call_that_ends_without_a_quorum_is_withdrawn() {
    Spec::new(Product::Etcd).run(|mut cluster| {
        let clients = Clients::new(&cluster);
        let others = cluster.all_but(&[CUT_OFF]);
        let cancel = |calls: Vec<JoinHandle<_>>| {
            calls.iter().for_each(JoinHandle::abort);
            std::thread::sleep(CALL_DELAY);
        };
        let wait_for_withdrawal = |cluster: &Cluster, lease| {
            let mut client = cluster.client(CUT_OFF, Duration::from_secs(10));
            wait("a write", || client.put("barrier", Vec::new()));
            wait("the withdrawal", || versions(cluster, CUT_OFF, lease) == [0, 0]);
        };

        // The writes of free locks are in the leader's log, and commit after their calls have
        // ended.
        transfer_leadership(&cluster, CUT_OFF);
        cluster.signal(&others, Signal::STOP);
        let calls = clients.call(CUT_OFF, RIVAL);
        std::thread::sleep(CALL_DELAY);
        cancel(calls);
        cluster.signal(&others, Signal::CONT);
        wait_for_withdrawal(&cluster, RIVAL);

        // The deletions of waiting calls are lost with their leader.
        transfer_leadership(&cluster, HEALTHY);
        for call in clients.call(HEALTHY, HOLDER) {
            clients.executor.handle().block_on(call).unwrap().unwrap();
        }
        let calls = clients.call(CUT_OFF, RETRIER);
        wait_for_keys(&cluster, CUT_OFF, RETRIER);
        cluster.signal(&others, Signal::STOP);
        cancel(calls);
        cluster.kill(&others);
        cluster.spawn(&others);
        wait_for_withdrawal(&cluster, RETRIER);
        assert_eq!(versions(&cluster, CUT_OFF, HOLDER), [1, 1]);
    });
}

mod originals {
    use super::{CUT_OFF, FirstCall, HEALTHY, retry_elsewhere};

    #[test]
    fn late_write_spares_the_retry_at_a_go_member() {
        retry_elsewhere(&[0, 1], HEALTHY, FirstCall::NotStarted);
    }

    #[test]
    fn deposed_leader_does_not_repeat_its_deletion_beside_go_members() {
        retry_elsewhere(&[0, 1], CUT_OFF, FirstCall::Waiting);
    }
}

fn retry_elsewhere(originals: &[usize], leader: usize, first_call: FirstCall) {
    Spec { originals, network: Network::Proxy, ..Spec::new(Product::Etcd) }.run(|mut cluster| {
        let clients = Clients::new(&cluster);
        for call in clients.call(HEALTHY, HOLDER) {
            clients.executor.handle().block_on(call).unwrap().unwrap();
        }
        transfer_leadership(&cluster, leader);

        let mut first = Vec::new();
        if first_call == FirstCall::Waiting {
            first = clients.call(CUT_OFF, RETRIER);
            wait_for_keys(&cluster, CUT_OFF, RETRIER);
        }
        let partition = Fault::Hold(Cut::Partition).inject(&mut cluster, &[CUT_OFF]);
        if first_call == FirstCall::NotStarted {
            first = clients.call(CUT_OFF, RETRIER);
            std::thread::sleep(CALL_DELAY);
        }
        first.iter().for_each(JoinHandle::abort);
        std::thread::sleep(CALL_DELAY);

        wait("a healthy leader", || {
            cluster.all_but(&[CUT_OFF]).into_iter().any(|member| cluster.members.leads(member))
        });
        // A Quorate member writes the key in any case, and a Go member only if it is missing.
        let before =
            if originals.is_empty() { versions(&cluster, HEALTHY, RETRIER) } else { [0; 2] };
        let retries = clients.call(HEALTHY, RETRIER);
        wait("the retries", || {
            versions(&cluster, HEALTHY, RETRIER)
                .into_iter()
                .zip(before)
                .all(|(now, before)| now > before)
        });
        let rivals = clients.call(HEALTHY, RIVAL);
        wait_for_keys(&cluster, HEALTHY, RIVAL);

        // The first write follows the late ones, and the second follows a cleanup that they might
        // start.
        partition.repair(&mut cluster);
        let mut client = cluster.client(CUT_OFF, Duration::from_secs(10));
        (0..2).for_each(|_| wait("a write", || client.put("barrier", Vec::new())));

        clients.revoke(HOLDER);
        wait("the retries to end", || retries.iter().all(JoinHandle::is_finished));
        let results: Vec<_> = retries
            .into_iter()
            .map(|call| clients.executor.handle().block_on(call).unwrap())
            .collect();
        assert!(results.iter().all(Result::is_ok), "a retry has failed: {results:?}");
        assert!(
            !versions(&cluster, HEALTHY, RETRIER).contains(&0),
            "a retry has won without its key"
        );
        assert!(!rivals.iter().any(JoinHandle::is_finished), "a second client has won");
    });
}

struct Clients {
    executor: Executor,
    channels: Channels,
}

impl Clients {
    fn new(cluster: &Cluster) -> Clients {
        let executor = Executor::start("clients");
        let channels = Channels::new(cluster, executor.handle());
        for id in [HOLDER, RETRIER, RIVAL] {
            let grant = async {
                LeaseClient::new(channels.to(HEALTHY))
                    .lease_grant(LeaseGrantRequest { id, ttl: 600 })
                    .await
            };
            executor.handle().block_on(grant).unwrap();
        }
        Clients { executor, channels }
    }

    /// Starts a Lock call and a Campaign call.
    fn call(&self, member: usize, lease: i64) -> Vec<JoinHandle<Result<Bytes, Status>>> {
        let _context = self.executor.handle().enter();
        Contest::ALL
            .map(|contest| {
                tokio::spawn(contest.win(self.channels.to(member), format!("{contest:?}"), lease))
            })
            .into()
    }

    fn revoke(&self, id: i64) {
        let revoke = async {
            LeaseClient::new(self.channels.to(HEALTHY))
                .lease_revoke(LeaseRevokeRequest { id })
                .await
        };
        self.executor.handle().block_on(revoke).unwrap();
    }
}

fn transfer_leadership(cluster: &Cluster, member: usize) {
    let status: serde_json::Value =
        serde_json::from_str(&cluster.run(member, "endpoint status -w json")).unwrap();
    let command =
        format!("move-leader {:x}", status[0]["Status"]["header"]["member_id"].as_u64().unwrap());
    wait("the leadership transfer", || {
        cluster.try_run(&[cluster.leader()], &command).status.success()
    });
    cluster.wait_until_serving();
}

fn wait_for_keys(cluster: &Cluster, member: usize, lease: i64) {
    wait("the candidates' keys", || !versions(cluster, member, lease).contains(&0));
}

/// The number of writes to the lease's keys in the lock and the election.
fn versions(cluster: &Cluster, member: usize, lease: i64) -> [usize; 2] {
    let mut contents = None;
    wait("a read", || {
        contents = cluster.client(member, Duration::from_secs(10)).contents();
        contents.is_some()
    });
    let contents = contents.expect("the read succeeded");
    Contest::ALL.map(|contest| {
        contents.get(&format!("{contest:?}/{lease:x}")).map_or(0, |(_, version)| *version)
    })
}
