//! Watch requests in any order must preserve the dispatcher's invariants, and fragments must
//! reassemble to the original response.

use bytes::{Buf, Bytes};
use consensus::{Instant, Position, StateMachine};
use etcd_wire::kv::ResponseHeaderWithoutRevision;
use etcd_wire::pb::etcdserverpb::{self as pb, watch_request::RequestUnion};
use etcd_wire::pb::mvccpb;
use etcd_wire::watch::{ResponseEncoder, watch_request};
use keyspace::{
    Command, CompactRequest, DeleteRangeRequest, Keyspace, MemoryValues, PutRequest, StreamId,
    WatchDispatcher, WatchResponse, WatchServerSettings,
};
use prost::Message;
use std::sync::LazyLock;

const STREAM: StreamId = StreamId(1);
const HEADER: ResponseHeaderWithoutRevision =
    ResponseHeaderWithoutRevision { cluster_id: 1, member_id: 2, raft_term: 3 };

fn commands() -> Vec<Command> {
    let key = |number: i64| Bytes::from(vec![b'a' + (number % 3) as u8]);
    let mut commands: Vec<Command> = (0..20)
        .map(|number| match number % 5 {
            4 => Command::DeleteRange(DeleteRangeRequest {
                key: key(number),
                ..DeleteRangeRequest::default()
            }),
            _ => Command::Put(PutRequest {
                key: key(number),
                value: key(number),
                ..PutRequest::default()
            }),
        })
        .collect();
    commands.insert(15, Command::Compact(CompactRequest { revision: 6, physical: false }));
    commands
}

static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(commands);

/// Encodes a response in pieces of `limit`, and returns the events of its fragments.
fn reassemble(response: &WatchResponse, limit: usize) -> Vec<mvccpb::Event> {
    let Some(mut encoder) = ResponseEncoder::new(HEADER, response, limit) else {
        return Vec::new();
    };
    let mut bytes = Vec::new();
    let mut bytes_max = limit;
    while !encoder.write(&mut bytes, bytes_max) {
        bytes_max += limit + 1;
    }

    let mut events = Vec::new();
    let mut rest = Bytes::from(bytes);
    while rest.try_get_u8().is_ok() {
        let length = rest.get_u32() as usize;
        let fragment = pb::WatchResponse::decode(rest.split_to(length)).expect("valid message");
        assert!(fragment.fragment != rest.is_empty() && fragment.watch_id == response.watch_id);
        events.extend(fragment.events);
    }
    events
}

pub(crate) fn run(data: &[u8]) {
    let mut machine = Keyspace::<MemoryValues>::new();
    let options = WatchServerSettings {
        buffer_bytes_max: 300,
        buffer_bytes_min: 100,
        buffer_bytes_total: 300,
        page_bytes: 100,
        ..WatchServerSettings::default()
    };
    let mut watches = WatchDispatcher::new(machine.revision(), options, 1);
    watches.open(Instant::ZERO, STREAM);
    let mut commands = COMMANDS.iter();
    let mut data = data;
    while let [length, rest @ ..] = data {
        let (message, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        data = rest;
        match pb::WatchRequest::decode(message).map(|request| request.request_union) {
            Ok(Some(RequestUnion::CreateRequest(request))) => {
                watches.create(Instant::ZERO, STREAM, watch_request(request));
            }
            Ok(Some(RequestUnion::CancelRequest(request))) => {
                watches.cancel(STREAM, request.watch_id)
            }
            Ok(Some(RequestUnion::ProgressRequest(_))) => watches.request_progress(STREAM),
            Ok(None) => {}
            // The server closes the stream on a decode error, but the fuzzer continues with the
            // remaining input.
            Err(_) => {}
        }
        if let Some(command) = commands.next() {
            let next = Position::new(1, machine.applied().index + 1);
            let _ = machine.apply(next, command.clone(), &mut Vec::new());
        }
        watches.advance(Instant::ZERO, &machine);
        assert!(watches.replay(&machine).is_none(), "replay should not need the disk");
        watches.check_invariants();
        let mut consumed = 0;
        for (_, response) in watches.responses() {
            consumed += response.weight();
            assert_eq!(
                reassemble(&response, usize::from(*length)),
                reassemble(&response, usize::MAX)
            );
        }
        watches.release(STREAM, consumed);
    }
    watches.close(STREAM);
    assert_eq!((watches.streams(), watches.watchers()), (0, 0));
}
