//! Reads from published views, which the etcd server runs on its client threads.
//!
//! A reader takes the published view and reads it much later, after the state machine may have
//! applied entries, flushed, swept or been replaced. The response is checked like any other. The
//! published view must also never be older than the member's responses.

use super::server::{EtcdEvent, SimEtcdServer};
use super::{EtcdStack, EtcdWorld, deliver_response};
use crate::members::Members;
use crate::on_raft::Raft;
use checker::{Invariant, RaftRules, SharedChecker};
use consensus::Position;
use etcd_storage::FrozenValues;
use keyspace::{KeyspaceError, KeyspaceResponse, Query, RangeCursor, ReadView};
use std::rc::Rc;
use std::time::Duration;

pub(super) type View = Rc<ReadView<FrozenValues>>;

/// A read that has acquired its view.
pub(super) struct ViewRead {
    token: u64,
    query: Query,
    view: View,
    /// State of a chunked range: the applied position of the first view, the partial response, and
    /// the cursor.
    chunked: Option<(Position, keyspace::RangeResult, RangeCursor)>,
}

/// A few key reads go to the replica instead, as health checks do.
pub(super) fn is_read_from_view(token: u64, query: &Query) -> bool {
    query.is_kv_read() && !token.is_multiple_of(5)
}

pub(super) fn publish_view(
    servers: &mut [SimEtcdServer],
    members: &mut Members<Raft<EtcdStack>>,
    member: usize,
) {
    let view = members.process(member).replica.machine().inner.read_view();
    servers[member].view = Some(Rc::new(view));
}

/// Checks, when a member sends a response, that the published view includes everything applied.
pub(super) fn check_published(
    servers: &[SimEtcdServer],
    members: &Members<Raft<EtcdStack>>,
    checker: &SharedChecker<RaftRules>,
    member: usize,
) {
    let (Some(view), Some(process)) = (&servers[member].view, &members[member].process) else {
        return;
    };
    let published = view.revision();
    let revision = process.replica.machine().inner.revision();
    if published < revision {
        let detail = format!(
            "member {} responded at revision {revision}, but its published view is at revision \
             {published}",
            member + 1
        );
        checker.violate(Invariant::ReadsAreFresh, detail);
    }
}

/// Starts a read on the published view or, if there is none, on the view as of the end of this
/// iteration.
pub(super) fn begin_view_read(world: &mut EtcdWorld, member: usize, token: u64, query: Query) {
    let view = current_view(&world.clients.servers, &mut world.members, member);
    schedule_view_read(world, member, ViewRead { token, query, view, chunked: None });
}

fn current_view(
    servers: &[SimEtcdServer],
    members: &mut Members<Raft<EtcdStack>>,
    member: usize,
) -> View {
    let published = servers[member].view.clone();
    published
        .unwrap_or_else(|| Rc::new(members.process(member).replica.machine().inner.read_view()))
}

fn schedule_view_read(world: &mut EtcdWorld, member: usize, read: ViewRead) {
    let millis_max = if world.clients.rng.one_in(1, 8) { 300 } else { 2 };
    let delay = world.clients.rng.between(Duration::ZERO, Duration::from_millis(millis_max));
    let incarnation = world.members[member].incarnation;
    world.clients.schedule(
        &mut world.time,
        delay,
        EtcdEvent::ReadView { member, incarnation, read: Box::new(read) },
    );
}

pub(super) fn on_view_read(world: &mut EtcdWorld, member: usize, mut read: ViewRead) {
    world.clients.keyspace_checker.borrow_mut().count("reads from views");
    let applied = read.chunked.as_ref().map_or(read.view.applied(), |(applied, ..)| *applied);
    let is_chunked = matches!(read.query.inner(), Query::Range(range) if !range.count_only)
        && read.token.is_multiple_of(2);
    let response = if is_chunked {
        next_chunk(&world.clients.servers, &mut world.members, member, &mut read).transpose()
    } else {
        Some(read.view.read(&read.query))
    };
    if matches!(response, Some(Err(keyspace::KeyspaceError::Unreadable))) {
        world.check_machine(member);
        return;
    }
    match response {
        Some(response) => deliver_response(
            world,
            member,
            read.token,
            replica::RequestResult::Read(applied, response),
        ),
        None => schedule_view_read(world, member, read),
    }
}

/// Reads one chunk from the newest view that still has the range's revision. Returns the response
/// once it is complete.
fn next_chunk(
    servers: &[SimEtcdServer],
    members: &mut Members<Raft<EtcdStack>>,
    member: usize,
    read: &mut ViewRead,
) -> Result<Option<KeyspaceResponse>, KeyspaceError> {
    let Some((_, response, cursor)) = &mut read.chunked else {
        let (KeyspaceResponse::Range(response), mut cursors) =
            read.view.begin_chunked(&read.query, 0)?
        else {
            unreachable!("a range query returns a range response")
        };
        read.chunked = Some((read.view.applied(), response, cursors.remove(0)));
        return Ok(None);
    };
    let newest = current_view(servers, members, member);
    if newest.can_resume(cursor) {
        read.view = newest;
    }
    response.kvs.extend(read.view.next_chunk(cursor, 1)?);
    Ok(cursor.is_done().then(|| KeyspaceResponse::Range(std::mem::take(response))))
}
