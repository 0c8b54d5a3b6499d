//! Interoperability with hyper's client, which closes the connection on any protocol violation.

use crate::support::{DEFAULT_SETTINGS, serve};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::DuplexStream;

async fn connect(socket: DuplexStream, window: u32) -> SendRequest<Full<Bytes>> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .initial_stream_window_size(window)
        .initial_connection_window_size(65_535)
        .header_table_size(0);
    let (client, connection) = builder.handshake(TokioIo::new(socket)).await.unwrap();
    tokio::spawn(connection);
    client
}

fn request(path: &str, body: Bytes) -> Request<Full<Bytes>> {
    Request::post(format!("http://server{path}")).body(Full::new(body)).unwrap()
}

#[tokio::test]
async fn bodies_round_trip_through_small_windows() {
    for window in [1_000, 65_535, 1 << 20] {
        let (socket, _server) = serve(DEFAULT_SETTINGS);
        let client = connect(socket, window).await;
        let calls = [0, 1, 16_383, 16_384, 16_385, 65_535, 65_536, 300_000]
            .repeat(3)
            .into_iter()
            .map(|size: usize| {
                let body: Bytes = (0..size).map(|number| (number % 251) as u8).collect();
                let response = client.clone().send_request(request("/echo", body.clone()));
                tokio::spawn(async move {
                    let response = response.await.unwrap().into_body().collect().await.unwrap();
                    assert_eq!(response.trailers().unwrap()["end"], "yes");
                    assert!(
                        response.to_bytes() == body,
                        "{size} bytes through a window of {window}"
                    );
                })
            });
        for call in calls.collect::<Vec<_>>() {
            call.await.unwrap();
        }
    }
}

#[tokio::test]
async fn unread_response_does_not_block_other_streams() {
    let (socket, _server) = serve(DEFAULT_SETTINGS);
    let mut client = connect(socket, 1_000).await;
    let unread = client.send_request(request("/bytes/1000000", Bytes::new())).await.unwrap();
    assert_eq!(unread.headers()["content-length"], "1000000");
    let read = client.send_request(request("/bytes/200000", Bytes::new())).await.unwrap();
    assert_eq!(read.into_body().collect().await.unwrap().to_bytes().len(), 200_000);
}

#[tokio::test]
async fn panic_affects_only_its_call() {
    let (socket, _server) = serve(DEFAULT_SETTINGS);
    let mut client = connect(socket, 65_535).await;
    assert!(client.send_request(request("/unknown", Bytes::new())).await.is_err());
    assert!(client.send_request(request("/bytes/1", Bytes::new())).await.is_ok());
}
