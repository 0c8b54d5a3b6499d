//! The configuration files and the health check of a local ZooKeeper ensemble.

use super::{Endpoints, Member};
use crate::layout::{ClusterLayout, MemberLayout};
use anyhow::{Context, Result, bail};
use dev::certificates::CertificateDir;
use launcher::zookeeper::{base_config, write_files};
use std::path::Path;
use std::time::{Duration, Instant};
use zookeeper_client::{ZkTlsArgs, srvr};

/// Timeout for the ensemble to start serving. A JVM starts slowly on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
/// Timeout for a `srvr` request.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn configure(
    layout: &ClusterLayout,
    extra_lines: &[String],
) -> Result<(Vec<Member>, Endpoints)> {
    let &ClusterLayout { ref dir, client_tls, peer_tls, .. } = layout;
    let certificates = CertificateDir::of(dir);
    let tls_config = if client_tls || peer_tls {
        certificates.zoo_cfg().with_context(|| format!("cannot write to {}", dir.display()))?
    } else {
        String::new()
    };
    let is_for_peers =
        |line: &str| line.starts_with("ssl.quorum.") || line.starts_with("sslQuorum");
    let tls_lines =
        tls_config.lines().filter(|line| if is_for_peers(line) { peer_tls } else { client_tls });
    let shared: String = [
        "initLimit=10",
        "maxClientCnxns=0",
        "admin.enableServer=false",
        "4lw.commands.whitelist=*",
    ]
    .into_iter()
    .chain(tls_lines)
    .chain(extra_lines.iter().map(String::as_str))
    .flat_map(|line| [line, "\n"])
    .collect();

    let mut members = Vec::new();
    let mut addresses = Vec::new();
    for (member, own_id) in layout.members.iter().zip(1..) {
        let name = format!("z{own_id}");
        let data_dir = dir.join(&name);
        let &MemberLayout { client_ip: ip, client_port, secure_client_port, .. } = member;
        let mut text = base_config(&data_dir, Some(ip), client_port) + &shared;
        for (server, id) in layout.members.iter().zip(1..) {
            // A server listens on the port in its own line.
            let peer_port = if id == own_id { server.peer_listen_port } else { server.peer_port };
            text +=
                &format!("server.{id}={}:{peer_port}:{}\n", server.peer_host, server.election_port);
        }
        if client_tls {
            text +=
                &format!("secureClientPort={secure_client_port}\nsecureClientPortAddress={ip}\n");
        }
        if member.namespace.is_some() {
            text += "quorumListenOnAllIPs=true\n";
        }

        let config = write_files(&data_dir, own_id, &text)?.display().to_string();
        members.push(Member::new(dir, &name, format!("{ip}:{client_port}"), vec![config]));
        addresses
            .push(format!("{ip}:{}", if client_tls { secure_client_port } else { client_port }));
    }

    let tls_args = if client_tls {
        ZkTlsArgs::from_dev_files(certificates.files())
    } else {
        ZkTlsArgs::default()
    };
    Ok((members, Endpoints::ZooKeeper(addresses, tls_args)))
}

/// Waits until all servers are serving and returns the leader's index.
pub(super) async fn wait_healthy(members: &[Member], dir: &Path) -> Result<usize> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let mut modes = Vec::new();
        for member in members {
            modes.push(srvr(&member.client, STATUS_TIMEOUT).await.ok().map(|srvr| srvr.mode));
        }
        if modes.iter().all(Option::is_some)
            && let Some(leader) = modes
                .iter()
                .position(|mode| matches!(mode.as_deref(), Some("leader" | "standalone")))
        {
            return Ok(leader);
        }
        if Instant::now() > deadline {
            bail!(
                "timed out after {} s waiting for all servers to become ready; see the logs in \
                 {}",
                READY_TIMEOUT.as_secs(),
                dir.display()
            );
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
