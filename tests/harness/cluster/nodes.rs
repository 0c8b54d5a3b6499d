//! Three processes of `raft-node`'s key-value example.

use super::volume::{FileSystem, Volume};
use crate::harness::Fault;
use crate::harness::client::LineClient;
use crate::harness::proxy::{Flow, MEMBERS, Proxy};
use crate::support::{free_ports, skip, wait};
use launcher::MemberProcess;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NodeDisk {
    /// Directories on the machine's file system. Has no power cuts.
    Shared,
    /// The test build's lossy disk, on which every kill is a power cut.
    Lossy,
    /// ext4, XFS and btrfs. Needs a mount namespace.
    Volumes,
}

/// Members are numbered from 0. A replacement has a new id, and its predecessor's number and
/// addresses.
pub struct Nodes {
    binary: PathBuf,
    disk: NodeDisk,
    members: Vec<Member>,
    proxy: Option<Proxy>,
    /// Unmounted before `root` removes their mount points.
    volumes: Vec<Volume>,
    root: TempDir,
}

struct Member {
    id: usize,
    client_address: String,
    listen_address: String,
    peer_address: String,
    process: MemberProcess,
}

impl Nodes {
    pub const ALL: [usize; MEMBERS] = [0, 1, 2];
    /// Number of log entries between snapshots.
    pub const SNAPSHOT_ENTRIES: usize = 50;
    /// Size of a volume.
    pub const MEBIBYTES: u32 = 1024;

    /// Returns `None`, and reports the test as skipped, if the example is not built. Link faults
    /// need the proxy.
    pub fn start(disk: NodeDisk, proxy: Option<Proxy>) -> Option<Nodes> {
        let binary = example_binary(disk)?;
        let root = tempfile::tempdir().expect("create temp dir");
        let address = |port: u16| format!("127.0.0.1:{port}");
        let members = Nodes::ALL.map(|member| {
            let ports = free_ports(2);
            Member {
                id: member + 1,
                client_address: address(ports[0]),
                listen_address: address(ports[1]),
                peer_address: address(
                    proxy.as_ref().map_or(ports[1], |proxy| proxy.route_peers(member, ports[1])),
                ),
                process: MemberProcess::new(root.path(), &member.to_string()),
            }
        });

        let mut nodes =
            Nodes { binary, disk, members: members.into(), proxy, volumes: Vec::new(), root };
        if disk == NodeDisk::Volumes {
            let create = |member: usize| {
                Volume::create(
                    nodes.mount_point(member),
                    FileSystem::REAL[member],
                    Nodes::MEBIBYTES,
                )
            };
            nodes.volumes = Nodes::ALL.map(create).into();
        }
        Nodes::ALL.into_iter().for_each(|member| nodes.spawn(member));
        Some(nodes)
    }

    pub fn all_but(excluded: usize) -> Vec<usize> {
        Nodes::ALL.into_iter().filter(|&member| member != excluded).collect()
    }

    pub fn id(&self, member: usize) -> usize {
        self.members[member].id
    }

    pub fn dir(&self, member: usize) -> PathBuf {
        self.mount_point(member).join(self.id(member).to_string())
    }

    pub fn client(&self, member: usize) -> LineClient {
        LineClient::new(&self.members[member].client_address)
    }

    /// Waits until `members` agree that one of them leads.
    pub fn leader(&self, members: &[usize]) -> usize {
        let mut leader = None;
        wait(&format!("a leader among {members:?}"), || {
            let views: Vec<_> =
                members.iter().map(|&member| self.client(member).request("leader")).collect();
            let leads = |member: &usize| {
                views.iter().all(|view| *view == Some(format!("leader {}", self.id(*member))))
            };
            leader = members.iter().copied().find(leads);
            leader.is_some()
        });
        leader.expect("a leader was found")
    }

    /// Repeats an idempotent request until it gets this response.
    pub fn wait_for_response(&self, member: usize, request: &str, response: &str) {
        let mut client = self.client(member);
        wait(
            &format!("member {} to respond to {request:?} with {response:?}", self.id(member)),
            || client.request(request).as_deref() == Some(response),
        );
    }

    /// Runs `during` under a fault, and repairs the fault. Does not wait until the members serve.
    pub fn endure(&mut self, fault: Fault, members: &[usize], during: impl FnOnce(&Nodes)) {
        match fault {
            Fault::Kill | Fault::Restart | Fault::PowerCut => {
                self.stop(fault, members);
                during(self);
                members.iter().for_each(|&member| self.spawn(member));
            }
            Fault::Pause => {
                self.signal(members, Signal::STOP);
                during(self);
                self.signal(members, Signal::CONT);
            }
            Fault::Drop(cut) | Fault::Hold(cut) | Fault::Close(cut) => {
                let flow = match fault {
                    Fault::Drop(_) => Flow::Lost,
                    Fault::Hold(_) => Flow::Held,
                    _ => Flow::Closed,
                };
                let links: Vec<_> =
                    members.iter().flat_map(|&member| cut.links(MEMBERS, member)).collect();
                let proxy = self.proxy.as_ref().expect("the fault needs the proxy");
                proxy.set(&links, flow);
                during(self);
                proxy.set(&links, Flow::Open);
            }
            _ => panic!("{fault} is not supported on the key-value example"),
        }
    }

    /// Kills a member, deletes its data, and makes a new member a voter in its place.
    pub fn replace(&mut self, member: usize) {
        self.stop(Fault::Kill, &[member]);
        fs::remove_dir_all(self.dir(member)).expect("remove the data directory");
        let survivor = (member + 1) % MEMBERS;
        self.wait_for_response(survivor, &format!("remove {}", self.id(member)), "ok");

        self.members[member].id += MEMBERS;
        let id = self.id(member);
        self.wait_for_response(
            survivor,
            &format!("add {id} {}", self.members[member].peer_address),
            "ok",
        );
        self.spawn(member);
        self.wait_for_response(survivor, &format!("promote {id}"), "ok");
    }

    fn spawn(&mut self, member: usize) {
        let peers: Vec<String> =
            self.members.iter().map(|peer| format!("{}={}", peer.id, peer.peer_address)).collect();
        let dir = self.dir(member);
        let Member { id, client_address, listen_address, process, .. } = &mut self.members[member];

        let mut command = Command::new(&self.binary);
        command.arg(id.to_string()).arg(dir).arg(client_address.as_str()).arg(peers.join(","));
        command.arg(format!("--snapshot-entries={}", Nodes::SNAPSHOT_ENTRIES));
        command.args(self.proxy.is_some().then(|| format!("--listen={listen_address}")));
        command.args((*id > MEMBERS).then_some("--join"));
        command.envs((self.disk == NodeDisk::Lossy).then_some(("QUORATE_TEST_DISK", "lossy")));
        process.spawn(&mut command).expect("start the example");

        if let Some(proxy) = &self.proxy {
            proxy.set_pid(member, process.pid().expect("the member has started"));
        }
    }

    fn stop(&mut self, fault: Fault, members: &[usize]) {
        self.signal(members, if fault == Fault::Restart { Signal::TERM } else { Signal::KILL });
        let cuts_volumes = fault == Fault::PowerCut && self.disk == NodeDisk::Volumes;
        if cuts_volumes {
            members.iter().for_each(|&member| self.volumes[member].cut_power());
        }
        wait("the members to exit", || {
            members.iter().all(|&member| self.members[member].process.has_exited())
        });

        if cuts_volumes {
            members.iter().for_each(|&member| self.volumes[member].reboot());
        } else if fault == Fault::PowerCut {
            let is_lossy = members.iter().all(|&member| self.dir(member).join(".lossy").is_dir());
            assert!(
                is_lossy,
                "the power cut lost nothing: {} did not use the lossy disk",
                self.binary.display()
            );
        }
    }

    fn signal(&mut self, members: &[usize], signal: Signal) {
        for &member in members {
            let Member { id, process, .. } = &mut self.members[member];
            assert!(!process.has_exited(), "member {id} exited by itself");
            process.signal(signal);
        }
    }

    fn mount_point(&self, member: usize) -> PathBuf {
        self.root.path().join(format!("disk{member}"))
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.members.iter_mut().for_each(|member| member.process.kill());
        if std::thread::panicking() {
            for (member, Member { id, process, .. }) in self.members.iter().enumerate() {
                let journal = crate::support::tail(&self.dir(member).join("journal"), 4_000);
                eprintln!(
                    "--- output and journal tail of member {id}\n{}{journal}",
                    process.log_text()
                );
            }
        }
    }
}

/// `QUORATE_NODE_BINARY` selects another build, except for the lossy disk, which only the test
/// build has.
fn example_binary(disk: NodeDisk) -> Option<PathBuf> {
    if let Some(binary) =
        std::env::var_os("QUORATE_NODE_BINARY").filter(|_| disk != NodeDisk::Lossy)
    {
        return Some(binary.into());
    }

    let binary =
        Path::new(env!("CARGO_BIN_EXE_quorate")).with_file_name("examples").join("key_value");
    if !binary.is_file() {
        skip("the key-value example is not built; use `cargo xtask test`");
        return None;
    }
    Some(binary)
}
