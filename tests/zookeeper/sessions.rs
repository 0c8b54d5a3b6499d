//! Session timeouts shorter than `tickTime`.

use crate::support::{free_ports, quorate_binary, signal};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

const TIMEOUT_MS: u32 = 800;

/// A client whose session timeout is [`TIMEOUT_MS`].
struct Client {
    stream: TcpStream,
}

impl Client {
    fn connect(port: u16) -> Client {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connect to server");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("set read timeout");
        // Protocol version, last zxid seen, timeout, session id, password, read-only flag.
        let connect_request =
            [&[0; 12][..], &TIMEOUT_MS.to_be_bytes(), &[0; 8], &[0, 0, 0, 16], &[0; 17]].concat();
        stream
            .write_all(&[&45_u32.to_be_bytes()[..], &connect_request].concat())
            .expect("send connect request");
        let mut connect_response = [0; 4 + 37];
        stream.read_exact(&mut connect_response).expect("read connect response");
        assert_eq!(connect_response[8..12], TIMEOUT_MS.to_be_bytes());
        Client { stream }
    }

    /// Returns whether the session is alive. The server closes the connection of an expired
    /// session.
    fn ping(&mut self) -> bool {
        let ping =
            [&8_u32.to_be_bytes()[..], &(-2_i32).to_be_bytes(), &11_u32.to_be_bytes()].concat();
        self.stream.write_all(&ping).and_then(|()| self.stream.read_exact(&mut [0; 20])).is_ok()
    }
}

#[test]
fn pings_keep_short_session_alive() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let file = dir.path().join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
         tickTime=2000\nminSessionTimeout={TIMEOUT_MS}\npreAllocSize=64\n",
        dir.path().join("data").display()
    );
    std::fs::write(&file, text).expect("write zoo.cfg");
    let mut server = Command::new(quorate_binary())
        .arg("zookeeper")
        .arg(file)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn server");
    let mut log = BufReader::new(server.stderr.take().expect("stderr is piped"))
        .lines()
        .map_while(Result::ok);
    assert!(log.any(|line| line.contains("ready to serve client requests")));

    let mut clients = [Client::connect(port), Client::connect(port)];
    let start = Instant::now();
    let mut last = Instant::now();
    let mut longest_gap = Duration::ZERO;
    // Sessions expire on ticks, so run for three of them.
    let mut alive = true;
    while alive && start.elapsed() < Duration::from_secs(6) {
        alive = clients.iter_mut().all(Client::ping);
        longest_gap = longest_gap.max(last.elapsed());
        last = Instant::now();
        sleep(Duration::from_millis(50));
    }
    signal(server.id(), Signal::TERM);
    server.wait().expect("wait for server");
    // Expiry is legitimate if the machine stalled for longer than the timeout.
    assert!(
        alive || longest_gap > Duration::from_millis(TIMEOUT_MS.into()),
        "expired after {:?}",
        start.elapsed()
    );
}
