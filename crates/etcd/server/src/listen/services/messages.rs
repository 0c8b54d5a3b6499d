//! Counts the gRPC messages in a byte stream. Each begins with a one-byte compression flag and a four-byte length.

use crate::metrics::ShardedCounter;

const HEAD: usize = 5;

/// Counts the messages that pass, however they are cut into frames.
pub(super) struct MessageCounter {
    counter: ShardedCounter,
    /// What was seen of the next message's head.
    head: [u8; HEAD],
    seen: usize,
    /// So many bytes of the last message are to come.
    left: usize,
}

impl MessageCounter {
    pub(super) fn new(counter: ShardedCounter) -> MessageCounter {
        MessageCounter { counter, head: [0; HEAD], seen: 0, left: 0 }
    }

    pub(super) fn pass(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let passed = self.left.min(bytes.len());
            self.left -= passed;
            bytes = &bytes[passed..];
            let more = (HEAD - self.seen).min(bytes.len());
            self.head[self.seen..self.seen + more].copy_from_slice(&bytes[..more]);
            self.seen += more;
            bytes = &bytes[more..];
            if self.seen == HEAD {
                let [_, length @ ..] = self.head;
                self.left = u32::from_be_bytes(length) as usize;
                self.seen = 0;
                self.counter.inc();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_however_they_are_cut() {
        let message = |length: u8| [&[0, 0, 0, 0, length][..], &vec![7; usize::from(length)]].concat();
        let bytes = [message(0), message(9), message(1), message(0)].concat();
        for size in 1..=bytes.len() {
            let counter = ShardedCounter::default();
            let mut messages = MessageCounter::new(counter.clone());
            bytes.chunks(size).for_each(|piece| messages.pass(piece));
            assert_eq!(counter.get(), 4, "in pieces of {size}");
        }
    }
}
