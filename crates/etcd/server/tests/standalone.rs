//! Members that listen on port 0.

use etcd_server::{Config, Server};
use etcd_wire::pb::etcdserverpb::MemberListRequest;
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use tonic::transport::Endpoint;

#[tokio::test]
async fn standalone_members_run_in_parallel_and_advertise_their_bound_ports() {
    let root = tempfile::tempdir().unwrap();
    let start =
        async |name| Server::start(Config::standalone(root.path().join(name))).await.unwrap();
    for server in &[start("a").await, start("b").await] {
        assert!(server.ready().await);
        let url = format!("http://{}", server.client_addresses()[0]);
        let mut client =
            ClusterClient::new(Endpoint::from_shared(url.clone()).unwrap().connect_lazy());
        let members =
            client.member_list(MemberListRequest::default()).await.unwrap().into_inner().members;
        assert_eq!(members.len(), 1);
        assert_eq!(members[0].client_ur_ls, [url]);
    }
}
