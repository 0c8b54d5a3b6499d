//! Bootstrap through a discovery service.

use crate::membership::list;
use crate::support::{Cluster, free_port, local};
use etcd_server::{Config, Discovery, DiscoveryService, Server};
use std::time::Duration;

fn use_service(service: &Cluster, config: &mut Config) {
    config.initial_cluster.clear();
    config.discovery = Some(Discovery::Service(Box::new(DiscoveryService {
        // The first endpoint is down.
        endpoints: vec![local(free_port()), service.configs[0].advertise_client_urls[0].clone()],
        token: "t".to_owned(),
        dial_timeout: Duration::from_secs(2),
        request_timeout: Duration::from_secs(5),
        keepalive_time: Duration::from_secs(2),
        keepalive_timeout: Duration::from_secs(6),
        tls: tls::Settings::default(),
        credentials: None,
    })));
}

async fn start_error(service: &Cluster) -> String {
    let cluster = Cluster::unstarted(1, |config| use_service(service, config));
    Server::start(cluster.configs[0].clone()).await.unwrap_err().to_string()
}

#[tokio::test]
async fn registered_members_form_one_cluster_and_restart_without_the_service() {
    let mut service = Cluster::start(1, |_| {}).await;
    service.client(0).put("/_etcd/registry/t/_config/size", "3").await.unwrap();
    let mut cluster = Cluster::start(3, |config| use_service(&service, config)).await;
    let members = list(&cluster.client(0)).await;
    assert_eq!(members.len(), 3);
    for member in members {
        let registered =
            service.client(0).value(&format!("/_etcd/registry/t/members/{:x}", member.id)).await;
        assert_eq!(registered, format!("{}={}", member.name, member.peer_ur_ls[0]));
    }
    assert!(start_error(&service).await.contains("cluster is full"));

    cluster.stop(2).await;
    let wiped = Config {
        data_dir: cluster.configs[2].data_dir.with_extension("new"),
        ..cluster.configs[2].clone()
    };
    assert!(
        Server::start(wiped)
            .await
            .unwrap_err()
            .to_string()
            .contains("has already been bootstrapped")
    );
    service.kill(0).await;
    cluster.run(2).await;
    assert!(cluster.members[2].as_ref().unwrap().ready().await);
}

#[tokio::test]
async fn invalid_registry_prevents_bootstrap() {
    let service = Cluster::start(1, |_| {}).await;
    let client = service.client(0);
    assert!(start_error(&service).await.contains("size key not found"));
    client.put("/_etcd/registry/t/_config/size", "0").await.unwrap();
    assert!(start_error(&service).await.contains("size key is bad"));
    client.put("/_etcd/registry/t/_config/size", "2").await.unwrap();
    client.put("/_etcd/registry/t/members/1", &format!("m1={}", local(free_port()))).await.unwrap();
    assert!(start_error(&service).await.contains("duplicate name"));
}
