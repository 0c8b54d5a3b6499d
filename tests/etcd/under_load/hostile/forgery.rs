//! Forged peer messages that decode successfully but are semantically invalid.

use etcd_wire::pb::raftpb::{ConfState, Entry, Message, Snapshot, SnapshotMetadata};
use prost::Message as _;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

/// raftpb.MessageType.
const APP: u32 = 3;
const SNAP: u32 = 7;
const VOTE: u32 = 5;

/// The cluster state known to an impersonator.
pub struct ClusterView {
    pub victim: u64,
    pub others: Vec<u64>,
    pub leader: u64,
    pub term: u64,
    pub index: u64,
}

/// The claimed sender and recipient of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sender {
    NonMember,
    Victim,
    Member,
    OtherMember,
    MemberToAnother,
}

impl Sender {
    pub const ALL: [Sender; 5] = [
        Sender::NonMember,
        Sender::Victim,
        Sender::Member,
        Sender::OtherMember,
        Sender::MemberToAnother,
    ];

    fn ids(self, view: &ClusterView) -> (u64, u64) {
        match self {
            Sender::NonMember => (0xdead, view.victim),
            Sender::Victim => (view.victim, view.victim),
            Sender::Member => (view.others[0], view.victim),
            Sender::OtherMember => (view.others[1], view.victim),
            Sender::MemberToAnother => (view.others[0], view.others[1]),
        }
    }
}

/// Messages of one type with extreme values.
pub fn messages(kind: u32, sender: Sender, view: &ClusterView) -> Vec<Message> {
    let (from, to) = sender.ids(view);
    let is_member = matches!(sender, Sender::Member | Sender::OtherMember);
    let terms: &[u64] = if is_member {
        &[0, 1, view.term, view.term + 1, 1 << 40, 1 << 61, (1 << 61) + 1, 1 << 62, u64::MAX]
    } else {
        &[view.term, u64::MAX]
    };
    let mut messages = Vec::new();
    for &term in terms {
        for number in [0, u64::MAX] {
            for entries in [
                vec![],
                vec![entry(term, number, b"x")],
                vec![entry(u64::MAX, number.wrapping_add(1), b"")],
            ] {
                for reject in [false, true] {
                    messages.push(Message {
                        r#type: Some(kind),
                        to: Some(to),
                        from: Some(from),
                        term: Some(term),
                        log_term: Some(number),
                        index: Some(number),
                        entries: entries.clone(),
                        commit: Some(number),
                        snapshot: Some(snapshot(number, number, vec![to])),
                        reject: Some(reject),
                        reject_hint: Some(number),
                        context: if kind == VOTE { Some("CampaignTransfer".into()) } else { None },
                        vote: Some(number),
                    });
                }
            }
        }
    }
    messages
}

/// Encoded messages with very large payloads or entry counts.
pub fn oversized(view: &ClusterView) -> Vec<Vec<u8>> {
    let (from, to) = Sender::Member.ids(view);
    let base = |kind| Message {
        r#type: Some(kind),
        to: Some(to),
        from: Some(from),
        term: Some(view.term),
        ..Message::default()
    };
    // Protobuf allows appending a repeated field, and repeating its bytes is faster than encoding a
    // million entries.
    let empty_entry =
        Message { entries: vec![Entry::default()], ..Message::default() }.encode_to_vec();
    let mut messages = Vec::new();
    for kind in 0..=24 {
        let entry = Entry { data: Some(vec![7; 1 << 20].into()), ..Entry::default() };
        messages
            .push(Message { context: Some(vec![7; 1 << 20].into()), ..base(kind) }.encode_to_vec());
        messages.push(Message { entries: vec![entry], ..base(kind) }.encode_to_vec());
        for count in [200_000, 1_000_000] {
            messages.push([base(kind).encode_to_vec(), empty_entry.repeat(count)].concat());
        }
    }
    let run = (1..=200_000).map(|offset| entry(view.term, view.index + offset, b"")).collect();
    messages.push(
        Message { index: Some(view.index), log_term: Some(view.term), entries: run, ..base(APP) }
            .encode_to_vec(),
    );
    messages
}

fn entry(term: u64, index: u64, data: &'static [u8]) -> Entry {
    Entry { r#type: Some(0), term: Some(term), index: Some(index), data: Some(data.into()) }
}

fn snapshot(term: u64, index: u64, voters: Vec<u64>) -> Snapshot {
    let conf_state = Some(ConfState { voters, ..ConfState::default() });
    Snapshot {
        data: None,
        metadata: Some(SnapshotMetadata { conf_state, index: Some(index), term: Some(term) }),
    }
}

/// Entry types and payloads that no member can apply: undecodable bytes, an empty request and
/// invalid configuration changes.
pub fn undecodable() -> Vec<(u32, Vec<u8>)> {
    vec![
        (0, b"\xff\xff\xff\xff".to_vec()),
        (0, vec![0x0a]),
        (0, vec![0xa2, 0x06, 0x02, 0x08, 0x07]), // only a header with id 7
        (1, b"\xff\xff".to_vec()),
        (2, vec![]), // ConfChangeV2
        (9, vec![]),
    ]
}

/// Forges an append from the leader that adds and commits one entry.
pub fn append(view: &ClusterView, (kind, data): (u32, Vec<u8>)) -> Message {
    let entry = Entry {
        r#type: Some(kind),
        term: Some(view.term),
        index: Some(view.index + 1),
        data: Some(data.into()),
    };
    Message {
        r#type: Some(APP),
        to: Some(view.victim),
        from: Some(view.leader),
        term: Some(view.term),
        log_term: Some(view.term),
        index: Some(view.index),
        entries: vec![entry],
        commit: Some(view.index + 1),
        ..Message::default()
    }
}

/// Returns invalid snapshot requests as (extra headers, body).
pub fn snapshots(view: &ClusterView) -> Vec<(String, Vec<u8>)> {
    let quorate_header = "x-quorate-incarnation: 7\r\n".to_owned();
    let (from, to) = Sender::Member.ids(view);
    let all: Vec<u64> = view.others.iter().copied().chain([view.victim]).collect();
    let head = |term, index, voters| {
        let message = Message {
            r#type: Some(SNAP),
            to: Some(to),
            from: Some(from),
            term: Some(term),
            snapshot: Some(snapshot(view.term, index, voters)),
            ..Message::default()
        };
        framed(&message.encode_to_vec())
    };
    let content = |bytes: &[u8], length: u64, sum: u32| {
        [b"QUORSNAP", &length.to_be_bytes()[..], bytes, &sum.to_be_bytes()].concat()
    };
    let checksummed = |bytes: &[u8]| content(bytes, bytes.len() as u64, checksum(bytes));
    let future_index = view.index + 1_000_000;
    let mut bodies = vec![
        (String::new(), [head(view.term, future_index, all.clone()), vec![0; 1 << 20]].concat()),
        (quorate_header.clone(), u64::MAX.to_be_bytes().to_vec()),
        (quorate_header.clone(), [u64::MAX.to_be_bytes().to_vec(), vec![0; 1 << 16]].concat()),
        (
            quorate_header.clone(),
            [head(view.term, future_index, all.clone()), content(b"short", u64::MAX, 0)].concat(),
        ),
        (
            quorate_header.clone(),
            [head(view.term, future_index, all.clone()), content(b"corrupt", 7, 1)].concat(),
        ),
        (
            quorate_header.clone(),
            [head(view.term, future_index, vec![]), checksummed(b"nobody votes")].concat(),
        ),
    ];
    for index in [1, view.index, future_index, 1 << 62, u64::MAX] {
        for term in [view.term, view.term + 1, u64::MAX] {
            for payload in [&b""[..], b"nonsense", &[0; 100_000]] {
                bodies.push((
                    quorate_header.clone(),
                    [head(term, index, all.clone()), checksummed(payload)].concat(),
                ));
            }
        }
    }
    bodies
}

/// Bitwise CRC-32C.
fn checksum(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |sum, &byte| {
        (0..8).fold(sum ^ u32::from(byte), |sum, _| {
            if sum & 1 == 1 { sum >> 1 ^ 0x82f6_3b78 } else { sum >> 1 }
        })
    })
}

fn framed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u64).to_be_bytes(), bytes].concat()
}

/// Serves malformed peer streams at `url` for `duration`. Returns the number of streams served.
pub fn serve_streams(url: &str, cluster: u64, view: &ClusterView, duration: Duration) -> usize {
    let listener = TcpListener::bind(url.strip_prefix("http://").expect("HTTP URL"))
        .expect("bind the stopped member's peer port");
    listener.set_nonblocking(true).expect("set nonblocking");
    let bodies = streams(view);
    let deadline = Instant::now() + duration;
    let mut served = 0;
    let mut held = Vec::new();
    while Instant::now() < deadline {
        let Ok((mut socket, _)) = listener.accept() else {
            std::thread::sleep(Duration::from_millis(1));
            continue;
        };
        let _ = socket.set_nonblocking(false);
        let _ = socket.set_read_timeout(Some(Duration::from_millis(100)));
        let _ = socket.read(&mut [0; 4096]);
        let body = &bodies[served % bodies.len()];
        let version = ["3.5.16", "9.9.9", "nonsense", "3.5.16", "3.5.16", "3.5.16"][served % 6];
        let head = format!(
            "HTTP/1.1 200 OK\r\nx-server-version: {version}\r\nx-etcd-cluster-id: {cluster:x}\r\n\
             transfer-encoding: chunked\r\n\r\n{:x}\r\n",
            body.len()
        );
        let _ = socket.write_all(&[head.as_bytes(), body, b"\r\n"].concat());
        served += 1;
        // Keep half of the streams open, and close the others mid-body.
        if served % 2 == 0 {
            held.push(socket);
        }
    }
    served
}

fn streams(view: &ClusterView) -> Vec<Vec<u8>> {
    let mut bodies = vec![
        u64::MAX.to_be_bytes().to_vec(),
        vec![0xff; 100_000],
        vec![9],
        vec![0; 1000],
        [&[1][..], &u64::MAX.to_be_bytes()].concat(),
        [&[1][..], &2_u64.to_be_bytes(), &3_u64.to_be_bytes(), &[0x10, 0x01, 0x18]].concat(),
        [&[2][..], &u64::MAX.to_be_bytes()].concat(),
        [&[2][..], &100_u64.to_be_bytes(), b"short"].concat(),
        framed(b"\xff\xff\xff"),
        (1_u64 << 28).to_be_bytes().to_vec(),
        // A huge entry count, followed by empty entries.
        [&[1][..], &u64::MAX.to_be_bytes(), &vec![0; 1 << 20]].concat(),
    ];
    // Impersonate the stopped member.
    let impersonated =
        ClusterView { victim: view.others[0], others: vec![view.victim, view.others[1]], ..*view };
    for kind in 0..=24 {
        let frames: Vec<u8> = messages(kind, Sender::Member, &impersonated)
            .iter()
            .flat_map(|message| framed(&message.encode_to_vec()))
            .collect();
        bodies.push(frames);
    }
    bodies
}
