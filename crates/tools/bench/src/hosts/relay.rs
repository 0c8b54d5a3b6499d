//! Forwards IP packets with loss and delay, because many kernels are built without netem.
//!
//! A packet socket receives a copy of each packet before the router drops it. One thread per link
//! sends the copies on through a raw socket, in their original order.

use anyhow::{Context, Result};
use consensus::Rng;
use rustix::io::Errno;
use rustix::net::{SendFlags, sendto};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

const PROTOCOL_TCP: u8 = 6;

/// The faults of each direction of a link.
#[derive(Clone, Copy, Default)]
pub struct Impairment {
    pub loss_percent: u64,
    pub delay_min: Duration,
    /// Maximum additional delay, which is uniformly distributed.
    pub jitter: Duration,
}

/// Relays the TCP packets between these source and destination addresses until the process exits.
pub fn start(links: Vec<(Ipv4Addr, Ipv4Addr)>, impairment: Impairment) -> Result<()> {
    let (capture, output) = open_sockets().context("cannot open raw sockets to relay packets")?;
    let output = Arc::new(output);
    thread::spawn(move || {
        // A real network does not wait for the members' CPUs. Linux applies this to the thread and
        // to those that it spawns.
        let _ = rustix::process::setpriority_process(None, -20);
        let queues: BTreeMap<_, _> = links
            .into_iter()
            .map(|link| (link, spawn_sender(Arc::clone(&output), link.1)))
            .collect();
        let mut rng = Rng::new(RandomState::new().hash_one(()));
        let mut buffer = vec![0; 1 << 16];
        loop {
            let packet = match rustix::io::read(&capture, &mut buffer[..]) {
                Ok(length) => &mut buffer[..length],
                Err(Errno::INTR) => continue,
                Err(error) => return eprintln!("cannot relay packets: {error}"),
            };
            if let Some(queue) = addresses(packet).and_then(|link| queues.get(&link))
                && rng.below(100) >= impairment.loss_percent
                && set_tcp_checksum(packet).is_some()
            {
                let delay = impairment.delay_min + rng.between(Duration::ZERO, impairment.jitter);
                let _ = queue.send((Instant::now() + delay, packet.to_vec()));
            }
        }
    });
    Ok(())
}

fn spawn_sender(output: Arc<OwnedFd>, destination: Ipv4Addr) -> mpsc::Sender<(Instant, Vec<u8>)> {
    let (queue, packets) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        for (due, packet) in packets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if let Err(error) =
                sendto(&output, &packet, SendFlags::empty(), &SocketAddrV4::new(destination, 0))
            {
                eprintln!(
                    "cannot relay a packet of {} bytes to {destination}: {error}",
                    packet.len()
                );
            }
        }
    });
    queue
}

#[cfg(target_os = "linux")]
fn open_sockets() -> io::Result<(OwnedFd, OwnedFd)> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType, eth, ipproto, socket_with, sockopt};
    let capture =
        socket_with(AddressFamily::PACKET, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(eth::IP))?;
    sockopt::set_socket_recv_buffer_size(&capture, 4 << 20)?;
    Ok((
        capture,
        socket_with(
            AddressFamily::INET,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            Some(ipproto::RAW),
        )?,
    ))
}

#[cfg(not(target_os = "linux"))]
fn open_sockets() -> io::Result<(OwnedFd, OwnedFd)> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The source and destination of an IPv4 packet (RFC 791 §3.1).
fn addresses(packet: &[u8]) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let address = |offset: usize| Some(Ipv4Addr::from(*packet.get(offset..)?.first_chunk::<4>()?));
    Some((address(12)?, address(16)?))
}

/// Computes the checksum that the sender left to its network card (RFC 9293 §3.1). Returns `None`
/// unless the packet is TCP.
fn set_tcp_checksum(packet: &mut [u8]) -> Option<()> {
    let (header, segment) = packet.split_at_mut_checked(usize::from(packet.first()? & 0xf) * 4)?;
    header.get(9).filter(|protocol| **protocol == PROTOCOL_TCP)?;
    segment.get_mut(16..18)?.fill(0);
    let words = header.get(12..20)?.chunks(2).chain(segment.chunks(2));
    let words = words
        .map(|word| usize::from(u16::from_be_bytes([word[0], word.get(1).copied().unwrap_or(0)])));
    let mut sum = words.sum::<usize>() + usize::from(PROTOCOL_TCP) + segment.len();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    segment[16..18].copy_from_slice(&(!(sum as u16)).to_be_bytes());
    Some(())
}
