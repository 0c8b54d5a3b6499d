//! A TCP proxy that behaves like a sidecar: it accepts a connection before it knows whether the
//! member is running.

use anyhow::{Context, Result};
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream};

/// Forwards connections until the process exits.
pub(super) async fn start(address: SocketAddr, member: SocketAddr) -> Result<()> {
    let listener =
        TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
    tokio::spawn(async move {
        while let Ok((inbound, _)) = listener.accept().await {
            tokio::spawn(forward(inbound, member));
        }
    });
    Ok(())
}

async fn forward(mut inbound: TcpStream, member: SocketAddr) -> io::Result<()> {
    let mut outbound = TcpStream::connect(member).await?;
    inbound.set_nodelay(true)?;
    outbound.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut inbound, &mut outbound).await.map(drop)
}
