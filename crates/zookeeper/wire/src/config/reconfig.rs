//! Computes the membership that results from a reconfig (Java: `PrepRequestProcessor.pRequest2Txn`,
//! case reconfig).
//!
//! Errors match Java's. Java does not catch an invalid number or a membership without a possible
//! leader while parsing the request, so these surface as MARSHALLINGERROR.

use super::{Ensemble, HostPort, Server};
use consensus::{NodeId, Position};
use std::collections::BTreeSet;
use znodes::{EnsembleState, ErrorCode, Reconfig};

/// Maximum size of a request's lists of servers. It is parsed before the permission check, and
/// several of its checks compare all pairs of servers.
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// Returns the requested membership as the new data of `/zookeeper/config`. Implements
/// [`EnsembleState::change`].
pub fn reconfigure(
    servers: &EnsembleState,
    request: &Reconfig,
    version: Position,
) -> Result<String, ErrorCode> {
    let lists = [&request.joining, &request.leaving, &request.members];
    if lists.into_iter().flatten().map(String::len).sum::<usize>() > REQUEST_BYTES_MAX {
        return Err(ErrorCode::BadArguments);
    }

    let current =
        std::str::from_utf8(&servers.config).ok().and_then(|list| list.parse::<Ensemble>().ok());
    let current = current.ok_or(ErrorCode::SystemError)?;
    // All servers would ignore the new membership.
    if version <= servers.version {
        return Err(ErrorCode::BadVersion);
    }
    let mut new = match &request.members {
        Some(members) => {
            members.replace(',', "\n").parse::<Ensemble>().map_err(|_| ErrorCode::BadArguments)?
        }
        None => apply_incremental(current.clone(), request)?,
    };
    new.resolve_wildcards([&current]);
    new.version = version.zxid();
    let configuration = new.configuration();
    if configuration.voters.len() < servers.voters_min
        || !new.servers.values().all(has_storable_hosts)
    {
        return Err(ErrorCode::BadArguments);
    }
    // Without a synced quorum, neither this change nor any later transaction could commit
    // (`Leader.isQuorumSynced`).
    if !configuration.is_quorum(|id| servers.synced.contains(&id)) {
        return Err(ErrorCode::NewConfigNoQuorum);
    }
    Ok(new.to_string())
}

/// Like [`reconfigure`], without `multiAddress.enabled`. A Java server could not parse a line with
/// several addresses.
pub fn reconfigure_single_address(
    servers: &EnsembleState,
    request: &Reconfig,
    version: Position,
) -> Result<String, ErrorCode> {
    let lines = request.members.as_ref().or(request.joining.as_ref());
    if lines.is_some_and(|lines| lines.contains('|')) {
        return Err(ErrorCode::BadArguments);
    }
    reconfigure(servers, request, version)
}

/// Whether the servers can read the hosts back from the transaction and from the dynamic
/// configuration file. Otherwise they could neither apply the membership nor restart with it.
fn has_storable_hosts(server: &Server) -> bool {
    let hosts = server
        .addresses
        .iter()
        .map(|address| &address.host)
        .chain(server.client_addresses().map(|client| &client.host));
    !hosts
        .flat_map(|host| host.chars())
        .any(|char| char.is_whitespace() || char.is_control() || matches!(char, '[' | ']' | '\\'))
}

/// Removes the leaving servers, then adds or updates the joining ones.
fn apply_incremental(mut ensemble: Ensemble, request: &Reconfig) -> Result<Ensemble, ErrorCode> {
    if ensemble.is_hierarchical() {
        return Err(ErrorCode::BadArguments);
    }
    // Java always requires one, so that before 3.10 it cannot add a server that has only
    // `secureClientPort`.
    let requires_client_address =
        ensemble.servers.values().all(|server| server.client_addresses().next().is_some());

    for leaving in split_commas(&request.leaving) {
        let id = leaving.parse().map_err(|_| ErrorCode::MarshallingError)?;
        ensemble.servers.remove(&NodeId(id));
    }

    let mut taken: BTreeSet<(HostPort, NodeId)> = ensemble
        .servers
        .iter()
        .flat_map(|(&id, server)| exclusive_addresses(server).map(move |address| (address, id)))
        .collect();
    for joining in split_commas(&request.joining) {
        let (name, line) = joining
            .split_once('=')
            .filter(|(_, line)| !line.contains('='))
            .ok_or(ErrorCode::BadArguments)?;
        let id = name
            .trim()
            .rsplit('.')
            .next()
            .unwrap_or_default()
            .parse()
            .map_err(|_| ErrorCode::MarshallingError)?;
        let server = Server::parse(line.trim()).map_err(|_| ErrorCode::BadArguments)?;
        for address in ensemble.servers.get(&NodeId(id)).into_iter().flat_map(exclusive_addresses) {
            taken.remove(&(address, NodeId(id)));
        }
        let is_taken = |address: &HostPort| {
            taken
                .range((address.clone(), NodeId(0))..)
                .next()
                .is_some_and(|(next, _)| next == address)
        };
        let lacks_client_address =
            requires_client_address && server.client_addresses().next().is_none();
        if lacks_client_address || exclusive_addresses(&server).any(|address| is_taken(&address)) {
            return Err(ErrorCode::BadArguments);
        }
        taken.extend(exclusive_addresses(&server).map(|address| (address, NodeId(id))));
        ensemble.servers.insert(NodeId(id), server);
    }
    Ok(ensemble)
}

/// Splits a comma-separated list (Java: `StringUtils.split`).
fn split_commas(list: &Option<String>) -> impl Iterator<Item = &str> {
    list.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

/// The addresses that no other server may have (Java: `QuorumServer.checkAddressDuplicate`).
fn exclusive_addresses(server: &Server) -> impl Iterator<Item = HostPort> {
    let peers = server.addresses.iter().flat_map(|address| [address.quorum(), address.election()]);
    peers.chain(server.client_addresses().cloned()).filter(|address| !address.is_machine_local())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "server.1=h:1:2:participant;h:3\nserver.2=h:4:5:participant;h:6\n\
         server.3=h:7:8:participant;h:9\nversion=100000000";

    type ChangeFn = fn(&EnsembleState, &Reconfig, Position) -> Result<String, ErrorCode>;

    fn run_reconfig(joining: &str, leaving: &str, members: &str) -> Result<String, ErrorCode> {
        run_with(reconfigure, joining, leaving, members)
    }

    fn run_with(
        change: ChangeFn,
        joining: &str,
        leaving: &str,
        members: &str,
    ) -> Result<String, ErrorCode> {
        run_on(CONFIG, change, joining, leaving, members)
    }

    fn run_on(
        config: &'static str,
        change: ChangeFn,
        joining: &str,
        leaving: &str,
        members: &str,
    ) -> Result<String, ErrorCode> {
        let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        let request = Reconfig {
            joining: text(joining),
            leaving: text(leaving),
            members: text(members),
            from_version: -1,
        };
        let servers = EnsembleState {
            config: config.into(),
            version: Position::new(1, 0),
            is_changing: false,
            synced: [1, 2, 3, 4].map(NodeId).into(),
            voters_min: 2,
            change,
        };
        change(&servers, &request, Position::new(1, 9))
    }

    #[test]
    fn reconfig_adds_updates_and_removes_servers() {
        let list =
            run_reconfig("server.4=h:10:11;h:12, server.1=h:1:2:observer;h:3", "3", "").unwrap();
        let expected = "server.1=h:1:2:observer;h:3\nserver.2=h:4:5:participant;h:6\n\
             server.4=h:10:11:participant;h:12\nversion=100000009";
        assert_eq!(list, expected);
        let replaced = run_reconfig("", "", "server.1=h:1:2;3,server.2=h:4:5;6").unwrap();
        assert_eq!(
            replaced,
            "server.1=h:1:2:participant;0.0.0.0:3\nserver.2=h:4:5:participant;0.0.0.0:6\n\
             version=100000009"
        );
    }

    #[test]
    fn server_can_be_added_without_a_plaintext_address() {
        let secure = run_reconfig("server.4=h:10:11;;h:12", "", "").unwrap();
        assert!(secure.contains("server.4=h:10:11:participant;;h:12\n"), "{secure}");
        assert_eq!(
            run_reconfig("server.4=h:10:11;;h:3", "", ""),
            Err(ErrorCode::BadArguments),
            "server 1 has that address"
        );

        let bare =
            run_on("server.1=h:1:2\nserver.2=h:4:5", reconfigure, "server.4=h:10:11", "", "")
                .unwrap();
        assert!(bare.contains("server.4=h:10:11:participant\n"), "{bare}");
    }

    #[test]
    fn wildcard_and_loopback_addresses_do_not_conflict() {
        for client in
            ["2181", "0.0.0.0:2181", "[::]:2181", "127.0.0.1:2181", "[::1]:2181", "localhost:2181"]
        {
            assert!(
                run_reconfig(&format!("server.4=a:1:2;{client},server.5=b:1:2;{client}"), "", "")
                    .is_ok(),
                "{client}"
            );
        }
    }

    #[test]
    fn wildcard_does_not_replace_known_host() {
        assert_eq!(
            run_reconfig("server.1=0.0.0.0:1:2;h:3", "", ""),
            run_reconfig("server.1=h:1:2;h:3", "", "")
        );
        assert_eq!(
            run_reconfig("", "", "server.1=[::]:1:2,server.2=h:4:5"),
            run_reconfig("", "", "server.1=h:1:2,server.2=h:4:5")
        );
    }

    #[test]
    fn host_that_cannot_be_read_back_is_rejected() {
        for host in ["a\nb", "[[a]", "a\\u", "a\rb", "[ ]"] {
            for line in [
                format!("server.4={host}:10:11;12"),
                format!("server.4=h:10:11;{host}:12"),
                format!("server.4=h:10:11;;{host}:12"),
            ] {
                assert_eq!(run_reconfig(&line, "", ""), Err(ErrorCode::BadArguments), "{line:?}");
            }
        }
    }

    #[test]
    fn several_addresses_require_the_setting() {
        let line = "server.4=a:1:2|b:1:2;3";
        assert!(run_reconfig(line, "", "").is_ok());
        assert_eq!(
            run_with(reconfigure_single_address, line, "", ""),
            Err(ErrorCode::BadArguments)
        );
        assert!(run_with(reconfigure_single_address, "server.4=a:1:2;3", "", "").is_ok());
    }

    #[test]
    fn error_codes_match_java() {
        for (joining, leaving, members, error) in [
            ("server.4=h:10:11", "", "", ErrorCode::BadArguments),
            ("server.4=h:10:11;h:3", "", "", ErrorCode::BadArguments),
            ("4", "", "", ErrorCode::BadArguments),
            ("", "one", "", ErrorCode::MarshallingError),
            ("", "2,3", "", ErrorCode::BadArguments),
            ("server.5=h:10:11;12,server.6=h:13:14;15", "1,2", "", ErrorCode::NewConfigNoQuorum),
            ("", "", "server.1=h", ErrorCode::BadArguments),
            ("", "", "tickTime=1", ErrorCode::BadArguments),
        ] {
            assert_eq!(
                run_reconfig(joining, leaving, members),
                Err(error),
                "{joining} {leaving} {members}"
            );
        }
    }
}
