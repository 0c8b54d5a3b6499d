//! A keep-alive that the leader renews while the client's follower confirms it ([`RenewedBatch`]).

use super::EtcdWorld;
use checker::Invariant;
use consensus::{Instant, Position};
use etcd_member::RenewedBatch;
use keyspace::{KeyspaceError, KeyspaceResponse, KeyspaceResult};

/// The two halves of such a keep-alive.
#[derive(Clone, Debug)]
pub(super) struct FollowerRenewal {
    lease: i64,
    arrived_at: Instant,
    /// The highest term whose leader had started its lease timers when the keep-alive arrived.
    timers_term: u64,
    /// Whether any member had applied the lease's revocation by then.
    was_revoked: bool,
    renewed: Option<RenewedBatch>,
    read: Option<(Position, Vec<Option<i64>>)>,
}

impl FollowerRenewal {
    pub(super) fn begin(world: &EtcdWorld, lease: i64) -> FollowerRenewal {
        let keyspace_checker = world.clients.keyspace_checker.borrow();
        FollowerRenewal {
            lease,
            arrived_at: world.time.now(),
            timers_term: keyspace_checker.timers_term,
            was_revoked: !keyspace_checker.model.leases.contains_key(&lease),
            renewed: None,
            read: None,
        }
    }

    /// Records the response to either half. Returns the TTL for the client once both have arrived.
    pub(super) fn on_response(
        &mut self,
        world: &mut EtcdWorld,
        position: Position,
        response: KeyspaceResult,
    ) -> Option<i64> {
        match response {
            Ok(KeyspaceResponse::LeaseTtls(ttls)) => self.read = Some((position, ttls)),
            Ok(KeyspaceResponse::LeaseRenewal(renewal)) => {
                self.renewed = Some(RenewedBatch::new(position, [Some(renewal)]))
            }
            Err(KeyspaceError::LeaseNotFound) => {
                self.renewed = Some(RenewedBatch::new(position, [None]))
            }
            _ => {}
        }

        let renewed = self.renewed.as_ref()?;
        let (read_at, granted_ttls) = self.read.as_ref()?;
        let ttl = renewed.confirm(*read_at, granted_ttls)[0];
        self.check(world, renewed.term, ttl);
        Some(ttl)
    }

    fn check(&self, world: &mut EtcdWorld, term: u64, ttl: i64) {
        let FollowerRenewal { lease, timers_term, .. } = *self;
        if ttl == 0 && world.clients.keyspace_checker.borrow().model.leases.contains_key(&lease) {
            world.violate(
                Invariant::ResponsesAreDurable,
                format!("lease {lease:x} exists, but was reported as not found"),
            );
        }
        if ttl <= 0 {
            return;
        }

        if term < timers_term {
            let detail = format!(
                "lease {lease:x} was renewed in term {term}, after the timers of term \
                 {timers_term} had started"
            );
            world.violate(Invariant::ReadsAreFresh, detail);
        }
        if self.was_revoked {
            world.violate(
                Invariant::ReadsAreFresh,
                format!("lease {lease:x} was renewed after its revocation"),
            );
        }

        let mut keyspace_checker = world.clients.keyspace_checker.borrow_mut();
        keyspace_checker.count("renewals confirmed by followers");
        keyspace_checker.guarantee_ttl(lease, self.arrived_at, ttl);
    }
}
