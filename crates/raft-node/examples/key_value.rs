//! A durable, linearizable key-value service. A client sends one request per line, and gets one
//! line back.

use raft_node::{ApplyError, Error, Node, Options, Snapshot, StateMachine, parse_peers, tokio};
use std::collections::BTreeMap;
use std::io::{self, BufRead};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};

const USAGE: &str = "usage: key_value ID DIR CLIENT_ADDRESS ID=HOST:PORT,... [--join] [--force-bootstrap] \
     [--listen=IP:PORT] [--snapshot-entries=N] [--restore=FILE | --recover | --change-address]";
const REQUESTS: &str = "get KEY, put KEY VALUE, cas KEY OLD NEW, leader, status, backup, add ID ADDRESS, promote ID, \
     remove ID, transfer ID";

#[derive(Default)]
struct Store(BTreeMap<String, String>);

impl StateMachine for Store {
    type Query = String;
    type Response = String;

    fn try_apply(&mut self, _index: u64, command: &[u8]) -> Result<String, ApplyError> {
        match str::from_utf8(command)?.split_whitespace().collect::<Vec<_>>()[..] {
            ["cas", key, old, _] if self.0.get(key).is_none_or(|value| value != old) => {
                return Ok("mismatch".into());
            }
            ["put", key, value] | ["cas", key, _, value] => self.0.insert(key.into(), value.into()),
            // A newer member may know this command, so skipping it would make the states differ.
            _ => return Err("unknown command; upgrade this member".into()),
        };
        Ok("ok".into())
    }

    fn query(&self, key: String) -> String {
        self.0.get(&key).map_or("none".into(), |value| format!("value {value}"))
    }

    fn snapshot(&self) -> Snapshot {
        let pairs = self.0.clone();
        Snapshot::new(move |output| {
            pairs.iter().try_for_each(|(key, value)| writeln!(output, "put {key} {value}"))
        })
    }

    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        self.0.clear();
        input.lines().try_for_each(|line| {
            self.try_apply(0, line?.as_bytes()).map(drop).map_err(io::Error::other)
        })
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, dir, client_address, peers, flags @ ..] = &args[..] else {
        return Err(USAGE.into());
    };
    let mut options = Options::new(id.parse()?, dir, parse_peers(peers)?);
    for flag in flags {
        match flag.split_once('=') {
            None if flag == "--join" => options.join = true,
            None if flag == "--force-bootstrap" => options.force_bootstrap = true,
            Some(("--listen", address)) => options.listen = Some(address.parse()?),
            Some(("--snapshot-entries", count)) => options.snapshot_entries = count.parse()?,
            // These change the directory of a stopped member, and exit.
            Some(("--restore", file)) => return Ok(raft_node::restore(&options, file).await?),
            None if flag == "--recover" => return Ok(raft_node::recover(&options).await?),
            None if flag == "--change-address" => {
                return Ok(raft_node::change_address(&options).await?);
            }
            _ => return Err(USAGE.into()),
        }
    }

    let mut terminate = signal(SignalKind::terminate())?;
    let node = Node::start(options, Store::default()).await?;
    let listener = TcpListener::bind(client_address).await?;
    loop {
        tokio::select! {
            client = listener.accept() => match client {
                Ok((socket, _)) => drop(tokio::spawn(serve(node.clone(), socket))),
                Err(_) => tokio::time::sleep(std::time::Duration::from_millis(10)).await,
            },
            result = node.stopped() => return Ok(result?),
            _ = terminate.recv() => return Ok(node.stop().await?),
            _ = tokio::signal::ctrl_c() => return Ok(node.stop().await?),
        }
    }
}

async fn serve(node: Node<Store>, socket: TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut socket = BufReader::new(socket);
    loop {
        let mut line = String::new();
        (&mut socket).take(16 << 20).read_line(&mut line).await?;
        if !line.ends_with('\n') {
            return Ok(());
        }
        // An error starts with "not applied:" or "outcome unknown:".
        let response = respond(&node, &line).await.unwrap_or_else(|error| error.to_string());
        socket.write_all((response + "\n").as_bytes()).await?;
    }
}

async fn respond(node: &Node<Store>, line: &str) -> Result<String, Error> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match (&words[..], words.get(1).and_then(|id| id.parse().ok())) {
        (["get", key], _) => return node.read(key.to_string()).await,
        (["put", _, _] | ["cas", _, _, _], _) => return node.write(line).await,
        (["leader"], _) => {
            return Ok(node.status().leader.map_or("none".into(), |id| format!("leader {id}")));
        }
        (["status"], _) => return Ok(format!("{:?}", node.status())),
        (["backup"], _) => drop(node.backup(format!("backup.{}", node.status().id)).await?),
        (["add", _, address], Some(id)) => node.add_learner(id, *address).await?,
        (["promote", _], Some(id)) => node.promote(id).await?,
        (["remove", _], Some(id)) => node.remove(id).await?,
        (["transfer", _], Some(id)) => node.transfer_leadership(id).await?,
        _ => return Ok(format!("not applied: expected one of {REQUESTS}")),
    }
    Ok("ok".into())
}
