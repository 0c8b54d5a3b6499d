//! Seed corpora: traffic captured from upstream servers and clients, and output of our own
//! encoders.

use crate::memory::MemoryDisk;
use crate::{keys, ledger};
use bytes::Bytes;
use consensus::{EntryKind, Position, Rng, StateMachine};
use etcd_wire::codec::{encode, kind};
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{
    LeaseKeepAliveRequest, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest,
    WatchRequest,
};
use etcd_wire::pb::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use keyspace::row::ChangeRef;
use keyspace::{
    AuthRequest, Caller, Command, KeyChange, KeyValue, Keyspace, MemoryValues, PasswordHash,
    Permission, PermissionKind, PutRequest,
};
use prost::Message;
use std::io::Cursor;

const MESSAGES: &[u8] = include_bytes!("../../crates/etcd/wire/tests/captured/message-3.5.16.bin");
const APPENDS: &[u8] = include_bytes!("../../crates/etcd/wire/tests/captured/msgapp-3.5.16.bin");
const CLIENT: &[u8] =
    include_bytes!("../../crates/zookeeper/wire/tests/captured/client-requests.bin");
const REPLIES: &[u8] =
    include_bytes!("../../crates/zookeeper/wire/tests/captured/client-replies.bin");
const ELECTION: [&[u8]; 2] = [
    include_bytes!("../../crates/zookeeper/wire/tests/captured/election-larger.bin"),
    include_bytes!("../../crates/zookeeper/wire/tests/captured/election-smaller.bin"),
];
const QUORUM: [&[u8]; 4] = [
    include_bytes!("../../crates/zookeeper/wire/tests/captured/quorum-1-leader.bin"),
    include_bytes!("../../crates/zookeeper/wire/tests/captured/quorum-1-learner.bin"),
    include_bytes!("../../crates/zookeeper/wire/tests/captured/quorum-2-leader.bin"),
    include_bytes!("../../crates/zookeeper/wire/tests/captured/quorum-2-learner.bin"),
];
/// Records serialized by Java, one per line: a name, then hex bytes.
const RECORDS: &str = include_str!("../../crates/zookeeper/wire/tests/captured/records-3.9.3.txt");

/// Prefix byte for targets that read in chunks. It holds the chunk size minus one.
const CHUNK_SIZE_BYTE: u8 = 30;

/// Splits `bytes` into frames with `N`-byte big-endian length prefixes.
fn length_prefixed<const N: usize>(mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut length_prefixed = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk::<N>() {
        let length = length.iter().fold(0, |length, &byte| length << 8 | usize::from(byte));
        let (payload, rest) = rest.split_at(length);
        length_prefixed.push(payload.to_vec());
        bytes = rest;
    }
    length_prefixed
}

/// Prepends the target's control bytes to each example.
fn with_prefix(prefix: &[u8], all: &[&[u8]]) -> Vec<Vec<u8>> {
    all.iter().map(|bytes| [prefix, bytes].concat()).collect()
}

fn records(name_prefix: &str) -> Vec<Vec<u8>> {
    let records = RECORDS
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter(|(name, _)| name.starts_with(name_prefix));
    let byte = |hex: &[u8]| u8::from_str_radix(str::from_utf8(hex).ok()?, 16).ok();
    records
        .map(|(_, hex)| hex.as_bytes().chunks(2).map(|hex| byte(hex).expect("valid hex")).collect())
        .collect()
}

pub(crate) fn appends() -> Vec<Vec<u8>> {
    with_prefix(&[CHUNK_SIZE_BYTE], &[APPENDS])
}

/// One inline bucket and one that spans several pages.
pub(crate) fn bolt_file() -> Vec<Vec<u8>> {
    let mut writer =
        etcd_migrate::bolt::Writer::new(Cursor::new(Vec::new())).expect("create writer");
    for (name, rows) in [("few", 3u8), ("many", 12)] {
        writer.bucket(name.as_bytes()).expect("create bucket");
        for row in 0..rows {
            writer.put(&[row + 1], &[row; 900][..usize::from(rows) * 75]).expect("write row");
        }
    }
    vec![writer.finish().expect("finish file").into_inner()]
}

pub(crate) fn clients() -> Vec<Vec<u8>> {
    [length_prefixed::<4>(CLIENT), length_prefixed::<4>(REPLIES), records("call"), records("reply")]
        .concat()
}

/// Histories of ten commands.
pub(crate) fn entries() -> Vec<Vec<u8>> {
    let history = |seed: u64| {
        let mut rng = Rng::new(seed);
        let entry = |number| {
            let command = keys::command(&mut rng, number, 1);
            let entry = encode(number, &command);
            Some(
                [
                    &[
                        u8::from(kind(&command) == EntryKind::Command),
                        u8::try_from(entry.len()).ok()?,
                    ],
                    &entry[..],
                ]
                .concat(),
            )
        };
        (1..11).filter_map(entry).collect::<Vec<_>>().concat()
    };
    (0..20).map(history).chain([auth_history()]).collect()
}

/// A history that creates a user and a role, enables auth, and issues authenticated requests.
fn auth_history() -> Vec<u8> {
    let root = || Bytes::from_static(b"root");
    let key = || Bytes::from_static(b"k");
    let permission = Permission {
        kind: PermissionKind::ReadWrite,
        key: key(),
        range_end: Bytes::from_static(b"\0"),
    };
    let put = Command::Put(PutRequest { key: key(), prev_kv: true, ..PutRequest::default() });
    let commands = [
        Command::Auth(AuthRequest::UserAdd {
            name: root(),
            password: Some(PasswordHash(key())),
            no_password: false,
        }),
        Command::Auth(AuthRequest::RoleAdd { name: root() }),
        Command::Auth(AuthRequest::RoleGrantPermission {
            name: root(),
            permission: Some(permission),
        }),
        Command::Auth(AuthRequest::UserGrantRole { user: root(), role: root() }),
        Command::Auth(AuthRequest::Enable),
        Command::Auth(AuthRequest::Authenticate { user: root(), token: key() }),
        Command::AsUser(Caller { user: root(), revision: 5 }, Box::new(put)),
        Command::AsUser(
            Caller { user: root(), revision: 5 },
            Box::new(Command::Auth(AuthRequest::RoleDelete { name: key() })),
        ),
    ];
    let entries = (1..).zip(&commands).map(|(number, command)| encode(number, command));
    entries
        .flat_map(|entry| {
            [&[1, u8::try_from(entry.len()).expect("entry length fits in u8")], &entry[..]].concat()
        })
        .collect()
}

pub(crate) fn frames() -> Vec<Vec<u8>> {
    with_prefix(&[CHUNK_SIZE_BYTE], &[MESSAGES])
}

/// The start of a WAL with one entry, and rows of a backend file.
pub(crate) fn go_member() -> Vec<Vec<u8>> {
    let records: [(u8, &[u8]); 5] = [
        (4, &[]),
        (1, &[8, 7, 16, 9]),
        (5, &[]),
        (2, &[8, 0, 16, 2, 24, 1, 34, 1, b'x']),
        (3, &[8, 2, 16, 7, 24, 1]),
    ];
    let log = records.iter().flat_map(|(kind, data)| [&[*kind, data.len() as u8], *data].concat());
    let rows: [(u8, &[u8], &[u8]); 4] = [
        (5, &[0, 0, 0, 0, 0, 0, 0, 7], &[8, 7, 16, 60]),
        (6, b"7", br#"{"id":7,"peerURLs":["http://a:1"]}"#),
        (8, b"consistent_index", &[0, 0, 0, 0, 0, 0, 0, 3]),
        (9, b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0", b"\x0a\x01k\x10\x02\x18\x02\x20\x01\x2a\x01v"),
    ];
    let rows = rows.iter().flat_map(|(bucket, key, value)| {
        [&[*bucket, key.len() as u8, value.len() as u8], *key, *value].concat()
    });
    vec![[1].into_iter().chain(log).collect(), [3].into_iter().chain(rows).collect()]
}

/// A client's first frames: SETTINGS and two requests, the second referencing the first's HPACK
/// entries. One example has a malformed `:authority` that must be repaired.
pub(crate) fn headers() -> Vec<Vec<u8>> {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let client = |authority: &[u8; 14]| {
        let first =
            [b"\x82\x86\x41\x0e", &authority[..], b"\x44\x02/a\x40\x02te\x08trailers"].concat();
        let frames = [
            frame(4, 0, 0, &[]),
            frame(1, 4, 1, &first),
            frame(0, 1, 1, b"data"),
            frame(1, 5, 3, b"\x82\x86\xbf\x44\x02/b\xbe"),
        ];
        [&[9, 0], &frames.concat()[..]].concat()
    };
    vec![client(b"127.0.0.1:2379"), client(b"http://[::1]:1")]
}

pub(crate) fn message() -> Vec<Vec<u8>> {
    length_prefixed::<8>(MESSAGES)
}

pub(crate) fn notifications() -> Vec<Vec<u8>> {
    with_prefix(&[], &ELECTION)
}

pub(crate) fn packets() -> Vec<Vec<u8>> {
    with_prefix(&[CHUNK_SIZE_BYTE], &QUORUM)
}

pub(crate) fn peer_requests() -> Vec<Vec<u8>> {
    let texts = [
        r#"{"revision":7}"#,
        r#"{"header":{"cluster_id":1,"member_id":2,"revision":7,"raft_term":2},"hash":3,"compact_revision":4,"hash_revision":7}"#,
        r#"[{"id":1,"peerURLs":["http://127.0.0.1:2380"],"name":"m1","clientURLs":["http://127.0.0.1:2379"]}]"#,
        r#"{"etcdserver":"3.5.16","etcdcluster":"3.5.0"}"#,
    ];
    let mut all: Vec<Vec<u8>> = texts.iter().map(|text| text.as_bytes().to_vec()).collect();
    all.push(LeaseKeepAliveRequest { id: 77 }.encode_to_vec());
    all.push(LeaseInternalRequest::default().encode_to_vec());
    all.push(LeaseInternalResponse::default().encode_to_vec());
    all
}

/// Returns the snapshot of a keyspace built from random commands.
fn keyspace(commands: u64) -> Vec<u8> {
    let mut keyspace = Keyspace::<MemoryValues>::new();
    let mut rng = Rng::new(1);
    for number in 1..commands {
        let command = keys::command(&mut rng, number, keyspace.revision());
        let _ = keys::apply(&mut keyspace, command);
    }
    let mut cursor = keyspace.begin_snapshot();
    let chunks: Vec<_> =
        std::iter::from_fn(|| keyspace.snapshot_chunk(&mut cursor, 1000)).collect();
    keyspace.end_snapshot(cursor);
    chunks.concat()
}

/// A raw snapshot, and its frames alone, for which the target computes a valid checksum.
pub(crate) fn snapshot() -> Vec<Vec<u8>> {
    let raw = keyspace(40);
    let mut framed = vec![CHUNK_SIZE_BYTE, 0];
    let mut rest = &raw[20..];
    while let [kind, a, b, c, d, more @ ..] = rest {
        let (content, more) = more.split_at(u32::from_le_bytes([*a, *b, *c, *d]) as usize);
        if let (Ok(length), false) = (u8::try_from(content.len()), more.is_empty()) {
            framed.extend([*kind, length]);
            framed.extend_from_slice(content);
        }
        rest = more;
    }
    vec![[&[CHUNK_SIZE_BYTE, 1], &raw[..]].concat(), framed]
}

/// The header of a keyspace at revision 3, and the mark rows of two changes.
pub(crate) fn rows() -> Vec<Vec<u8>> {
    let mut machine = Keyspace::<MemoryValues>::new();
    for key in ["a", "b"] {
        let _ = keys::apply(
            &mut machine,
            Command::Put(PutRequest { key: key.into(), ..PutRequest::default() }),
        );
    }
    let mut cursor = machine.begin_snapshot();
    let raw = machine.snapshot_chunk(&mut cursor, 1).expect("header chunk");
    machine.end_snapshot(cursor);
    let length = u32::from_le_bytes(raw[21..25].try_into().expect("4-byte length")) as usize;
    let mark = |key: &[u8], revision: i64| {
        let mut row = Vec::new();
        let kv = KeyValue {
            key: Bytes::copy_from_slice(key),
            create_revision: revision,
            version: 1,
            ..KeyValue::default()
        };
        ChangeRef::of(keyspace::Revision::new(revision, 0), &KeyChange::Put(kv))
            .encode_mark(&mut row);
        row
    };
    // Each step byte is the revision increment plus one.
    let fields =
        [raw[..25 + length].to_vec(), vec![3, 0], mark(b"a", 2), vec![2, 0], mark(b"b", 3)];
    vec![
        fields.iter().flat_map(|payload| [&[payload.len() as u8], &payload[..]].concat()).collect(),
    ]
}

pub(crate) fn transactions() -> Vec<Vec<u8>> {
    records("txn")
}

pub(crate) fn watches() -> Vec<Vec<u8>> {
    let create = |key: &str, range_end: &str, start_revision: i64| {
        let key = key.to_owned().into();
        let range_end = range_end.to_owned().into();
        RequestUnion::CreateRequest(WatchCreateRequest {
            key,
            range_end,
            start_revision,
            prev_kv: true,
            ..Default::default()
        })
    };
    let requests = [
        create("a", "", 0),
        create("a", "z", 3),
        RequestUnion::ProgressRequest(WatchProgressRequest {}),
        create("b", "\0", 9),
        RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 1 }),
    ];
    let requests =
        requests.map(|request| WatchRequest { request_union: Some(request) }.encode_to_vec());
    vec![
        requests
            .iter()
            .flat_map(|request| [&[request.len() as u8], &request[..]].concat())
            .collect(),
    ]
}

/// A snapshot streamed by a leader, a file written by Quorate, and a Snappy file written by Java.
pub(crate) fn zookeeper_snapshot() -> Vec<Vec<u8>> {
    let position = Position::new(1, 7);
    let stream = ledger::stream(position, &[(Position::new(1, 6), 1), (position, 2)]);
    let disk = MemoryDisk::new();
    drop(ledger::open(&disk.disk(), ledger::SMALL).expect("open store"));
    let snapshot_path = disk
        .files("version-2")
        .into_iter()
        .find(|path| path.contains("snapshot."))
        .expect("initial snapshot exists");
    let compressed =
        include_bytes!("../../crates/zookeeper/storage/tests/java_files/snapshot.17.snappy");
    vec![
        [&[3, CHUNK_SIZE_BYTE], &stream[8..]].concat(),
        [&[0, 0], &disk.bytes(&snapshot_path)[..]].concat(),
        [&[2, 0], &compressed[..]].concat(),
    ]
}
