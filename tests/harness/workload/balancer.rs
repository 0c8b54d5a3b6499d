//! A TCP load balancer with HAProxy's default health check: a member is up if it accepts a
//! connection.

use crate::harness::executor::Executor;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the balancer's address. It runs until the executor is dropped.
pub fn start(executor: &Executor, mut members: Vec<String>) -> String {
    let listener =
        executor.handle().block_on(TcpListener::bind("127.0.0.1:0")).expect("bind a listener");
    let address = listener.local_addr().expect("get the local address").to_string();
    executor.handle().spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            members.rotate_left(1);
            tokio::spawn(forward(client, members.clone()));
        }
    });
    address
}

async fn forward(mut client: TcpStream, members: Vec<String>) {
    for address in members {
        if let Ok(Ok(mut member)) =
            tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await
        {
            let _ = client.set_nodelay(true).and(member.set_nodelay(true));
            let _ = tokio::io::copy_bidirectional(&mut client, &mut member).await;
            return;
        }
    }
}
