//! A minimal HTTP/1.1 client for dialed streams: one request, and a response whose body is read
//! into [`Blocks`].
//!
//! hyper cannot read into a caller's buffer, and allocates a new one for each read while entries
//! still reference the old one.

use super::blocks::Blocks;
use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes};
use httparse::Status;
use hyper::header::{CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING};
use hyper::{Response, StatusCode};
use std::io::{Error, ErrorKind, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const HEADERS_MAX: usize = 100;
/// Maximum size of the response head or of a chunk-size line.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// Maximum framing bytes per byte of chunk data. A one-byte chunk needs five.
const FRAMING_PER_BYTE: usize = 8;
/// Maximum bytes read from an error response's body.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// Minimum remaining frame size that justifies reading directly into the frame.
const DIRECT_BYTES_MIN: usize = 32 << 10;

/// The body of a response.
pub(super) struct StreamReader<S> {
    socket: S,
    pub(super) blocks: Blocks,
    /// Bytes remaining in the current chunk, or in a non-chunked body.
    remaining: usize,
    /// The bytes expected before the next chunk size, or `None` if no chunk follows.
    separator: Option<&'static [u8]>,
    /// Framing bytes beyond the allowance. They fill blocks pinned by a partial append without
    /// counting towards its size limit.
    excess_framing: usize,
}

/// Sends a GET and reads the head of its response.
pub(super) async fn get<S>(
    mut socket: S,
    path: &str,
    headers: &HeaderMap,
) -> Result<Response<StreamReader<S>>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut request = format!("GET {path} HTTP/1.1\r\n").into_bytes();
    for (name, value) in headers {
        request.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
    }
    request.extend(b"\r\n");
    socket.write_all(&request).await?;
    socket.flush().await?;

    let mut body = StreamReader {
        socket,
        blocks: Blocks::default(),
        remaining: 0,
        separator: None,
        excess_framing: 0,
    };
    let head = loop {
        match body.take_head()? {
            Some(head) if head.status().is_informational() => {}
            Some(head) => break head,
            None => body.fill().await?,
        }
    };

    // RFC 9112 §6.3: the body is chunked, has a length, or extends until the connection closes.
    match (head.headers().get(TRANSFER_ENCODING), head.headers().get(CONTENT_LENGTH)) {
        (Some(coding), _) if coding.as_bytes().eq_ignore_ascii_case(b"chunked") => {
            body.separator = Some(b"")
        }
        (Some(coding), _) => {
            return Err(malformed(format!("transfer encoding {coding:?} instead of chunked")));
        }
        (None, Some(length)) => {
            let number = length.to_str().ok().and_then(|length| length.parse().ok());
            body.remaining = number.ok_or_else(|| {
                malformed(format!("invalid content length {length:?}: not a number"))
            })?;
        }
        (None, None) => body.remaining = usize::MAX,
    }
    Ok(head.map(|()| body))
}

impl<S: AsyncRead + Unpin> StreamReader<S> {
    /// Reads more of the body and returns the byte count. The end of the body is reported as
    /// `UnexpectedEof`.
    ///
    /// If a large part of the `unfinished` frame is missing, the bytes are read directly into it.
    /// Otherwise they are returned.
    pub(super) async fn read(
        &mut self,
        unfinished: Option<Limit<&mut Vec<u8>>>,
    ) -> Result<(usize, Bytes)> {
        while self.remaining == 0 {
            if !self.take_chunk_size()? {
                self.fill().await?;
            }
        }

        if self.blocks.unread.is_empty() {
            if let Some(frame) = unfinished
                .filter(|frame| frame.remaining_mut().min(self.remaining) >= DIRECT_BYTES_MIN)
            {
                let count =
                    check_eof(self.socket.read_buf(&mut frame.limit(self.remaining)).await?)?;
                self.remaining -= count;
                return Ok((count, Bytes::new()));
            }
            self.fill().await?;
        }

        let count = self.remaining.min(self.blocks.unread.len());
        self.remaining -= count;
        Ok((count, self.blocks.unread.split_to(count).freeze()))
    }

    /// The beginning of the body, as text.
    pub(super) async fn text(mut self) -> String {
        let mut text = Vec::new();
        while text.len() < TEXT_BYTES_MAX
            && let Ok((_, data)) = self.read(None).await
        {
            text.extend_from_slice(&data);
        }
        text.truncate(TEXT_BYTES_MAX);
        String::from_utf8_lossy(&text).trim_end().to_owned()
    }

    fn take_head(&mut self) -> Result<Option<Response<()>>> {
        let mut fields = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut parsed = httparse::Response::new(&mut fields);
        let Status::Complete(length) = parsed.parse(&self.blocks.unread).map_err(malformed)? else {
            return Ok(None);
        };
        let mut head = Response::new(());
        *head.status_mut() = StatusCode::from_u16(parsed.code.unwrap_or(0)).map_err(malformed)?;
        for field in parsed.headers {
            let name = HeaderName::try_from(field.name).map_err(malformed)?;
            head.headers_mut()
                .append(name, HeaderValue::from_bytes(field.value).map_err(malformed)?);
        }
        self.blocks.unread.advance(length);
        Ok(Some(head))
    }

    /// Parses a chunk-size line (RFC 9112 §7.1). Returns false if more input is needed.
    fn take_chunk_size(&mut self) -> Result<bool> {
        let separator = self.separator.ok_or_else(eof_error)?;
        let Some((before, line)) = self.blocks.unread.split_at_checked(separator.len()) else {
            return Ok(false);
        };
        if before != separator {
            return Err(malformed("a chunk exceeds its declared size"));
        }

        let Status::Complete((length, size)) =
            httparse::parse_chunk_size(line).map_err(malformed)?
        else {
            return Ok(false);
        };
        self.blocks.unread.advance(separator.len() + length);
        self.remaining = size.try_into().map_err(malformed)?;

        self.excess_framing = (self.excess_framing + separator.len() + length)
            .saturating_sub(self.remaining.saturating_mul(FRAMING_PER_BYTE));
        if self.excess_framing > HEAD_BYTES_MAX {
            return Err(malformed(format!(
                "more than {FRAMING_PER_BYTE} bytes of framing per byte of chunk data"
            )));
        }

        self.separator = (size > 0).then_some(b"\r\n");
        Ok(true)
    }

    async fn fill(&mut self) -> Result<()> {
        if self.blocks.unread.len() > HEAD_BYTES_MAX {
            return Err(malformed(format!(
                "the response head or a chunk header has more than {HEAD_BYTES_MAX} bytes"
            )));
        }
        self.blocks.reserve();
        check_eof(self.socket.read_buf(&mut self.blocks.unread).await?).map(drop)
    }
}

fn check_eof(count: usize) -> Result<usize> {
    if count == 0 { Err(eof_error()) } else { Ok(count) }
}

fn eof_error() -> Error {
    Error::new(ErrorKind::UnexpectedEof, "the peer has closed the stream")
}

/// Uses `ErrorKind::Other`, because `InvalidData` indicates a TLS failure.
fn malformed(reason: impl std::fmt::Display) -> Error {
    Error::other(format!("invalid HTTP/1.1 response: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::super::blocks::BLOCK_BYTES;
    use super::super::framing::{Decoder, Encoder};
    use super::*;
    use consensus::{Entry, EntryKind, GatherBuffer, NodeId, Position};
    use etcd_wire::peer::http::StreamType;
    use etcd_wire::peer::{Envelope, ReceivedMessage};
    use raft::{Body, Message};
    use tokio::io::{duplex, join, sink};

    const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

    /// A response whose bytes arrive at most `step` at a time.
    async fn response(
        bytes: Vec<u8>,
        step: usize,
    ) -> Result<Response<StreamReader<impl AsyncRead + Unpin>>> {
        let (client, mut server) = duplex(step);
        tokio::spawn(async move { server.write_all(&bytes).await });
        get(join(client, sink()), "/", &HeaderMap::new()).await
    }

    /// Returns the body and the error that ended it.
    async fn outcome(bytes: &[u8], step: usize) -> (Vec<u8>, String) {
        let mut all = Vec::new();
        let mut body = match response(bytes.to_vec(), step).await {
            Ok(response) => response.into_body(),
            Err(error) => return (all, error.to_string()),
        };
        loop {
            match body.read(None).await {
                Ok((_, data)) => all.extend(data),
                Err(error) => return (all, error.to_string()),
            }
        }
    }

    #[tokio::test]
    async fn each_kind_of_body_is_read_to_its_end() {
        for text in [
            &format!("{CHUNKED}2\r\nab\r\n01;x=y\r\nc\r\n0\r\n\r\n1\r\nd\r\n"),
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404 Not Found\r\ncontent-length: 3\r\n\r\nabcd",
            "HTTP/1.0 200 OK\r\n\r\nabc",
        ] {
            for step in 1..text.len() {
                assert_eq!(
                    response(text.into(), step).await.unwrap().into_body().text().await,
                    "abc",
                    "{text}, {step}"
                );
            }
        }
    }

    #[tokio::test]
    async fn malformed_responses_give_specific_errors() {
        let long = "x".repeat(100_000);
        for (text, expected) in [
            ("SSH-2.0\r\n", "invalid HTTP version"),
            (
                &format!("{CHUNKED}{}", format!("1;{}\r\na\r\n", &long[..1000]).repeat(40)),
                "bytes of framing",
            ),
            (&format!("{CHUNKED}{}", "1\r\na\r\n".repeat(40_000)), "has closed"),
            ("HTTP/1.1 200", "has closed"),
            ("HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n", "not a number"),
            ("HTTP/1.1 200 OK\r\ntransfer-encoding: gzip\r\n\r\n", "instead of chunked"),
            (&format!("HTTP/1.1 200 OK\r\na: {long}"), "more than 32768"),
            (&format!("{CHUNKED}1;{long}"), "more than 32768"),
            (&format!("{CHUNKED}1\r\nab\r\n"), "exceeds its declared size"),
            (&format!("{CHUNKED}fffffffffffffffff\r\n"), "invalid chunk size"),
        ] {
            let (_, error) = outcome(text.as_bytes(), 1000).await;
            assert!(error.contains(expected), "{error}");
        }
    }

    #[tokio::test]
    async fn corrupt_response_parses_the_same_for_any_read_size() {
        let valid = format!("{CHUNKED}2\r\nab\r\nA\r\n0123456789\r\n0\r\n\r\n").into_bytes();
        for (offset, byte) in
            (0..valid.len()).flat_map(|offset| (0..=u8::MAX).map(move |byte| (offset, byte)))
        {
            let mut corrupt = valid.clone();
            corrupt[offset] = byte;
            assert_eq!(
                outcome(&corrupt, 3).await.0,
                outcome(&corrupt, 1000).await.0,
                "{offset}, {byte}"
            );
        }
    }

    /// Sends entries of the given lengths and returns the number of bytes received without a copy.
    async fn uncopied(lengths: &[usize], chunk_bytes: usize, step: usize) -> usize {
        let from = NodeId(1);
        let to = NodeId(2);
        let mut encoder = Encoder::new(StreamType::MsgApp);
        let mut out = GatherBuffer::default();
        let mut sent = Vec::new();
        for (index, &length) in (1..).zip(lengths) {
            let data = (0..length).map(|offset| (offset % 251) as u8).collect();
            let entries = vec![Entry {
                position: Position::new(1, index + 1),
                kind: EntryKind::Command,
                data,
            }];
            sent.extend(entries.clone());
            let body = Body::Append { previous: Position::new(1, index), entries, commit: 0 };
            encoder.encode(&Envelope { from, to, message: Message { term: 1, body } }, &mut out);
        }
        let mut wire = Vec::from(CHUNKED);
        for chunk in out.into_chunks().concat().chunks(chunk_bytes) {
            wire.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
        }
        let mut body = response(wire, step).await.unwrap().into_body();
        let mut decoder = Decoder::new(StreamType::MsgApp, to, from);
        let mut received = Vec::new();
        let mut uncopied = 0;
        while let Ok((count, mut data)) = body.read(decoder.spare_frame_capacity()).await {
            uncopied += count - data.len();
            let read = data.as_ptr_range();
            while let Some(ReceivedMessage::Message(Envelope { mut message, .. })) =
                decoder.decode(&mut data).unwrap()
            {
                body.blocks.limit_sharing(&mut message);
                let Body::Append { entries, .. } = message.body else {
                    panic!("only appends were sent")
                };
                uncopied += if read.contains(&entries[0].data.as_ptr()) {
                    entries[0].data.len()
                } else {
                    0
                };
                received.extend(entries);
            }
        }
        assert!(received == sent, "in chunks of {chunk_bytes}, {step} at a time");
        uncopied
    }

    #[tokio::test]
    async fn most_entries_are_not_copied() {
        for (length, count) in [(250, 4000), (2000, 500), (1_000_000, 1)] {
            let uncopied = uncopied(&vec![length; count], usize::MAX, BLOCK_BYTES).await;
            assert!(uncopied > 850_000, "{length}: {uncopied} of a million bytes");
        }
    }

    #[tokio::test]
    async fn entries_stay_intact_across_chunks_reads_and_blocks() {
        for chunk_bytes in [7, 2048, 100_000, usize::MAX] {
            for step in [100, 40_000, 1 << 20] {
                uncopied(
                    &[300_000, 0, 1, 70_000, 200_000, 30_000, 30_000, 30_000, 5],
                    chunk_bytes,
                    step,
                )
                .await;
            }
        }
    }
}
