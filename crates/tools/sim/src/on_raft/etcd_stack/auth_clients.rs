//! An administrator who changes users, roles and permissions, and the identities of the other
//! clients.

use super::auth_model::{AuthModel, required_permissions};
use super::server::EtcdEvent;
use super::{EtcdClientsAndServers, EtcdStack, EtcdWorld, Requester, send_command};
use crate::feature::Feature;
use crate::on_raft::Raft;
use crate::plan::Plan;
use crate::topology::pick;
use bytes::Bytes;
use consensus::Rng;
use keyspace::{
    AuthRequest, Caller, Command, PasswordHash, Permission, PermissionKind, Query, ROOT,
    RangeRequest,
};

const USERS: [&str; 2] = ["alice", "bob"];
const ROLES: [&str; 2] = ["dev", "ops"];
/// Adjacent, overlapping, single-key and unbounded ranges.
const RANGES: [(&str, &str); 6] =
    [("t/0", "t/4"), ("t/4", "t0"), ("t/2", "t/6"), ("t/6", ""), ("l/", "l0"), ("r", "\0")];

pub(super) fn on_auth_client(world: &mut EtcdWorld) {
    if world.workload.is_stopped {
        return;
    }
    world.clients.schedule_soon(&mut world.time, EtcdEvent::AuthClientActs);
    let Some(member) = world.clients.random_member(&world.members) else { return };
    let keyspace_checker = world.clients.keyspace_checker.borrow();
    let auth = keyspace_checker.auth.clone();
    let lease = keyspace_checker.model.leases.keys().next().copied();
    drop(keyspace_checker);
    let request = Command::Auth(next_request(&mut world.clients.rng, &auth));
    let command = match (world.clients.rng.below(16), lease) {
        (0, Some(id)) => world.clients.as_random_user(&world.plan, Command::LeaseRevoke { id }),
        (0..4, _) => world.clients.as_random_user(&world.plan, request),
        _ => request,
    };
    send_command(world, member, Requester::Stateless, command);
}

/// Makes `root` the caller, with a token that is never stale, unless the command has a caller.
pub(super) fn as_root(command: Command) -> Command {
    match command {
        Command::AsUser(..) | Command::Member(_) => command,
        _ => Command::AsUser(Caller { user: ROOT.into(), revision: u64::MAX }, Box::new(command)),
    }
}

/// etcd's verdict on a reversed range depends on the shape of its interval tree, which is not
/// modeled.
fn is_ordered(key: &Bytes, range_end: &Bytes) -> bool {
    range_end.is_empty() || key < range_end
}

fn next_request(rng: &mut Rng, auth: &AuthModel) -> AuthRequest {
    let user: Bytes = pick(rng, &USERS).into();
    let role: Bytes = pick(rng, &ROLES).into();
    let (key, range_end) = pick(rng, &RANGES);
    let key = Bytes::from(key);
    let range_end = Bytes::from(range_end);
    let password = Some(PasswordHash(rng.next_u64().to_string().into()));
    // Mostly build up a state in which permissions matter.
    match rng.below(40) {
        0 => AuthRequest::Disable,
        1 => AuthRequest::UserDelete { name: user },
        2 => AuthRequest::RoleDelete { name: role },
        3 => AuthRequest::UserRevokeRole { user, role },
        4 => AuthRequest::UserChangePassword { name: user, password },
        5 => AuthRequest::Enable,
        _ if !auth.users.contains_key(ROOT) => {
            AuthRequest::UserAdd { name: ROOT.into(), password, no_password: false }
        }
        _ if !auth.has_role(ROOT, ROOT) => {
            AuthRequest::UserGrantRole { user: ROOT.into(), role: ROOT.into() }
        }
        _ if !auth.users.contains_key(&user) => {
            AuthRequest::UserAdd { name: user, password, no_password: false }
        }
        _ if !auth.roles.contains_key(&role) => AuthRequest::RoleAdd { name: role },
        6..20 if !auth.is_enabled => AuthRequest::Enable,
        6..9 => AuthRequest::Status,
        9..11 => AuthRequest::Authenticate { user, token: "token".into() },
        11..13 => AuthRequest::UserGet { name: user },
        13..15 => AuthRequest::RoleGet { name: role },
        15..20 => AuthRequest::RoleRevokePermission { name: role, key, range_end },
        20..28 => AuthRequest::UserGrantRole { user, role },
        _ => {
            let kind = pick(
                rng,
                &[PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite],
            );
            AuthRequest::RoleGrantPermission {
                name: role,
                permission: Some(Permission { kind, key, range_end }),
            }
        }
    }
}

impl EtcdClientsAndServers {
    /// Sends most commands as an ordinary user, if this run has users.
    pub(super) fn as_random_user(
        &mut self,
        plan: &Plan<Raft<EtcdStack>>,
        command: Command,
    ) -> Command {
        let Some(caller) = self.random_caller(plan) else { return command };
        let required = required_permissions(&command, &self.keyspace_checker.borrow().model);
        let is_modeled =
            required.iter().all(|required| is_ordered(&required.key, &required.range_end));
        if is_modeled { Command::AsUser(caller, Box::new(command)) } else { command }
    }

    /// Like [`Self::as_random_user`], for a read.
    pub(super) fn read_as_random_user(
        &mut self,
        plan: &Plan<Raft<EtcdStack>>,
        range: RangeRequest,
    ) -> Query {
        let caller = self.random_caller(plan).filter(|_| is_ordered(&range.key, &range.range_end));
        let Some(Caller { user, revision }) = caller else { return Query::Range(range) };
        Query::AsUser {
            user,
            revision: self.rng.one_in(1, 2).then_some(revision),
            query: Box::new(Query::Range(range)),
        }
    }

    fn random_caller(&mut self, plan: &Plan<Raft<EtcdStack>>) -> Option<Caller> {
        let revision = self.keyspace_checker.borrow().auth.revision();
        let rng = &mut self.rng;
        match plan.uses(Feature::Auth).then(|| rng.below(16))? {
            0..5 => None,
            5 => Some(Caller::default()),
            6 => Some(Caller { user: pick(rng, &USERS).into(), revision: revision - 1 }),
            _ => Some(Caller { user: pick(rng, &USERS).into(), revision }),
        }
    }
}
