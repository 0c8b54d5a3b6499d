//! A minimal load generator that replays pre-encoded reads and counts the responses.
//!
//! A client library uses more CPU time per read than the server, so on shared cores it would
//! dominate the measurement.

use super::Product;
use super::socket::Socket;
use std::io::{Error, Read, Result, Write};
use std::time::{Duration, Instant};

/// Reads in flight per connection. Their responses fit in the server's 64 KiB buffer, so none is
/// split across frames.
const READS_IN_FLIGHT: usize = 128;
const VALUE: [u8; 256] = [b'x'; 256];

/// HTTP/2 frame types and flags (RFC 9113 §6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const FRAME_HEADER_BYTES: usize = 9;

/// A connection that reads a private set of keys or a private znode.
pub(super) struct ReplayedConnection {
    product: Product,
    socket: Box<dyn Socket>,
    /// The encoded reads.
    requests: Vec<u8>,
    /// etcd only: offsets of the stream id fields in `requests`.
    stream_id_offsets: Vec<[usize; 2]>,
    last_stream_id: u32,
    received: Vec<u8>,
    filled: usize,
}

/// Replays reads on all connections for `duration`. Returns the number of responses.
pub(super) fn replay(connections: &mut [ReplayedConnection], duration: Duration) -> Result<usize> {
    let started = Instant::now();
    let mut responses = 0;
    connections.iter_mut().try_for_each(ReplayedConnection::send)?;
    loop {
        let is_running = started.elapsed() < duration;
        for connection in &mut *connections {
            if connection.receive(READS_IN_FLIGHT)? != READS_IN_FLIGHT {
                return Err(Error::other("a read response did not contain the value"));
            }
            responses += READS_IN_FLIGHT;
            if is_running {
                connection.send()?;
            }
        }
        if !is_running {
            return Ok(responses);
        }
    }
}

impl ReplayedConnection {
    /// Creates the data to be read under `name` and encodes the reads.
    pub(super) fn open(
        product: Product,
        socket: Box<dyn Socket>,
        name: &str,
    ) -> Result<ReplayedConnection> {
        let requests = Vec::new();
        let stream_id_offsets = Vec::new();
        let received = vec![0; 256 << 10];
        let mut connection = ReplayedConnection {
            product,
            socket,
            requests,
            stream_id_offsets,
            last_stream_id: 1,
            received,
            filled: 0,
        };
        match product {
            Product::Etcd => connection.prepare_etcd(name)?,
            Product::ZooKeeper => connection.prepare_zookeeper(name)?,
        }
        Ok(connection)
    }

    fn prepare_etcd(&mut self, name: &str) -> Result<()> {
        // Headers are sent once and then referenced by HPACK table index, as Go's client does (RFC
        // 7541 §6).
        let indexed_literal = |name: &str, value: &str| {
            [&[0x40][..], &with_u8_length(name), &with_u8_length(value)].concat()
        };
        let [put, range] = ["Put", "Range"]
            .map(|method| indexed_literal(":path", &format!("/etcdserverpb.KV/{method}")));
        let post = [0x83, 0x86];
        let content_type = indexed_literal("content-type", "application/grpc");
        let key = |number: usize| {
            [&[0x0a][..], &with_u8_length(&format!("{name}/{number:010}"))].concat()
        };
        // A 2 GB flow-control window is enough for a whole run.
        let window = frame(WINDOW_UPDATE, 0, &2_000_000_000_u32.to_be_bytes());
        self.socket.write_all(
            &[&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, &[]), &window].concat(),
        )?;
        for number in 0..READS_IN_FLIGHT {
            let head = if number == 0 {
                [&post[..], &put, &content_type].concat()
            } else {
                [post, [0xbf, 0xbe]].concat()
            };
            self.add_call(&head, &[&key(number)[..], &[0x12, 0x80, 0x02], &VALUE].concat());
        }
        self.send_once(READS_IN_FLIGHT)?;
        let serializable = |number| [key(number), vec![0x38, 1]].concat();
        self.add_call(&[&post[..], &range, &[0xbf]].concat(), &serializable(0));
        self.send_once(1)?;
        (0..READS_IN_FLIGHT).for_each(|number| {
            self.add_call(&[post, [0xbe, 0xbf]].concat(), &serializable(number))
        });
        Ok(())
    }

    fn add_call(&mut self, head: &[u8], message: &[u8]) {
        let first = self.requests.len();
        self.requests.extend(frame(HEADERS, END_HEADERS, head));
        self.stream_id_offsets.push([first + 5, self.requests.len() + 5]);
        self.requests.extend(frame(
            DATA,
            END_STREAM,
            &[&[0][..], &with_u32_length(message)].concat(),
        ));
    }

    fn prepare_zookeeper(&mut self, name: &str) -> Result<()> {
        let path = with_u32_length(format!("/{name}").as_bytes());
        let int = u32::to_be_bytes;
        // Version, last zxid, timeout, session, password.
        self.requests = with_u32_length(
            &[&[0; 12][..], &int(30_000), &[0; 8], &with_u32_length(&[0; 16])].concat(),
        );
        self.send_once(1)?;
        let open_acl =
            [&int(1)[..], &int(31), &with_u32_length(b"world"), &with_u32_length(b"anyone")]
                .concat();
        // An xid, the operation, and its fields: create, then getData.
        self.requests = with_u32_length(
            &[&int(1)[..], &int(1), &path, &with_u32_length(&VALUE), &open_acl, &int(0)].concat(),
        );
        self.send_once(1)?;
        self.requests =
            with_u32_length(&[&int(2)[..], &int(4), &path, &[0]].concat()).repeat(READS_IN_FLIGHT);
        Ok(())
    }

    fn send_once(&mut self, count: usize) -> Result<()> {
        self.send()?;
        self.requests.clear();
        self.stream_id_offsets.clear();
        self.receive(count).map(drop)
    }

    // This and `receive` are on the hot path of an unoptimized crate, so they use plain indexing.
    fn send(&mut self) -> Result<()> {
        let requests = &mut self.requests[..];
        let offsets = &self.stream_id_offsets[..];
        let mut call = 0;
        while call < offsets.len() {
            self.last_stream_id += 2;
            let [head, data] = offsets[call];
            let id = self.last_stream_id.to_be_bytes();
            [requests[head], requests[head + 1], requests[head + 2], requests[head + 3]] = id;
            [requests[data], requests[data + 1], requests[data + 2], requests[data + 3]] = id;
            call += 1;
        }
        self.socket.write_all(&self.requests)
    }

    /// Waits for `missing` responses. Returns how many were long enough to contain the value.
    fn receive(&mut self, mut missing: usize) -> Result<usize> {
        let is_etcd = self.product == Product::Etcd;
        let mut with_value = 0;
        let head = if is_etcd { FRAME_HEADER_BYTES } else { 4 };
        while missing > 0 {
            match self.socket.read(&mut self.received[self.filled..])? {
                0 => return Err(Error::other("the server closed the connection")),
                count => self.filled += count,
            }
            let bytes = &self.received[..self.filled];
            let mut offset = 0;
            while offset + head <= bytes.len() {
                // The length field is three bytes in HTTP/2 and four in ZooKeeper, but all lengths
                // here are below 64 KiB.
                let low = if is_etcd { offset + 2 } else { offset + 3 };
                let length = (bytes[low - 1] as usize) << 8 | bytes[low] as usize;
                if offset + head + length > bytes.len() {
                    break;
                }
                if is_etcd && matches!(bytes[offset + 3], RST_STREAM | GOAWAY) {
                    return Err(Error::other("the server rejected a call"));
                }
                missing -= (!is_etcd
                    || (bytes[offset + 3] == HEADERS && bytes[offset + 4] & END_STREAM != 0))
                    as usize;
                with_value +=
                    (length > VALUE.len() && (!is_etcd || bytes[offset + 3] == DATA)) as usize;
                offset += head + length;
            }
            self.received.copy_within(offset..self.filled, 0);
            self.filled -= offset;
        }
        Ok(with_value)
    }
}

/// Encodes an HTTP/2 frame with stream id 0. `send` fills in the id of each call.
fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 0], payload].concat()
}

/// Prefixes `bytes` with a 4-byte length.
fn with_u32_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// Prefixes `text` with a 1-byte length.
fn with_u8_length(text: &str) -> Vec<u8> {
    [&[text.len() as u8], text.as_bytes()].concat()
}
