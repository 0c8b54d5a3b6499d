//! Clients that are slow to read their replies, over real sockets.

use crate::support::standalone::{Standalone, open_session};
use bytes::Bytes;
use std::num::NonZeroUsize;
use znodes::{Acl, CreateMode, Id, Permissions, QueryOp, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

const DATA_BYTES: usize = 500_000;
const READS: i32 = 200;

#[test]
fn slow_reader_gets_all_replies_without_blocking_others() {
    (1..=3).filter_map(NonZeroUsize::new).for_each(run_slow_reader);
}

fn run_slow_reader(threads: NonZeroUsize) {
    let server = Standalone::start(|config| config.threads = threads);
    let mut slow = open_session(server.clients);
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "world".to_owned(), id: "anyone".to_owned() },
    }];
    let mode = CreateMode::Persistent { sequential: false };
    let create = WriteOp::Create {
        path: "/big".to_owned(),
        data: Some(Bytes::from(vec![7; DATA_BYTES])),
        acl,
        mode,
        op: 1,
    };
    slow.send(&[RequestWithHeader::write(1, create)]).expect("send request");
    slow.frame().expect("read create reply");

    let read =
        |xid| RequestWithHeader::read(xid, QueryOp::GetData { path: "/big".to_owned() }, false);
    (0..READS).for_each(|xid| slow.send(&[read(xid)]).expect("send request"));
    let mut other = open_session(server.clients);
    other.send(&[read(1)]).expect("send request");
    assert!(
        other.frame().is_some_and(|frame| frame.len() > DATA_BYTES),
        "other clients are still served"
    );
    for xid in 0..READS {
        let frame = slow.frame().unwrap_or_else(|| panic!("missing reply {xid}"));
        assert_eq!(frame[..4], xid.to_be_bytes());
        assert!(frame.len() > DATA_BYTES);
    }
}
