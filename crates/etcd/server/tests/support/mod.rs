//! In-process test clusters that use free ports and temporary directories.

#[path = "../../../../../tests/support/ports.rs"]
#[allow(unreachable_pub, reason = "shared with other test crates")]
mod ports;
pub(crate) mod stalled_disk;
pub(crate) mod transports;

use etcd_server::{Config, Server};
use etcd_wire::bootstrap::MemberSpec;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, StatusRequest, StatusResponse,
};
use etcd_wire::url::Url;
use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// A temporary directory, removed on drop.
#[derive(Debug)]
pub(crate) struct TestDir(PathBuf);

impl TestDir {
    pub(crate) fn new() -> TestDir {
        let unique = format!("quorate-server-{}-{}", std::process::id(), free_port());
        let path = std::env::temp_dir().join(unique);
        std::fs::create_dir_all(&path).expect("create temp dir");
        TestDir(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

pub(crate) fn free_port() -> u16 {
    ports::free_ports(1)[0]
}

/// Returns the loopback URL for `port`.
pub(crate) fn local(port: u16) -> Url {
    Url::parse(&format!("http://127.0.0.1:{port}")).expect("valid URL")
}

/// A test cluster whose members can be started and stopped individually.
pub(crate) struct Cluster {
    _dir: TestDir,
    pub(crate) configs: Vec<Config>,
    pub(crate) members: Vec<Option<Server>>,
}

impl Cluster {
    /// Starts `count` members, applying `adjust` to each configuration, and waits until they are
    /// ready.
    pub(crate) async fn start(count: usize, adjust: impl Fn(&mut Config)) -> Cluster {
        let mut cluster = Cluster::unstarted(count, adjust);
        // Start concurrently, because bootstrap needs a quorum.
        let starting: Vec<_> = cluster
            .configs
            .iter()
            .map(|config| tokio::spawn(Server::start(config.clone())))
            .collect();
        for (index, member) in starting.into_iter().enumerate() {
            cluster.members[index] =
                Some(member.await.expect("join start task").expect("start member"));
        }
        for member in cluster.members.iter_mut().flatten() {
            assert!(member.ready().await, "member exited before it was ready");
        }
        cluster
    }

    /// Configures a cluster without starting any member.
    pub(crate) fn unstarted(count: usize, adjust: impl Fn(&mut Config)) -> Cluster {
        let dir = TestDir::new();
        let peers: Vec<u16> = (0..count).map(|_| free_port()).collect();
        let specs: Vec<MemberSpec> = (1..)
            .zip(&peers)
            .map(|(number, &port)| MemberSpec {
                name: format!("m{number}"),
                peer_urls: vec![local(port)],
            })
            .collect();
        let configs = specs.iter().zip(peers).map(|(spec, peer)| {
            let mut config = Config::new(&spec.name, dir.path().join(&spec.name));
            config.listen_peer_urls = vec![local(peer)];
            config.initial_advertise_peer_urls = vec![local(peer)];
            config.listen_client_urls = vec![local(free_port())];
            config.advertise_client_urls = config.listen_client_urls.clone();
            config.initial_cluster = specs.clone();
            // A fixed count keeps clients off the replica's thread, regardless of the number of
            // CPUs.
            config.threads = 4.try_into().expect("nonzero");
            adjust(&mut config);
            config
        });
        Cluster {
            configs: configs.collect(),
            members: (0..count).map(|_| None).collect(),
            _dir: dir,
        }
    }

    /// Starts a member.
    pub(crate) async fn run(&mut self, index: usize) {
        let member = Server::start(self.configs[index].clone()).await.expect("start member");
        self.members[index] = Some(member);
    }

    /// Stops a member abruptly, like `kill -9`.
    pub(crate) async fn kill(&mut self, index: usize) {
        self.members[index].take().expect("member is running").kill().await;
    }

    /// Stops a member gracefully, like SIGTERM.
    pub(crate) async fn stop(&mut self, index: usize) {
        self.members[index]
            .take()
            .expect("member is running")
            .stop()
            .await
            .expect("clean shutdown");
    }

    /// Returns a member's client address as `host:port`.
    pub(crate) fn address(&self, index: usize) -> &str {
        self.configs[index].listen_client_urls[0].as_str().trim_start_matches("http://")
    }

    pub(crate) fn client(&self, index: usize) -> Client {
        let channel = Endpoint::from_shared(format!("http://{}", self.address(index)))
            .expect("valid endpoint")
            .connect_lazy();
        Client { channel }
    }

    /// Sends an HTTP GET to a member's client port and returns the status code and body.
    pub(crate) async fn http(&self, index: usize, path: &str) -> (u16, String) {
        let client: HttpClient<_, Empty<Bytes>> =
            HttpClient::builder(TokioExecutor::new()).build_http();
        let url = format!("http://{}{path}", self.address(index)).parse().expect("valid URL");
        let response = client.get(url).await.expect("HTTP request");
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.expect("read body").to_bytes();
        (status, String::from_utf8(body.to_vec()).expect("valid UTF-8"))
    }

    /// Calls the first member's JSON gateway at a path below `/v3/`, and returns the status code
    /// and the first response.
    pub(crate) async fn gateway(
        &self,
        path: &str,
        json: &str,
        headers: &[(&str, &str)],
    ) -> (u16, serde_json::Value) {
        let transport = transports::Transport::JsonHttp1;
        let mut request = transport.request(("", ""), json, headers);
        *request.uri_mut() = format!("/v3/{path}").parse().expect("valid path");
        let mut response = transport.send(self.address(0), request).await.expect("HTTP request");
        let mut body = Vec::new();
        while !body.contains(&b'\n')
            && let Some(frame) = response.frame().await
        {
            body.extend(frame.expect("read body").into_data().unwrap_or_default());
        }
        let first = body.split(|&byte| byte == b'\n').next().unwrap_or_default();
        (response.status().as_u16(), serde_json::from_slice(first).expect("valid JSON"))
    }

    /// Waits until all running members agree on a leader, and returns its index.
    pub(crate) async fn leader(&self) -> usize {
        loop {
            let mut leaders = Vec::new();
            for (index, _) in self.members.iter().enumerate().filter(|(_, member)| member.is_some())
            {
                leaders.push(
                    self.client(index).status().await.map(|status| status.leader).unwrap_or(0),
                );
            }
            leaders.dedup();
            let index = self
                .members
                .iter()
                .position(|member| member.as_ref().is_some_and(|member| leaders == [member.id()]));
            if let Some(index) = index {
                return index;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// A gRPC client connected to a single member.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) channel: Channel,
}

impl Client {
    pub(crate) async fn put(&self, key: &str, value: &str) -> Result<PutResponse, Status> {
        let request = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        Ok(KvClient::new(self.channel.clone()).put(request).await?.into_inner())
    }

    pub(crate) async fn get(&self, key: &str) -> Result<RangeResponse, Status> {
        let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        Ok(KvClient::new(self.channel.clone()).range(request).await?.into_inner())
    }

    /// Returns the value of `key`. Panics if the key does not exist.
    pub(crate) async fn value(&self, key: &str) -> String {
        let response = self.get(key).await.expect("range request");
        let value =
            response.kvs.first().unwrap_or_else(|| panic!("key {key} not found")).value.clone();
        String::from_utf8(value.to_vec()).expect("valid UTF-8")
    }

    pub(crate) async fn status(&self) -> Result<StatusResponse, Status> {
        Ok(MaintenanceClient::new(self.channel.clone())
            .status(StatusRequest::default())
            .await?
            .into_inner())
    }
}
