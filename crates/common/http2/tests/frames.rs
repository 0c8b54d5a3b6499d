//! RFC 9113 conformance, and the deviations that match Go's server.

use crate::support::*;
use http2::{ConnectionSettings, KeepAlive};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

const PROTOCOL_ERROR: u8 = 1;
const INTERNAL_ERROR: u8 = 2;
const FLOW_CONTROL_ERROR: u8 = 3;
const STREAM_CLOSED: u8 = 5;
const FRAME_SIZE_ERROR: u8 = 6;
const REFUSED_STREAM: u8 = 7;
const COMPRESSION_ERROR: u8 = 9;
const ENHANCE_YOUR_CALM: u8 = 11;
const END_REQUEST: u8 = END_HEADERS | END_STREAM;

fn data_bytes(frames: &[Frame]) -> usize {
    frames.iter().filter(|frame| frame.kind == DATA).map(|frame| frame.payload.len()).sum()
}

fn open(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &block(&[(":path", path)]))
}

#[tokio::test]
async fn grpc_headers_are_accepted_as_in_go() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    let mut streams = (1..).step_by(2);
    for (extra_header, expected) in [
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
        // The path has no leading slash. The second block sends the same headers by index; 62 is
        // the newest table entry.
        for block in [
            block(&[(":path", "headers"), extra_header, ("content-type", "application/grpc")]),
            vec![0x83, 0x80 | 64, 0x80 | 63, 0x80 | 62],
        ] {
            let stream = streams.next().unwrap();
            client.send(&frame(HEADERS, END_REQUEST, stream, &block)).await;
            assert_eq!(
                client.response(stream).await,
                expected.map(str::to_owned),
                "{extra_header:?}"
            );
        }
    }
}

#[tokio::test]
async fn fragmented_header_block_is_reassembled() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    let header_block = block(&[(":path", "/headers"), ("a", "one"), ("b", "two")]);
    let padded = [&[3, 0, 0, 0, 0, 9], &header_block[..7], &[0; 3]].concat();
    let frames = [
        frame(HEADERS, 0x28, 1, &padded),
        frame(CONTINUATION, 0, 1, &header_block[7..20]),
        frame(CONTINUATION, END_HEADERS, 1, &header_block[20..]),
    ];
    for byte in frames.concat() {
        client.send(&[byte]).await;
        tokio::task::yield_now().await;
    }
    assert_eq!(client.response(1).await.unwrap(), r#"{"a": "one", "b": "two"}"#);
    // The request is still open, so the server resets it with NO_ERROR.
    assert_eq!(client.read_until(|frame| frame.kind == RST_STREAM).await.payload, [0; 4]);
}

#[tokio::test]
async fn frames_are_parsed_across_read_boundaries() {
    let pings = [[2; 8], [3; 8], [4; 8]];
    // Each ping is followed by an empty frame of an unknown type.
    let bytes =
        pings.map(|ping| [frame(PING, 0, 0, &ping), frame(0xee, 0, 0, &[])].concat()).concat();
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    for size in 1..bytes.len() {
        for chunk in bytes.chunks(size) {
            client.send(chunk).await;
            tokio::task::yield_now().await;
        }
        for ping in pings {
            assert_eq!(
                client.read_until(|frame| frame.kind == PING).await.payload,
                ping,
                "reads of {size} bytes"
            );
        }
    }
}

#[tokio::test]
async fn hpack_bomb_is_rejected() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    let long = [
        &block(&[(":path", "/headers")])[..],
        &[0x40, 1, b'a', 0x7f, 0x81, 0x1e],
        &[b'v'; 3968],
        &[0xbe; 10_000],
    ]
    .concat();
    client
        .send(&[frame(HEADERS, END_REQUEST, 1, &long), request_frame(3, "/headers")].concat())
        .await;
    assert_eq!(
        (client.response(1).await, client.response(3).await),
        (Err(PROTOCOL_ERROR), Ok("{}".to_owned()))
    );
}

#[tokio::test]
async fn connection_error_sends_goaway_with_reason() {
    let oversized_block =
        [frame(HEADERS, 0, 1, &[]), frame(CONTINUATION, 0, 1, &[0; 16_384]).repeat(5)].concat();
    for (bytes, code) in [
        (vec![0, 0x40, 1, DATA, 0, 0, 0, 0, 1], FRAME_SIZE_ERROR),
        (frame(DATA, 0, 0, b"x"), PROTOCOL_ERROR),
        (frame(DATA, 0, 1, b"x"), PROTOCOL_ERROR),
        (request_frame(2, "/headers"), PROTOCOL_ERROR),
        (frame(HEADERS, END_REQUEST, 1, &[0xff, 0xff]), COMPRESSION_ERROR),
        (frame(HEADERS, END_REQUEST | 8, 1, &[9, 0x83]), PROTOCOL_ERROR),
        ([frame(HEADERS, 0, 1, &[]), frame(PING, 0, 0, &[0; 8])].concat(), PROTOCOL_ERROR),
        (frame(CONTINUATION, 0, 1, &[]), PROTOCOL_ERROR),
        (oversized_block, ENHANCE_YOUR_CALM),
        // A Huffman string padded with zeros.
        (frame(HEADERS, END_REQUEST, 1, &[1, 0x81, 0x18]), COMPRESSION_ERROR),
        ([request_frame(5, "/never"), request_frame(3, "/never")].concat(), PROTOCOL_ERROR),
        (
            [open(1, "/never"), frame(RST_STREAM, 0, 1, &[0; 4]), request_frame(1, "/never")]
                .concat(),
            STREAM_CLOSED,
        ),
        (frame(PRIORITY, 0, 1, &[0, 0, 0, 1, 9]), PROTOCOL_ERROR),
        (frame(HEADERS, END_REQUEST, 1, &[0x83, 0x20]), COMPRESSION_ERROR),
        (frame(PING, 0, 0, &[0; 7]), FRAME_SIZE_ERROR),
        (frame(PING, 0, 1, &[0; 8]), PROTOCOL_ERROR),
        (frame(SETTINGS, 0, 0, &[0; 5]), FRAME_SIZE_ERROR),
        (frame(SETTINGS, 0, 0, &[0, 4, 0x80, 0, 0, 0]), FLOW_CONTROL_ERROR),
        (frame(SETTINGS, 0, 0, &[0, 5, 0, 0, 0, 1]), PROTOCOL_ERROR),
        (frame(WINDOW_UPDATE, 0, 0, &[0; 4]), PROTOCOL_ERROR),
        (frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]), FLOW_CONTROL_ERROR),
    ] {
        let (mut client, server) = Client::connect(DEFAULT_SETTINGS).await;
        client.send(&bytes).await;
        let last = client.read_until(|frame| frame.kind == GOAWAY).await;
        let error = server.task.await.unwrap().unwrap_err().to_string();
        assert_eq!((last.payload[7], &last.payload[8..]), (code, error.as_bytes()), "{error}");
        assert_eq!(client.next().await, None);
    }
}

#[tokio::test]
async fn stream_error_resets_only_that_stream() {
    let two_bytes =
        frame(HEADERS, END_HEADERS, 1, &block(&[(":path", "/never"), ("content-length", "2")]));
    for (bytes, code) in [
        ([request_frame(1, "/never"), frame(DATA, 0, 1, b"x")], STREAM_CLOSED),
        (
            [
                [open(1, "/never"), frame(RST_STREAM, 0, 1, &[0; 4])].concat(),
                frame(DATA, 0, 1, b"x"),
            ],
            STREAM_CLOSED,
        ),
        ([open(1, "/never"), frame(HEADERS, END_REQUEST, 1, &[0x83])], PROTOCOL_ERROR),
        (
            [
                frame(HEADERS, 0x20, 1, &[0, 0, 0, 1, 9]),
                frame(CONTINUATION, END_HEADERS, 1, &[0x83, 0x86, 0x84]),
            ],
            PROTOCOL_ERROR,
        ),
        ([two_bytes.clone(), frame(DATA, 0, 1, b"abc")], PROTOCOL_ERROR),
        ([two_bytes.clone(), frame(DATA, END_STREAM, 1, b"a")], PROTOCOL_ERROR),
        ([two_bytes, frame(HEADERS, END_REQUEST, 1, &[])], PROTOCOL_ERROR),
        ([open(1, "/never"), frame(DATA, 0, 1, &[0; 16_384]).repeat(4)], FLOW_CONTROL_ERROR),
        ([open(1, "/never"), frame(WINDOW_UPDATE, 0, 1, &[0; 4])], PROTOCOL_ERROR),
        (
            [open(1, "/never"), frame(WINDOW_UPDATE, 0, 1, &[0x7f, 0xff, 0xff, 0xff])],
            FLOW_CONTROL_ERROR,
        ),
        ([open(1, "/never"), frame(HEADERS, END_HEADERS, 1, &[])], PROTOCOL_ERROR),
    ] {
        let (mut client, server) = Client::connect(DEFAULT_SETTINGS).await;
        client.send(&[&bytes.concat()[..], &request_frame(3, "/headers")].concat()).await;
        assert_eq!(
            (client.response(1).await, client.response(3).await),
            (Err(code), Ok("{}".to_owned()))
        );
        assert_eq!(Arc::strong_count(&server.waiting), 1, "call was not dropped");
    }
}

#[tokio::test]
async fn calls_are_dropped_on_cancel_or_disconnect() {
    let (mut client, server) =
        Client::connect(ConnectionSettings { streams_max: 2, ..DEFAULT_SETTINGS }).await;
    client
        .send(
            &[request_frame(1, "/never"), request_frame(3, "/never"), request_frame(5, "/never")]
                .concat(),
        )
        .await;
    assert_eq!(client.response(5).await, Err(REFUSED_STREAM));
    client.settle().await;
    assert_eq!(Arc::strong_count(&server.waiting), 3);
    client
        .send(&[frame(RST_STREAM, 0, 1, &[0, 0, 0, 8]), request_frame(7, "/headers")].concat())
        .await;
    assert!(client.response(7).await.is_ok());
    assert_eq!(Arc::strong_count(&server.waiting), 2);
    drop(client);
    server.task.await.unwrap().unwrap();
    assert_eq!(Arc::strong_count(&server.waiting), 1);
}

#[tokio::test]
async fn sending_respects_windows_and_settings_changes() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    let window = |size: u32| frame(SETTINGS, 0, 0, &[&[0, 4][..], &size.to_be_bytes()].concat());
    let window_update = |stream, bytes: u32| frame(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    for (input, sent) in [
        ([window(10), request_frame(1, "/bytes/100000")].concat(), 10),
        (window(30), 20),
        // The window goes negative, so the update must first cover the deficit.
        ([window(0), window_update(1, 35)].concat(), 5),
        (window_update(1, 1 << 20), 65_535 - 35),
        (window_update(0, 100), 100),
    ] {
        client.send(&input).await;
        assert_eq!(data_bytes(&client.settle().await), sent);
    }
}

#[tokio::test]
async fn discarded_data_releases_connection_window() {
    let (mut client, _server) =
        Client::connect(ConnectionSettings { connection_window: 65_535, ..DEFAULT_SETTINGS }).await;
    for stream in (1..40).step_by(2) {
        let data = frame(DATA, 0, stream, &[0; 16_384]);
        client
            .send(
                &[
                    open(stream, "/never"),
                    data.clone(),
                    frame(RST_STREAM, 0, stream, &[0; 4]),
                    data,
                ]
                .concat(),
            )
            .await;
    }
    let mut frames = client.settle().await;
    frames.retain(|frame| frame.kind != RST_STREAM);
    assert!(
        frames.iter().all(|frame| (frame.kind, frame.stream) == (WINDOW_UPDATE, 0)),
        "{frames:?}"
    );
    let returned: u32 =
        frames.iter().map(|frame| u32::from_be_bytes(frame.payload[..].try_into().unwrap())).sum();
    assert_eq!(returned, 40 * 16_384);
}

#[tokio::test]
async fn backpressure_applies_until_client_reads() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    let pings = frame(PING, 0, 0, &[0; 8]).repeat(100);
    let mut sent = 0;
    while let Ok(written) =
        timeout(Duration::from_millis(200), client.0.write(&pings[sent % pings.len()..])).await
    {
        sent += written.unwrap();
        assert!(sent < 2 << 20, "no backpressure: ping ACKs are accumulating");
    }
    for _ in 0..sent / 17 {
        assert_eq!(client.next().await.unwrap().kind, PING);
    }
}

#[tokio::test]
async fn graceful_shutdown_serves_in_flight_requests() {
    let (mut client, server) = Client::connect(DEFAULT_SETTINGS).await;
    server.shut_down.notify_one();
    assert_eq!(
        client.read_until(|frame| frame.kind == GOAWAY).await.payload,
        [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]
    );
    let ping = client.read_until(|frame| frame.kind == PING).await;
    client
        .send(
            &[open(1, "/echo"), frame(PING, ACK, 0, &ping.payload), request_frame(3, "/headers")]
                .concat(),
        )
        .await;
    assert_eq!(
        client.read_until(|frame| frame.kind == GOAWAY).await.payload,
        [0, 0, 0, 1, 0, 0, 0, 0]
    );
    assert_eq!(client.response(3).await, Err(REFUSED_STREAM));
    client.send(&frame(DATA, END_STREAM, 1, b"late")).await;
    assert_eq!(client.response(1).await.unwrap(), "late");
    server.task.await.unwrap().unwrap();
}

#[tokio::test]
async fn next_ping_follows_the_ack_by_the_interval() {
    let pings =
        KeepAlive { interval: Duration::from_millis(10), timeout: Duration::from_secs(3_600) };
    let (mut client, _server) =
        Client::connect(ConnectionSettings { pings: Some(pings), ..DEFAULT_SETTINGS }).await;
    let answer_pings = async {
        for _ in 0..5 {
            let ping = client.read_until(|frame| frame.kind == PING).await;
            client.send(&frame(PING, ACK, 0, &ping.payload)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), answer_pings)
        .await
        .expect("no ping waits for the previous one's timeout");
}

#[tokio::test]
async fn connection_closes_on_ping_timeout() {
    let pings = KeepAlive { interval: Duration::from_millis(10), timeout: Duration::from_secs(1) };
    let (mut client, server) =
        Client::connect(ConnectionSettings { pings: Some(pings), ..DEFAULT_SETTINGS }).await;
    // An ACK must not disarm the timeout of the next ping.
    let ping = client.read_until(|frame| frame.kind == PING).await;
    client.send(&frame(PING, ACK, 0, &ping.payload)).await;
    assert_eq!(server.task.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test]
async fn table_size_setting_triggers_one_size_update() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    client
        .send(
            &[
                frame(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]),
                request_frame(1, "/bytes/0"),
                request_frame(3, "/bytes/0"),
            ]
            .concat(),
        )
        .await;
    assert_eq!(client.read_until(|frame| frame.kind == HEADERS).await.payload, [0x20, 0x88]);
    assert_eq!(client.read_until(|frame| frame.kind == HEADERS).await.payload, [0x88]);
}

#[tokio::test]
async fn malformed_requests_other_than_grpc_are_reset() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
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
    let others = [
        block(&[("a", "b"), path]),
        block(&[(":path", "")]),
        block(&[]),
        vec![0x83, 0x84],
        vec![0x86, 0x84],
    ];
    for (block, stream) in
        added.map(|header| block(&[path, header])).into_iter().chain(others).zip((1..).step_by(2))
    {
        client.send(&frame(HEADERS, END_REQUEST, stream, &block)).await;
        assert_eq!(client.response(stream).await, Err(PROTOCOL_ERROR), "{}", block.escape_ascii());
    }
}

#[tokio::test]
async fn frames_in_flight_to_a_stream_that_the_server_reset_are_ignored() {
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    client.send(&open(1, "/headers")).await;
    client.read_until(|frame| frame.kind == RST_STREAM).await;
    client.send(&[frame(DATA, 0, 1, b"x"), frame(HEADERS, END_REQUEST, 1, &[])].concat()).await;
    assert_eq!(client.settle().await, []);
}

#[tokio::test]
async fn headers_may_have_exactly_the_advertised_size() {
    let head_bytes_max = (":methodPOST:schemehttp:path/headersab".len() + 4 * 32) as u32;
    let (mut client, _server) =
        Client::connect(ConnectionSettings { head_bytes_max, ..DEFAULT_SETTINGS }).await;
    for (stream, value) in [(1, "b"), (3, "bb")] {
        client
            .send(&frame(
                HEADERS,
                END_REQUEST,
                stream,
                &block(&[(":path", "/headers"), ("a", value)]),
            ))
            .await;
        assert_eq!(client.response(stream).await.is_ok(), value == "b");
    }
}

#[tokio::test]
async fn headers_and_unread_data_are_charged_until_their_stream_closes() {
    let settings = ConnectionSettings {
        connection_window: 1 << 30,
        head_bytes_max: 1 << 30,
        ..DEFAULT_SETTINGS
    };
    let (mut client, _server) = Client::connect(settings).await;
    let large_head = [
        &block(&[(":path", "/never")])[..],
        &[0x40, 1, b'a', 0x7f, 0x81, 0x1e],
        &[b'v'; 3968],
        &[0xbe; 3],
    ]
    .concat();
    let mut ids = (1..).step_by(2);
    let capacity = MEMORY_BYTES / 16_384;
    for has_data in [true, false, true] {
        let streams: Vec<u32> = ids.by_ref().take(capacity + 10).collect();
        for &id in &streams {
            let with_data = [open(id, "/never"), frame(DATA, 0, id, &[0; 16_384])].concat();
            client
                .send(&if has_data {
                    with_data
                } else {
                    frame(HEADERS, END_REQUEST, id, &large_head)
                })
                .await;
        }
        let resets = client.settle().await;
        if has_data {
            // Excess data is discarded, and its call decides on the response. `/echo` aborts.
            assert_eq!(resets, []);
            let id = ids.next().unwrap();
            client.send(&[open(id, "/echo"), frame(DATA, 0, id, &[0; 16_384])].concat()).await;
            assert_eq!(client.response(id).await, Err(INTERNAL_ERROR));
        } else {
            assert!(
                (8..=12).contains(&resets.len())
                    && resets.iter().all(|reset| reset.payload[3] == REFUSED_STREAM),
                "{resets:?}"
            );
        }
        for id in streams {
            client.send(&frame(RST_STREAM, 0, id, &[0; 4])).await;
        }
    }
    client
        .send(
            &[
                frame(HEADERS, 0, 9999, &[]),
                frame(CONTINUATION, 0, 9999, &[0; 16_384]).repeat(capacity + 2),
            ]
            .concat(),
        )
        .await;
    assert_eq!(client.read_until(|frame| frame.kind == GOAWAY).await.payload[7], ENHANCE_YOUR_CALM);
}

#[tokio::test]
async fn every_bandwidth_probe_is_acknowledged_without_further_traffic() {
    let payload = [2, 4, 16, 16, 9, 14, 7, 7];
    let (mut client, _server) = Client::connect(DEFAULT_SETTINGS).await;
    for count in [1, 1, 3] {
        client.send(&frame(PING, 0, 0, &payload).repeat(count)).await;
        for _ in 0..count {
            assert_eq!(
                client.read_until(|frame| (frame.kind, frame.flags) == (PING, ACK)).await.payload,
                payload
            );
        }
    }
}
