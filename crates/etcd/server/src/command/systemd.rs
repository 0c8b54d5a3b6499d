//! systemd readiness notification (sd_notify(3)). Units with `Type=notify`, such as Debian's etcd
//! unit, wait for it.

use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Sends `READY=1` to `NOTIFY_SOCKET`, if it is set.
pub(super) fn notify_ready() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&socket.to_string_lossy(), b"READY=1") {
        tracing::warn!("failed to notify systemd of readiness: {error}");
    }
}

fn send(socket: &str, message: &[u8]) -> io::Result<()> {
    let address = match socket.strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message, &address).map(|_| ())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn notifies_path_and_abstract_sockets() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let path = dir.path().join("notify");
        let name = format!("quorate-notify-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name).expect("valid abstract name");
        for (listener, address) in [
            (UnixDatagram::bind(&path).expect("bind path socket"), path.display().to_string()),
            (
                UnixDatagram::bind_addr(&abstract_name).expect("bind abstract socket"),
                format!("@{name}"),
            ),
        ] {
            send(&address, b"READY=1").expect("send notification");
            let mut message = [0; 16];
            let length = listener.recv(&mut message).expect("receive notification");
            assert_eq!(&message[..length], b"READY=1");
        }
    }
}
