//! The `msgapp` stream decoder must not panic, and its output must not depend on chunk boundaries.

use consensus::NodeId;
use etcd_wire::peer::{ReceivedMessage, msgapp::Decoder};

fn decode(bytes: &[u8], size: usize) -> (Vec<ReceivedMessage>, bool) {
    let mut decoder = Decoder::new(NodeId(1), NodeId(2));
    let mut messages = Vec::new();
    for mut chunk in bytes.chunks(size) {
        loop {
            match decoder.decode(&mut chunk) {
                Ok(Some(received)) => messages.push(received),
                Ok(None) => break,
                Err(_) => return (messages, false),
            }
        }
    }
    (messages, true)
}

pub(crate) fn run(data: &[u8]) {
    let Some((&size, bytes)) = data.split_first() else { return };
    assert_eq!(decode(bytes, usize::from(size) + 1), decode(bytes, usize::MAX));
}
