//! The client's requests in etcd's protocol.

use super::{Ack, Connection, Contents, Failure, ROOT_PASSWORD};
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{
    AuthenticateRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Extensions, Request, Response, Status};

pub struct Etcd {
    timeout: Duration,
    authenticates: bool,
    link: Option<Link>,
}

/// The runtime owns the socket, so dropping a link closes it at once.
struct Link {
    kv: KvClient<Channel>,
    metadata: MetadataMap,
    runtime: Runtime,
}

impl Etcd {
    pub fn new(timeout: Duration, authenticates: bool) -> Etcd {
        Etcd { timeout, authenticates, link: None }
    }

    fn call<M, T>(
        &mut self,
        address: &str,
        message: M,
        method: impl AsyncFnOnce(&mut KvClient<Channel>, Request<M>) -> Result<Response<T>, Status>,
    ) -> Option<T> {
        self.link = self.link.take().or_else(|| self.connect(address));
        let Link { kv, metadata, runtime } = self.link.as_mut()?;
        let request = Request::from_parts(metadata.clone(), Extensions::new(), message);
        let response = runtime
            .block_on(async { tokio::time::timeout(self.timeout, method(kv, request)).await });
        Some(response.ok()?.ok()?.into_inner())
    }

    fn connect(&self, address: &str) -> Option<Link> {
        let mut metadata = MetadataMap::new();
        let connect = async {
            let channel = Channel::from_shared(format!("http://{address}"))
                .expect("valid URL")
                .connect()
                .await
                .ok()?;
            if self.authenticates {
                let login =
                    AuthenticateRequest { name: "root".into(), password: ROOT_PASSWORD.into() };
                let response = AuthClient::new(channel.clone()).authenticate(login).await.ok()?;
                metadata.insert("token", response.into_inner().token.parse().expect("ASCII token"));
            }
            Some(KvClient::new(channel).max_decoding_message_size(usize::MAX))
        };

        let runtime = Builder::new_current_thread().enable_all().build().expect("build runtime");
        let kv = runtime
            .block_on(async { tokio::time::timeout(self.timeout, connect).await })
            .ok()??;
        Some(Link { kv, metadata, runtime })
    }
}

impl Connection for Etcd {
    fn write(&mut self, address: &str, key: &str, value: Option<Vec<u8>>) -> Result<Ack, Failure> {
        self.link =
            Some(self.link.take().or_else(|| self.connect(address)).ok_or(Failure::NoEffect)?);
        let key = key.to_owned().into();
        let header = if let Some(value) = value {
            let put = PutRequest { key, value: value.into(), ..Default::default() };
            self.call(address, put, async |kv, put| kv.put(put).await)
                .ok_or(Failure::Unknown)?
                .header
        } else {
            let delete = DeleteRangeRequest { key, ..Default::default() };
            let response = self
                .call(address, delete, async |kv, delete| kv.delete_range(delete).await)
                .ok_or(Failure::Unknown)?;
            response.header.filter(|_| response.deleted == 1)
        };
        header
            .ok_or(Failure::NoEffect)
            .map(|header| Ack { version: header.revision.cast_unsigned(), term: header.raft_term })
    }

    fn contents(&mut self, address: &str) -> Option<Contents> {
        let range = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let kvs = self.call(address, range, async |kv, range| kv.range(range).await)?.kvs;
        let entries = kvs.iter().map(|kv| {
            (String::from_utf8_lossy(&kv.key).into(), (kv.value.to_vec(), kv.version as usize))
        });
        Some(entries.collect())
    }

    fn disconnect(&mut self) {
        self.link = None;
    }
}
