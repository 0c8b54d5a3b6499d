//! RFC 9113 conformance, and the deviations that match Go's server.

use crate::support::*;
use http2::{ConnectionSettings, KeepAlive};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

const PROTOCOL_ERROR: u8 = 1;
const FLOW_CONTROL_ERROR: u8 = 3;
const STREAM_CLOSED: u8 = 5;
const FRAME_SIZE_ERROR: u8 = 6;
const REFUSED_STREAM: u8 = 7;
const COMPRESSION_ERROR: u8 = 9;
const ENHANCE_YOUR_CALM: u8 = 11;
const WHOLE: u8 = END_HEADERS | END_STREAM;

fn data_bytes(frames: &[Frame]) -> usize {
    frames.iter().filter(|frame| frame.kind == DATA).map(|frame| frame.payload.len()).sum()
}

fn open(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &block(&[(":path", path)]))
}

#[tokio::test]
async fn grpc_headers_are_accepted_as_in_go() {
    let (mut client, _server) = Client::connect(USUAL).await;
    let mut streams = (1..).step_by(2);
    for (odd, wanted) in [
        ((":authority", "a:2379,b:2379"), Ok(r#"{"host": "a:2379,b:2379"}"#)),
        ((":authority", "#initially=[http://a:1]"), Ok(r##"{"host": "#initially=[http://a:1]"}"##)),
        ((":authority", ""), Ok(r#"{"host": ""}"#)),
        (("keep-alive", "5"), Ok("{}")),
        (("proxy-connection", "x"), Ok("{}")),
        (("transfer-encoding", "chunked"), Ok("{}")),
        (("upgrade", "h2c"), Ok("{}")),
        (("content-length", "7"), Ok("{}")),
        (("te", "gzip"), Ok("{}")),
        (("Upper", "x"), Err(PROTOCOL_ERROR)),
        (("line", "a\nb"), Err(PROTOCOL_ERROR)),
        ((":odd", "x"), Err(PROTOCOL_ERROR)),
        (("connection", "close"), Err(PROTOCOL_ERROR)),
        (("fine", "yes"), Ok(r#"{"fine": "yes"}"#)),
    ] {
        // The path has no leading slash. The second block sends the same headers by index; 62 is the newest table entry.
        for block in [
            block(&[(":path", "headers"), odd, ("content-type", "application/grpc")]),
            vec![0x83, 0x80 | 64, 0x80 | 63, 0x80 | 62],
        ] {
            let stream = streams.next().unwrap();
            client.say(&frame(HEADERS, WHOLE, stream, &block)).await;
            assert_eq!(client.answer(stream).await, wanted.map(str::to_owned), "{odd:?}");
        }
    }
}

#[tokio::test]
async fn a_block_may_come_in_several_frames_with_padding_and_priority_byte_by_byte() {
    let (mut client, _server) = Client::connect(USUAL).await;
    let whole = block(&[(":path", "/headers"), ("a", "one"), ("b", "two")]);
    let padded = [&[3, 0, 0, 0, 0, 9], &whole[..7], &[0; 3]].concat();
    let frames = [
        frame(HEADERS, 0x28, 1, &padded),
        frame(CONTINUATION, 0, 1, &whole[7..20]),
        frame(CONTINUATION, END_HEADERS, 1, &whole[20..]),
    ];
    for byte in frames.concat() {
        client.say(&[byte]).await;
        tokio::task::yield_now().await;
    }
    assert_eq!(client.answer(1).await.unwrap(), r#"{"a": "one", "b": "two"}"#);
    // The request is still open, so the server resets it with NO_ERROR.
    assert_eq!(client.until(|frame| frame.kind == RST_STREAM).await.payload, [0; 4]);
}

#[tokio::test]
async fn frames_are_found_wherever_the_reads_end() {
    let pings = [[2; 8], [3; 8], [4; 8]];
    // Each ping is followed by an empty frame of an unknown type.
    let bytes = pings.map(|ping| [frame(PING, 0, 0, &ping), frame(0xee, 0, 0, &[])].concat()).concat();
    let (mut client, _server) = Client::connect(USUAL).await;
    for size in 1..bytes.len() {
        for piece in bytes.chunks(size) {
            client.say(piece).await;
            tokio::task::yield_now().await;
        }
        for ping in pings {
            assert_eq!(client.until(|frame| frame.kind == PING).await.payload, ping, "reads of {size} bytes");
        }
    }
}

#[tokio::test]
async fn a_small_block_does_not_become_a_large_head() {
    let (mut client, _server) = Client::connect(USUAL).await;
    let long =
        [&block(&[(":path", "/headers")])[..], &[0x40, 1, b'a', 0x7f, 0x81, 0x1e], &[b'v'; 3968], &[0xbe; 10_000]].concat();
    client.say(&[frame(HEADERS, WHOLE, 1, &long), ask(3, "/headers")].concat()).await;
    assert_eq!((client.answer(1).await, client.answer(3).await), (Err(PROTOCOL_ERROR), Ok("{}".to_owned())));
}

#[tokio::test]
async fn a_mistake_that_concerns_the_connection_ends_it_with_a_reason() {
    let endless = [frame(HEADERS, 0, 1, &[]), frame(CONTINUATION, 0, 1, &[0; 16_384]).repeat(5)].concat();
    for (bytes, code) in [
        (vec![0, 0x40, 1, DATA, 0, 0, 0, 0, 1], FRAME_SIZE_ERROR),
        (frame(DATA, 0, 0, b"x"), PROTOCOL_ERROR),
        (frame(DATA, 0, 1, b"x"), PROTOCOL_ERROR),
        (ask(2, "/headers"), PROTOCOL_ERROR),
        (frame(HEADERS, WHOLE, 1, &[0xff, 0xff]), COMPRESSION_ERROR),
        (frame(HEADERS, WHOLE | 8, 1, &[9, 0x83]), PROTOCOL_ERROR),
        ([frame(HEADERS, 0, 1, &[]), frame(PING, 0, 0, &[0; 8])].concat(), PROTOCOL_ERROR),
        (frame(CONTINUATION, 0, 1, &[]), PROTOCOL_ERROR),
        (endless, ENHANCE_YOUR_CALM),
        // A Huffman string padded with zeros.
        (frame(HEADERS, WHOLE, 1, &[1, 0x81, 0x18]), COMPRESSION_ERROR),
        ([ask(5, "/never"), ask(3, "/never")].concat(), PROTOCOL_ERROR),
        ([open(1, "/never"), frame(RST_STREAM, 0, 1, &[0; 4]), ask(1, "/never")].concat(), STREAM_CLOSED),
        (frame(PRIORITY, 0, 1, &[0, 0, 0, 1, 9]), PROTOCOL_ERROR),
        (frame(HEADERS, WHOLE, 1, &[0x83, 0x20]), COMPRESSION_ERROR),
        (frame(PING, 0, 0, &[0; 7]), FRAME_SIZE_ERROR),
        (frame(PING, 0, 1, &[0; 8]), PROTOCOL_ERROR),
        (frame(SETTINGS, 0, 0, &[0; 5]), FRAME_SIZE_ERROR),
        (frame(SETTINGS, 0, 0, &[0, 4, 0x80, 0, 0, 0]), FLOW_CONTROL_ERROR),
        (frame(SETTINGS, 0, 0, &[0, 5, 0, 0, 0, 1]), PROTOCOL_ERROR),
        (frame(WINDOW_UPDATE, 0, 0, &[0; 4]), PROTOCOL_ERROR),
        (frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]), FLOW_CONTROL_ERROR),
    ] {
        let (mut client, server) = Client::connect(USUAL).await;
        client.say(&bytes).await;
        let last = client.until(|frame| frame.kind == GOAWAY).await;
        let error = server.task.await.unwrap().unwrap_err().to_string();
        assert_eq!((last.payload[7], &last.payload[8..]), (code, error.as_bytes()), "{error}");
        assert_eq!(client.next().await, None);
    }
}

#[tokio::test]
async fn a_mistake_on_one_stream_ends_that_one() {
    let two_bytes = frame(HEADERS, END_HEADERS, 1, &block(&[(":path", "/never"), ("content-length", "2")]));
    for (bytes, code) in [
        ([ask(1, "/never"), frame(DATA, 0, 1, b"x")], STREAM_CLOSED),
        ([[open(1, "/never"), frame(RST_STREAM, 0, 1, &[0; 4])].concat(), frame(DATA, 0, 1, b"x")], STREAM_CLOSED),
        ([open(1, "/never"), frame(HEADERS, WHOLE, 1, &[0x83])], PROTOCOL_ERROR),
        ([frame(HEADERS, 0x20, 1, &[0, 0, 0, 1, 9]), frame(CONTINUATION, END_HEADERS, 1, &[0x83, 0x86, 0x84])], PROTOCOL_ERROR),
        ([two_bytes.clone(), frame(DATA, 0, 1, b"abc")], PROTOCOL_ERROR),
        ([two_bytes.clone(), frame(DATA, END_STREAM, 1, b"a")], PROTOCOL_ERROR),
        ([two_bytes, frame(HEADERS, WHOLE, 1, &[])], PROTOCOL_ERROR),
        ([open(1, "/never"), frame(DATA, 0, 1, &[0; 16_384]).repeat(4)], FLOW_CONTROL_ERROR),
        ([open(1, "/never"), frame(WINDOW_UPDATE, 0, 1, &[0; 4])], PROTOCOL_ERROR),
        ([open(1, "/never"), frame(WINDOW_UPDATE, 0, 1, &[0x7f, 0xff, 0xff, 0xff])], FLOW_CONTROL_ERROR),
        ([open(1, "/never"), frame(HEADERS, END_HEADERS, 1, &[])], PROTOCOL_ERROR),
    ] {
        let (mut client, server) = Client::connect(USUAL).await;
        client.say(&[&bytes.concat()[..], &ask(3, "/headers")].concat()).await;
        assert_eq!((client.answer(1).await, client.answer(3).await), (Err(code), Ok("{}".to_owned())));
        assert_eq!(Arc::strong_count(&server.waiting), 1, "call was not dropped");
    }
}

#[tokio::test]
async fn calls_are_dropped_when_they_are_cancelled_or_their_client_leaves() {
    let (mut client, server) = Client::connect(ConnectionSettings { streams_max: 2, ..USUAL }).await;
    client.say(&[ask(1, "/never"), ask(3, "/never"), ask(5, "/never")].concat()).await;
    assert_eq!(client.answer(5).await, Err(REFUSED_STREAM));
    client.settle().await;
    assert_eq!(Arc::strong_count(&server.waiting), 3);
    client.say(&[frame(RST_STREAM, 0, 1, &[0, 0, 0, 8]), ask(7, "/headers")].concat()).await;
    assert!(client.answer(7).await.is_ok());
    assert_eq!(Arc::strong_count(&server.waiting), 2);
    drop(client);
    server.task.await.unwrap().unwrap();
    assert_eq!(Arc::strong_count(&server.waiting), 1);
}

#[tokio::test]
async fn no_more_is_sent_than_both_windows_allow_and_a_setting_changes_those_of_open_streams() {
    let (mut client, _server) = Client::connect(USUAL).await;
    let window = |size: u32| frame(SETTINGS, 0, 0, &[&[0, 4][..], &size.to_be_bytes()].concat());
    let more = |stream, bytes: u32| frame(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    for (said, sent) in [
        ([window(10), ask(1, "/bytes/100000")].concat(), 10),
        (window(30), 20),
        // The window goes negative, so the update must first cover the deficit.
        ([window(0), more(1, 35)].concat(), 5),
        (more(1, 1 << 20), 65_535 - 35),
        (more(0, 100), 100),
    ] {
        client.say(&said).await;
        assert_eq!(data_bytes(&client.settle().await), sent);
    }
}

#[tokio::test]
async fn what_nobody_will_read_gives_its_room_back() {
    let (mut client, _server) = Client::connect(ConnectionSettings { connection_window: 65_535, ..USUAL }).await;
    for stream in (1..40).step_by(2) {
        let data = frame(DATA, 0, stream, &[0; 16_384]);
        client.say(&[open(stream, "/never"), data.clone(), frame(RST_STREAM, 0, stream, &[0; 4]), data].concat()).await;
    }
    let mut frames = client.settle().await;
    frames.retain(|frame| frame.kind != RST_STREAM);
    assert!(frames.iter().all(|frame| (frame.kind, frame.stream) == (WINDOW_UPDATE, 0)), "{frames:?}");
    let returned: u32 = frames.iter().map(|frame| u32::from_be_bytes(frame.payload[..].try_into().unwrap())).sum();
    assert_eq!(returned, 40 * 16_384);
}

#[tokio::test]
async fn a_client_that_asks_and_never_reads_is_held_up_and_served_again_when_it_reads() {
    let (mut client, _server) = Client::connect(USUAL).await;
    let pings = frame(PING, 0, 0, &[0; 8]).repeat(100);
    let mut sent = 0;
    while let Ok(written) = timeout(Duration::from_millis(200), client.0.write(&pings[sent % pings.len()..])).await {
        sent += written.unwrap();
        assert!(sent < 2 << 20, "no backpressure: ping ACKs are accumulating");
    }
    for _ in 0..sent / 17 {
        assert_eq!(client.next().await.unwrap().kind, PING);
    }
}

#[tokio::test]
async fn a_connection_that_is_shut_down_answers_what_was_on_its_way() {
    let (mut client, server) = Client::connect(USUAL).await;
    server.shut_down.notify_one();
    assert_eq!(client.until(|frame| frame.kind == GOAWAY).await.payload, [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]);
    let ping = client.until(|frame| frame.kind == PING).await;
    client.say(&[open(1, "/echo"), frame(PING, ACK, 0, &ping.payload), ask(3, "/headers")].concat()).await;
    assert_eq!(client.until(|frame| frame.kind == GOAWAY).await.payload, [0, 0, 0, 1, 0, 0, 0, 0]);
    assert_eq!(client.answer(3).await, Err(REFUSED_STREAM));
    client.say(&frame(DATA, END_STREAM, 1, b"late")).await;
    assert_eq!(client.answer(1).await.unwrap(), "late");
    server.task.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_client_stays_while_it_answers_pings_and_no_longer() {
    let pings = KeepAlive { interval: Duration::from_millis(10), timeout: Duration::from_secs(1) };
    let (mut client, server) = Client::connect(ConnectionSettings { pings: Some(pings), ..USUAL }).await;
    let began = std::time::Instant::now();
    for _ in 0..5 {
        let ping = client.until(|frame| frame.kind == PING).await;
        client.say(&frame(PING, ACK, 0, &ping.payload)).await;
    }
    assert!(
        began.elapsed() < 4 * pings.timeout,
        "the next ping must follow the ACK by the interval, not by the timeout"
    );
    assert_eq!(server.task.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_client_that_sets_the_size_of_its_table_hears_that_it_stays_empty() {
    let (mut client, _server) = Client::connect(USUAL).await;
    client.say(&[frame(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]), ask(1, "/bytes/0"), ask(3, "/bytes/0")].concat()).await;
    assert_eq!(client.until(|frame| frame.kind == HEADERS).await.payload, [0x20, 0x88]);
    assert_eq!(client.until(|frame| frame.kind == HEADERS).await.payload, [0x88]);
}

#[tokio::test]
async fn malformed_requests_other_than_grpc_are_reset() {
    let (mut client, _server) = Client::connect(USUAL).await;
    let path = (":path", "/headers");
    let added = [
        path,
        (":method", "GET"),
        (":scheme", "http"),
        (":status", "200"),
        ("te", "gzip"),
        ("upgrade", "h2c"),
        ("content-length", "1"),
        ("content-length", "x"),
    ];
    let others = [block(&[("a", "b"), path]), block(&[(":path", "")]), block(&[]), vec![0x83, 0x84], vec![0x86, 0x84]];
    for (block, stream) in added.map(|header| block(&[path, header])).into_iter().chain(others).zip((1..).step_by(2)) {
        client.say(&frame(HEADERS, WHOLE, stream, &block)).await;
        assert_eq!(client.answer(stream).await, Err(PROTOCOL_ERROR), "{}", block.escape_ascii());
    }
}

#[tokio::test]
async fn frames_in_flight_to_a_stream_that_the_server_reset_are_ignored() {
    let (mut client, _server) = Client::connect(USUAL).await;
    client.say(&open(1, "/headers")).await;
    client.until(|frame| frame.kind == RST_STREAM).await;
    client.say(&[frame(DATA, 0, 1, b"x"), frame(HEADERS, WHOLE, 1, &[])].concat()).await;
    assert_eq!(client.settle().await, []);
}

#[tokio::test]
async fn headers_may_have_exactly_the_advertised_size() {
    let head_bytes_max = (":methodPOST:schemehttp:path/headersab".len() + 4 * 32) as u32;
    let (mut client, _server) = Client::connect(ConnectionSettings { head_bytes_max, ..USUAL }).await;
    for (stream, value) in [(1, "b"), (3, "bb")] {
        client.say(&frame(HEADERS, WHOLE, stream, &block(&[(":path", "/headers"), ("a", value)]))).await;
        assert_eq!(client.answer(stream).await.is_ok(), value == "b");
    }
}

#[tokio::test]
async fn headers_and_unread_data_are_charged_until_their_stream_closes() {
    let settings = ConnectionSettings { connection_window: 1 << 30, head_bytes_max: 1 << 30, ..USUAL };
    let (mut client, _server) = Client::connect(settings).await;
    let large_head = [&block(&[(":path", "/never")])[..], &[0x40, 1, b'a', 0x7f, 0x81, 0x1e], &[b'v'; 3968], &[0xbe; 3]].concat();
    let (mut ids, fitting) = ((1..).step_by(2), MEMORY_BYTES / 16_384);
    for has_data in [true, false, true] {
        let streams: Vec<u32> = ids.by_ref().take(fitting + 10).collect();
        for &id in &streams {
            let with_data = [open(id, "/never"), frame(DATA, 0, id, &[0; 16_384])].concat();
            client.say(&if has_data { with_data } else { frame(HEADERS, WHOLE, id, &large_head) }).await;
        }
        let resets = client.settle().await;
        assert!(
            (8..=12).contains(&resets.len()) && resets.iter().all(|reset| reset.payload[3] == ENHANCE_YOUR_CALM),
            "{resets:?}"
        );
        for id in streams {
            client.say(&frame(RST_STREAM, 0, id, &[0; 4])).await;
        }
    }
    client.say(&[frame(HEADERS, 0, 9999, &[]), frame(CONTINUATION, 0, 9999, &[0; 16_384]).repeat(fitting + 2)].concat()).await;
    assert_eq!(client.until(|frame| frame.kind == GOAWAY).await.payload[7], ENHANCE_YOUR_CALM);
}
