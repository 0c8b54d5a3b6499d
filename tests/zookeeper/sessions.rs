//! Sessions that are shorter than the servers' clocks tick.

use crate::support::{free_ports, signal};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

const TIMEOUT_MS: u32 = 800;

/// A client with a session of [`TIMEOUT_MS`].
struct Client {
    stream: TcpStream,
}

impl Client {
    fn connect(port: u16) -> Client {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a server that listens");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a socket");
        // Protocol, last zxid seen, time-out, session, password, whether reading only will do.
        let hello = [&[0; 12][..], &TIMEOUT_MS.to_be_bytes(), &[0; 8], &[0, 0, 0, 16], &[0; 17]].concat();
        stream.write_all(&[&45_u32.to_be_bytes()[..], &hello].concat()).expect("it listens");
        let mut welcome = [0; 4 + 37];
        stream.read_exact(&mut welcome).expect("a session");
        assert_eq!(welcome[8..12], TIMEOUT_MS.to_be_bytes());
        Client { stream }
    }

    /// Whether its session lives: an expired one's connection is closed.
    fn ping(&mut self) -> bool {
        let ping = [&8_u32.to_be_bytes()[..], &(-2_i32).to_be_bytes(), &11_u32.to_be_bytes()].concat();
        self.stream.write_all(&ping).and_then(|()| self.stream.read_exact(&mut [0; 20])).is_ok()
    }
}

#[test]
fn a_session_lives_as_long_as_its_client_is_heard_from_however_short_it_is() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let port = free_ports(1)[0];
    let file = folder.path().join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\ntickTime=2000\n\
         minSessionTimeout={TIMEOUT_MS}\npreAllocSize=64\n",
        folder.path().join("data").display()
    );
    std::fs::write(&file, text).expect("a file");
    let mut server = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("zookeeper")
        .arg(file)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let mut log = BufReader::new(server.stderr.take().expect("its log")).lines().map_while(Result::ok);
    assert!(log.any(|line| line.contains("ready to serve client requests")));

    let mut clients = [Client::connect(port), Client::connect(port)];
    let (start, mut last, mut longest) = (Instant::now(), Instant::now(), Duration::ZERO);
    // Over three of its ticks, at which sessions expire.
    let mut alive = true;
    while alive && start.elapsed() < Duration::from_secs(6) {
        alive = clients.iter_mut().all(Client::ping);
        longest = longest.max(last.elapsed());
        last = Instant::now();
        sleep(Duration::from_millis(50));
    }
    signal(server.id(), Signal::TERM);
    server.wait().expect("an exit status");
    // On a machine that stood still for so long, the client was silent.
    assert!(alive || longest > Duration::from_millis(TIMEOUT_MS.into()), "expired after {:?}", start.elapsed());
}
