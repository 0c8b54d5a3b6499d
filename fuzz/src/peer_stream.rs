//! The HTTP/1.1 response that carries a peer's stream. Its body must not depend on how reads split
//! the bytes.

#[allow(dead_code, reason = "only the read buffer is used")]
#[path = "../../crates/etcd/server/src/peer/blocks.rs"]
mod blocks;
#[path = "../../crates/etcd/server/src/peer/stream_reader.rs"]
mod stream_reader;

use bytes::BufMut;
use futures_util::FutureExt;
use http::HeaderMap;
use tokio::io::{AsyncReadExt, join, sink};

const CHUNKED: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
/// Maximum input size. Near the limit on a response's head, the outcome does depend on the reads.
const INPUT_BYTES_MAX: usize = 16 << 10;

pub(crate) fn run(data: &[u8]) {
    let data = &data[..data.len().min(INPUT_BYTES_MAX)];
    let checksum: usize = data.iter().map(|&byte| usize::from(byte)).sum();
    for response in [data, &[CHUNKED, data].concat()] {
        let (first, second) = response.split_at(checksum % (response.len() + 1));
        let check = async {
            assert_eq!(body(first, second).await, body(response, &[]).await);
            if let Ok(response) =
                stream_reader::get(join(response, sink()), "/", &HeaderMap::new()).await
            {
                response.into_body().text().await;
            }
        };
        check.now_or_never().expect("reads from memory never wait");
    }
}

async fn body(first: &[u8], second: &[u8]) -> Option<Vec<u8>> {
    let mut reader = stream_reader::get(join(first.chain(second), sink()), "/", &HeaderMap::new())
        .await
        .ok()?
        .into_body();
    let mut body = Vec::new();
    let mut total = 0;
    while let Ok((count, bytes)) = reader.read(Some((&mut body).limit(1 << 20))).await {
        body.extend_from_slice(&bytes);
        total += count;
    }
    assert_eq!(body.len(), total);
    Some(body)
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    let chunks = b"3\r\nabc\r\nA;name=value\r\n0123456789\r\n0\r\n\r\n";
    vec![
        chunks.to_vec(),
        b"ffffffffffffffff\r\nthe start of a huge chunk".to_vec(),
        [b"HTTP/1.1 100 Continue\r\n\r\n", CHUNKED, chunks].concat(),
        b"HTTP/1.1 412 Precondition Failed\r\nContent-Length: 8\r\n\r\nmismatch".to_vec(),
    ]
}
