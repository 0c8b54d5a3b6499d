//! Trials on Quorate's etcd members and on Go etcd.

use super::history::Contents;
use super::trial::{Client, Members, REQUEST_TIMEOUT};
use crate::support::{Cluster, Kind, wait};
use etcd_wire::pb::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, kv_client::KvClient};
use std::path::PathBuf;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;
use tonic::{Response, Status};

pub fn start(kind: Kind, seed: u64) -> Cluster {
    let mut flags = vec!["--snapshot-count=50"];
    if kind == Kind::Quorate {
        flags.extend(["--experimental-snapshot-catchup-entries=10", "--scrub-interval=1s", "--threads=1"]);
    }
    let cluster = Cluster::start_with(&[kind; 3], &flags, &[]);
    // Fill a WAL segment, so that compaction removes a file. This is too expensive for every trial.
    if seed.is_multiple_of(15) {
        let mut client = cluster.client(0);
        let filler = DeleteRangeRequest { key: vec![b'x'; 1 << 20].into(), ..Default::default() };
        for _ in 0..65 {
            wait("a large entry", || client.call(async |kv| kv.delete_range(filler.clone()).await).is_some());
        }
    }
    cluster
}

impl Members for Cluster {
    type Client = EtcdClient;

    fn is_quorate(&self) -> bool {
        self.members[0].kind == Kind::Quorate
    }

    fn client(&self, member: usize) -> EtcdClient {
        let runtime = Builder::new_current_thread().enable_all().build().expect("build runtime");
        EtcdClient { url: self.members[member].client.clone(), kv: None, revision: 0, runtime }
    }

    fn dir(&self, member: usize) -> PathBuf {
        self.members[member].data_dir()
    }

    fn log(&self, member: usize) -> String {
        self.members[member].log_text()
    }

    fn spawn(&mut self, member: usize) {
        self.members[member].spawn();
    }

    fn kill(&mut self, member: usize) {
        self.members[member].kill();
    }

    fn has_exited(&mut self, member: usize) -> bool {
        self.members[member].has_exited()
    }
}

pub struct EtcdClient {
    url: String,
    kv: Option<KvClient<Channel>>,
    /// The revision of the last put.
    revision: i64,
    runtime: Runtime,
}

impl EtcdClient {
    pub fn call<T>(&mut self, call: impl AsyncFnOnce(&mut KvClient<Channel>) -> Result<Response<T>, Status>) -> Option<T> {
        let attempt = async {
            let mut kv = match self.kv.take() {
                Some(kv) => kv,
                None => KvClient::new(Channel::from_shared(self.url.clone()).expect("valid URL").connect().await.ok()?),
            };
            let response = call(&mut kv).await.ok()?;
            self.kv = Some(kv);
            Some(response.into_inner())
        };
        self.runtime.block_on(async { tokio::time::timeout(REQUEST_TIMEOUT, attempt).await.ok()? })
    }
}

impl Client for EtcdClient {
    fn put(&mut self, key: &str, value: Vec<u8>) -> bool {
        let request = PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
        let Some(response) = self.call(async |kv| kv.put(request).await) else { return false };
        self.revision = response.header.expect("response has a header").revision;
        true
    }

    fn contents(&mut self) -> Option<Contents> {
        let request = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let kvs = self.call(async |kv| kv.range(request).await)?.kvs;
        Some(
            kvs.iter()
                .map(|kv| (String::from_utf8_lossy(&kv.key).into_owned(), (kv.value.to_vec(), kv.version as usize)))
                .collect(),
        )
    }

    fn compact(&mut self) {
        let revision = self.revision;
        self.call(async |kv| kv.compact(CompactionRequest { revision, physical: true }).await);
    }
}
