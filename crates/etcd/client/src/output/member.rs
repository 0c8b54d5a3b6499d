//! Member lists and membership changes.

use super::{Format, Printer, Response, json};
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use etcd_wire::pb::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListResponse, ResponseHeader,
};
use etcd_wire::url::{Address, Url};
use std::collections::BTreeSet;
use std::net::IpAddr;

impl Printer {
    pub(crate) fn members(&self, response: &MemberListResponse) -> Result {
        let members = response.members.iter();
        match self.format {
            Format::Simple | Format::Table => {
                let rows = members.map(
                    |Member { id, name, peer_ur_ls: peers, client_ur_ls: clients, is_learner }| {
                        let status =
                            if name.is_empty() { "unstarted" } else { "started" }.to_owned();
                        [
                            format!("{id:x}"),
                            status,
                            name.clone(),
                            peers.join(","),
                            clients.join(","),
                            is_learner.to_string(),
                        ]
                    },
                );
                self.rows(
                    ["ID", "status", "name", "peer addrs", "client addrs", "is learner"],
                    rows,
                )
            }
            Format::Columns => {
                let rows = members.map(
                    |Member { id, name, peer_ur_ls: peers, client_ur_ls: clients, is_learner }| {
                        let name = if name.is_empty() { "(not started)" } else { name };
                        let votes = if *is_learner { "no (learner)" } else { "yes" };
                        [
                            name.to_owned(),
                            format!("{id:x}"),
                            peers.join(" "),
                            clients.join(" "),
                            votes.to_owned(),
                        ]
                    },
                );
                self.rows(["member", "ID", "peers", "clients", "votes"], rows)
            }
            Format::Fields => self.print(self.fields(response).each(members, |fields, member| {
                fields
                    .id("ID", member.id)
                    .quoted("Name", &member.name)
                    .each(&member.peer_ur_ls, |fields, url| fields.quoted("PeerURL", url))
                    .each(&member.client_ur_ls, |fields, url| fields.quoted("ClientURL", url))
                    .plain("IsLearner", member.is_learner)
                    .line("")
            })),
            Format::Json if self.hex => self.json(json_with_hex_ids(response)),
            _ => self.encoded(response),
        }
    }

    pub(crate) fn member_changed(&self, id: u64, change: &str, response: &impl Response) -> Result {
        self.text(response, &(self.change_summary(id, change, response) + "\n"))
    }

    /// Prints how to start the new member: etcdctl's environment variables, or a `quorate etcd`
    /// command line.
    pub(crate) fn member_added(
        &self,
        name: &str,
        request: &MemberAddRequest,
        response: &MemberAddResponse,
    ) -> Result {
        let added = response
            .member
            .as_ref()
            .ok_or_else(|| Error::failed("the response does not contain the new member"))?;
        let change = if request.is_learner && self.dialect == Dialect::Etcdctl {
            "added as learner to"
        } else {
            "added to"
        };
        let summary = self.change_summary(added.id, change, response);
        let members = &response.members;
        if self.dialect == Dialect::Etcdctl {
            let name_of = |member: &Member| {
                if member.id == added.id { name } else { &member.name }.to_owned()
            };
            let cluster = initial_cluster(members.iter(), name_of);
            let urls = request.peer_ur_ls.join(",");
            let [name, cluster, urls] = [name, &cluster, &urls].map(escape_for_double_quotes);
            let text = format!(
                "{summary}\n\nETCD_NAME=\"{name}\"\nETCD_INITIAL_CLUSTER=\"{cluster}\"\n\
                 ETCD_INITIAL_ADVERTISE_PEER_URLS=\"{urls}\"\n\
                 ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
            );
            return self.text(response, &text);
        }
        let has_other_learner =
            members.iter().any(|member| member.is_learner && member.id != added.id);
        let role = match (request.is_learner, has_other_learner) {
            (true, _) => "It remains a learner until you run `quorate member promote`",
            (false, false) => "It becomes a voter once it has caught up",
            (false, true) => {
                "Because the cluster already has a learner, the new member counts toward the \
                 quorum immediately, so start it promptly"
            }
        };
        let text = format!(
            "{summary}. {role}. To start it, run on its host:\n\n{}\n",
            start_command(name, added, members)
        );
        self.text(&MemberListResponse { header: response.header, members: members.clone() }, &text)
    }

    fn change_summary(&self, id: u64, change: &str, response: &impl Response) -> String {
        let width = if self.dialect == Dialect::Etcdctl { 16 } else { 0 };
        format!("Member {id:width$x} {change} cluster {:width$x}", response.header().cluster_id)
    }
}

fn json_with_hex_ids(response: &MemberListResponse) -> String {
    let members = json::array(&response.members, |member| {
        let [peers, clients] = [&member.peer_ur_ls, &member.client_ur_ls].map(|urls| {
            if urls.is_empty() { "null".to_owned() } else { json::array(urls, json::string) }
        });
        // Scripts for etcdctl 3.5 read `clientURLS`.
        format!(
            r#"{{"ID":"{:x}","name":{},"peerURLs":{peers},"clientURLs":{clients},"clientURLS":{clients}}}"#,
            member.id,
            json::string(&member.name)
        )
    });
    let ResponseHeader { cluster_id, member_id, raft_term, .. } = response.header();
    let header = format!(
        r#"{{"cluster_id":"{cluster_id:x}","member_id":"{member_id:x}","raft_term":{raft_term}}}"#
    );
    format!(r#"{{"header":{header},"members":{members}}}"#)
}

fn initial_cluster<'a>(
    members: impl Iterator<Item = &'a Member>,
    name_of: impl Fn(&Member) -> String,
) -> String {
    let pairs = members.flat_map(|member| {
        member.peer_ur_ls.iter().map(|url| format!("{}={url}", name_of(member)))
    });
    pairs.collect::<Vec<_>>().join(",")
}

/// Builds the command for a member's first start. By convention, the client port is one below the
/// peer port.
pub(super) fn start_command(name: &str, added: &Member, members: &[Member]) -> String {
    let others = members.iter().filter(|member| member.id != added.id);
    let cluster = initial_cluster(others.chain([added]), |member| match member.name.as_str() {
        _ if member.id == added.id => name.to_owned(),
        "" => format!("{:x}", member.id),
        other => other.to_owned(),
    });
    let peers = added.peer_ur_ls.join(",");
    let uses_tls = members
        .iter()
        .flat_map(|member| &member.client_ur_ls)
        .any(|url| url.starts_with("https://"));
    let scheme = if uses_tls { "https" } else { "http" };
    let client_url = |peer_url: &String| {
        let url = Url::parse(peer_url).ok()?;
        let Address::Tcp { host, port } = url.address() else { return None };
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        Some(format!("{scheme}://{host}:{}", port.saturating_sub(1).max(1)))
    };
    let clients = added.peer_ur_ls.iter().filter_map(client_url).collect::<Vec<_>>().join(",");
    let listen_peers = listen_urls(&peers);
    let listen_clients = listen_urls(&clients);
    let listen_hint = if listen_peers == peers {
        ""
    } else {
        "\n\nTo listen on only one interface, replace 0.0.0.0 with its address."
    };
    let tls_hint = if uses_tls || peers.contains("https://") {
        "\n\nAdd the same TLS flags as on the other members: --cert-file, --key-file, \
         --peer-cert-file, …"
    } else {
        ""
    };
    let [name, cluster, peers, listen_peers, clients, listen_clients] =
        [name, &cluster, &peers, &listen_peers, &clients, &listen_clients]
            .map(cli::text::shell_word);
    format!(
        r"  quorate etcd --name {name} --data-dir {name} --initial-cluster-state existing \
    --initial-cluster {cluster} \
    --initial-advertise-peer-urls {peers} --listen-peer-urls {listen_peers} \
    --advertise-client-urls {clients} --listen-client-urls {listen_clients}{listen_hint}{tls_hint}"
    )
}

/// Scripts pass etcdctl's variables to `eval`, and systemd reads them from a file.
fn escape_for_double_quotes(text: &str) -> String {
    let escape = |character: char| {
        matches!(character, '"' | '\\' | '$' | '`').then_some('\\').into_iter().chain([character])
    };
    storage::escape_controls(text, &[]).chars().flat_map(escape).collect()
}

/// Returns the URLs to listen on. A member cannot bind a DNS name, and only its own host knows the
/// right address.
fn listen_urls(advertised: &str) -> String {
    let urls = Url::parse_list(advertised).unwrap_or_default();
    let is_name = |host: &str| host != "localhost" && host.parse::<IpAddr>().is_err();
    if !urls.iter().any(|url| matches!(url.address(), Address::Tcp { host, .. } if is_name(host))) {
        return advertised.to_owned();
    }
    let wildcard = |url: &Url| match url.address() {
        Address::Tcp { port, .. } => {
            format!("{}://0.0.0.0:{port}", if url.is_secure() { "https" } else { "http" })
        }
        _ => url.to_string(),
    };
    Vec::from_iter(urls.iter().map(wildcard).collect::<BTreeSet<_>>()).join(",")
}
