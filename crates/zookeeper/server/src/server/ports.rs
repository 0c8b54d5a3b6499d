//! Binds a server's ports before it loads its data, and opens them afterwards.

use crate::admin::{self, HttpServiceKind};
use crate::clients::{self, Clients};
use crate::config::Config;
use crate::error::StartError;
use crate::net::address::{ReservedPort, bind_with_retry, listen};
use runtime::task::spawn_local;
use std::net::SocketAddr;
use std::rc::Rc;
use tokio::net::TcpListener;
use tracing::warn;
use zookeeper_wire::config::QuorumAndElectionAddress;

/// Listen backlog of the admin and metrics ports.
const HTTP_BACKLOG: u32 = 64;

pub(super) struct Ports {
    /// Not listening until this server can vote: peers wait for a connected server that does not
    /// vote, but not for one that refuses connections.
    pub(super) election: Vec<ReservedPort>,
    /// Empty after a reconfig: the protocol loop then binds the port, and the server follows and
    /// votes even if that fails.
    pub(super) quorum: Vec<TcpListener>,
    pub(super) clients: ReservedClientHttpPorts,
}

impl Ports {
    pub(super) async fn bind(config: &Config) -> Result<Ports, StartError> {
        let clients = ReservedClientHttpPorts::bind(config)?;
        if config.is_standalone() {
            return Ok(Ports { election: Vec::new(), quorum: Vec::new(), clients });
        }

        let me = config.own_server().ok_or(StartError::NotAMember { id: config.id })?;
        let endpoints = |port: fn(&QuorumAndElectionAddress) -> _| {
            me.addresses.iter().map(port).collect::<Vec<_>>()
        };
        let bind = async |endpoints: Vec<_>| {
            bind_with_retry(&endpoints, config.quorum_listen_on_all_ips, config.bind_attempts).await
        };
        // Java takes no lock on the data directory. A conflict on this port is the only sign that
        // it still runs there.
        let election = bind(endpoints(QuorumAndElectionAddress::election)).await?;
        let quorum = if config.is_reconfigured() {
            Vec::new()
        } else {
            listen(bind(endpoints(QuorumAndElectionAddress::quorum)).await?)?
        };
        Ok(Ports { election, quorum, clients })
    }
}

/// The client, admin and metrics ports. They are bound first to detect conflicts early.
/// Clients that connect during loading wait, as with Java, so TCP probes pass.
pub(super) struct ReservedClientHttpPorts {
    clients: Vec<ReservedPort>,
    secure_clients: Vec<ReservedPort>,
    admin: Vec<ReservedPort>,
    metrics: Vec<ReservedPort>,
}

impl ReservedClientHttpPorts {
    /// Binds the configured ports.
    fn bind(config: &Config) -> Result<ReservedClientHttpPorts, StartError> {
        let bind = |first| {
            config
                .listen_addresses(first)
                .into_iter()
                .map(ReservedPort::new)
                .collect::<Result<Vec<_>, _>>()
        };
        let admin = match bind(config.admin_address) {
            // Java ensemble members also continue without the admin server.
            Err(error) if !config.is_standalone() => {
                warn!(%error, "admin server disabled: failed to bind its port");
                Vec::new()
            }
            result => result?,
        };

        let bind_client_port = |address| match bind(address) {
            // The running server retries, and logs the error.
            Err(_) if config.is_reconfigured() => Ok(Vec::new()),
            result => result,
        };
        let clients = bind_client_port(config.client_address)?;
        let secure_clients = bind_client_port(config.secure_client_address)?;

        // New servers query each other's client ports before they serve, and a pod opens its ports
        // only after a comparison.
        let has_data = std::fs::read_dir(config.data_dir.join("version-2"))
            .is_ok_and(|mut files| files.next().is_some());
        if has_data && config.management.is_none() {
            clients
                .iter()
                .chain(&secure_clients)
                .for_each(|port| port.queue_connections(config.client_backlog));
        }
        Ok(ReservedClientHttpPorts {
            clients,
            secure_clients,
            admin,
            metrics: bind(config.metrics_address)?,
        })
    }

    /// Starts serving on the ports, and returns the bound client addresses. Must run on a
    /// [`tokio::task::LocalSet`].
    pub(super) fn open(self, clients: &Rc<Clients>) -> Result<Vec<SocketAddr>, StartError> {
        let addresses =
            self.clients.iter().chain(&self.secure_clients).map(ReservedPort::address).collect();
        for (ports, service) in
            [(self.admin, HttpServiceKind::Commands), (self.metrics, HttpServiceKind::Metrics)]
        {
            if !ports.is_empty() {
                let listeners = ports
                    .into_iter()
                    .map(|port| port.listen(HTTP_BACKLOG))
                    .collect::<Result<_, _>>()?;
                spawn_local(clients.core().panic_watch.task(admin::serve(
                    clients.clone(),
                    listeners,
                    service,
                )));
            }
        }
        // Last, because a reconfig may have given the client port the address of another port.
        clients::serve(clients, self.clients, self.secure_clients)?;
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener as Listener};
    use zookeeper_wire::config::Server;

    #[test]
    fn client_port_accepts_connections_while_there_is_data_to_load() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::new(dir.path());
        config.client_address = Some((Ipv4Addr::LOCALHOST, 0).into());
        config.admin_address = None;
        let accepts = || {
            let port = ReservedClientHttpPorts::bind(&config).unwrap().clients.remove(0);
            std::net::TcpStream::connect(port.address()).is_ok()
        };
        assert!(!accepts());

        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        std::fs::write(dir.path().join("version-2/snapshot.0"), "").unwrap();
        assert!(accepts());
    }

    #[test]
    fn admin_port_conflict_is_fatal_only_in_standalone_mode() {
        let other = Listener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let mut config = Config::new("unused");
        config.admin_address = Some(other.local_addr().unwrap());
        assert!(ReservedClientHttpPorts::bind(&config).is_err());
        config.ensemble.servers.insert(
            config.me(),
            Server { addresses: Vec::new(), observer: false, client: None, secure_client: None },
        );
        assert!(ReservedClientHttpPorts::bind(&config).is_ok_and(|ports| ports.admin.is_empty()));
    }
}
