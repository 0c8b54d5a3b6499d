//! The AdminServer's commands, with ZooKeeper's names and JSON keys (Java:
//! `org.apache.zookeeper.server.admin.Commands`).

use super::body::TextWithList;
use super::json::{Fields, Json, fields, to_text};
use crate::admin_log::Actor;
use crate::clients::Clients;
use crate::four_letter_words::{
    self, NOT_SERVING, PathList, PathListCursor, VERSION, data_dirs, dir_size,
};
use crate::login::Login;
use crate::metrics::GaugeNumber;
use crate::replica_state::Mode;
use hyper::StatusCode;
use runtime::clock::wall;
use std::fs::read_dir;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;
use zookeeper_member::{ConnectionSummary, PacketSizes};
use zookeeper_wire::config::{HostPort, QuorumAndElectionAddress};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HttpMethod {
    Get,
    Post,
}

/// The arguments and the caller of a command.
pub(super) struct Call<'a> {
    pub(super) query: &'a str,
    pub(super) actor: Actor<'a>,
    pub(super) login: Login,
}

type CommandReply = Result<Fields, CommandError>;

#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("failed to list {}: {error}", .dir.display())]
    List { dir: PathBuf, error: std::io::Error },
    #[error("server is not initialized")]
    NotInitialized,
    #[error("setTraceMask requires long traceMask argument")]
    NoTraceMask,
    #[error("setTraceMask requires long traceMask argument, got {0}")]
    InvalidTraceMask(String),
}

/// Creates a list with its cursor at the start.
type ListConstructor = fn() -> PathListCursor;

struct Command {
    /// The primary name, followed by its aliases.
    names: &'static [&'static str],
    /// Whether the command requires the server to be serving clients.
    needs_server: bool,
    run: fn(&Clients, &Call<'_>) -> CommandReply,
    /// The placeholder field that `run` leaves empty, and the paged list that fills it.
    list: Option<(&'static str, ListConstructor)>,
}

/// The commands that change the server's state.
const ACTIONS: [&str; 4] =
    ["connection_stat_reset", "observer_connection_stat_reset", "set_trace_mask", "stat_reset"];

const EPHEMERALS: &str = "session_id_to_ephemeral_paths";
const WATCHERS: &str = "session_id_to_watched_paths";
const WATCHED: &str = "path_to_session_ids";

/// Sorted by name.
const COMMANDS: [Command; 26] = [
    command(&["configuration", "conf", "config"], true, configuration),
    command(&["connection_stat_reset", "crst"], true, |clients, _| {
        clients.reset_connections();
        Ok(Vec::new())
    }),
    command(&["connections", "cons"], true, |clients, _| Ok(connections(clients, false))),
    command(&["dirs"], true, dirs),
    command(&["dump"], true, dump).with_list(EPHEMERALS, || PathListCursor::Ephemerals(None)),
    command(&["environment", "env", "envi"], false, |_, _| {
        Ok(four_letter_words::environment()
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value.into()))
            .collect())
    }),
    command(&["get_trace_mask", "gtmk"], false, |clients, _| {
        Ok(fields([("tracemask", clients.trace_mask().into())]))
    }),
    command(&["hash"], true, hash),
    command(&["initial_configuration", "icfg"], true, initial_configuration),
    command(&["is_read_only", "isro"], true, |clients, _| {
        Ok(fields([("read_only", clients.is_read_only().into())]))
    }),
    command(&["last_snapshot", "lsnp"], true, last_snapshot),
    command(&["leader", "lead"], true, leader),
    command(&["monitor", "mntr"], false, monitor),
    // Only observer masters have these statistics.
    command(&["observer_connection_stat_reset", "orst"], true, |_, _| Ok(Vec::new())),
    command(&["observers", "obsr"], true, observers),
    command(&["ruok"], true, |_, _| Ok(Vec::new())),
    command(&["server_stats", "srvr"], true, |clients, _| Ok(server_stats(clients))),
    command(&["set_trace_mask", "stmk"], false, set_trace_mask),
    command(&["stat_reset", "srst"], true, |clients, _| {
        clients.reset();
        Ok(Vec::new())
    }),
    command(&["stats", "stat"], true, |clients, _| {
        let mut reply = server_stats(clients);
        reply.extend(connections(clients, true));
        Ok(reply)
    }),
    command(&["system_properties", "sysp"], false, |_, _| Ok(Vec::new())),
    command(&["voting_view"], true, |clients, _| Ok(voting_view(clients))),
    command(&["watch_summary", "wchs"], true, watch_summary),
    command(&["watches", "wchc"], true, |_, _| Ok(fields([(WATCHERS, empty_object())])))
        .with_list(WATCHERS, || PathListCursor::Watchers(None)),
    command(&["watches_by_path", "wchp"], true, |_, _| Ok(fields([(WATCHED, empty_object())])))
        .with_list(WATCHED, || PathListCursor::Watched(None)),
    command(&["zabstate"], false, |clients, _| Ok(zab_state(clients))),
];

const fn command(
    names: &'static [&'static str],
    needs_server: bool,
    run: fn(&Clients, &Call<'_>) -> CommandReply,
) -> Command {
    Command { names, needs_server, run, list: None }
}

impl Command {
    const fn with_list(self, field: &'static str, list: ListConstructor) -> Command {
        Command { list: Some((field, list)), ..self }
    }
}

fn empty_object() -> Json {
    Json::Fields(Vec::new())
}

/// A page of links to all commands.
pub(super) fn links(base_path: &str, other_names: impl Iterator<Item = &'static str>) -> String {
    let mut names: Vec<&str> =
        COMMANDS.iter().map(|command| command.names[0]).chain(other_names).collect();
    names.sort_unstable();
    names
        .into_iter()
        .map(|name| format!("<a href=\"{base_path}/{name}\">{name}</a>\n<br/>\n"))
        .collect()
}

pub(super) fn run(
    clients: &Clients,
    method: HttpMethod,
    name: &str,
    call: &Call<'_>,
) -> (StatusCode, TextWithList) {
    // The status is 200 even if the command fails, because existing scripts expect that.
    let reject = |status, reason: String| (status, render_error(name, reason).into());
    let found =
        COMMANDS.iter().find(|command| method == HttpMethod::Get && command.names.contains(&name));
    let Some(command) = found else {
        return reject(StatusCode::OK, format!("Unknown command: {name}"));
    };
    // A leader with `leaderServes=no` counts as serving here.
    if command.needs_server && !clients.core().serving() && !clients.is_read_only() {
        return reject(StatusCode::OK, NOT_SERVING.to_owned());
    }

    let list = match (command.list, &call.login) {
        (None, _) => None,
        (Some((field, cursor)), Ok(ids)) => {
            Some((field, PathList { cursor: cursor(), ids: ids.clone() }))
        }
        (Some(_), Err(missing)) => {
            return reject(StatusCode::FORBIDDEN, format!("Not authorized: {missing}"));
        }
    };

    let name = command.names[0];
    let reply = (command.run)(clients, call);
    if ACTIONS.contains(&name) {
        call.actor.log(name, if reply.is_ok() { "ok" } else { "BadArguments" });
    }
    let text = match reply {
        Ok(fields) => render_reply(name, fields),
        Err(error) => render_error(name, error.to_string()),
    };
    (StatusCode::OK, TextWithList { text, list })
}

/// Renders the result of a command as JSON.
pub(super) fn render_reply(name: &str, fields: Fields) -> String {
    render(name, fields, Json::Null)
}

/// Renders the failure of a command as JSON.
pub(super) fn render_error(name: &str, reason: String) -> String {
    render(name, Vec::new(), reason.into())
}

fn render(name: &str, mut all: Fields, error: Json) -> String {
    all.push(("command".to_owned(), name.into()));
    all.push(("error".to_owned(), error));
    let mut text = to_text(&Json::Fields(all));
    text.push('\n');
    text
}

fn configuration(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let config = clients.core().config();
    let (data, log) = data_dirs(config);
    let millis = |duration: std::time::Duration| Json::from(duration.as_millis() as u64);
    Ok(fields([
        (
            "client_port",
            clients
                .core()
                .client_address
                .get()
                .map_or(-1, |address| i64::from(address.port()))
                .into(),
        ),
        ("data_dir", data.display().to_string().into()),
        ("data_log_dir", log.display().to_string().into()),
        ("tick_time", millis(config.tick)),
        ("max_client_cnxns", u64::from(config.max_client_connections).into()),
        ("min_session_timeout", millis(config.min_session_timeout)),
        ("max_session_timeout", millis(config.max_session_timeout)),
        ("server_id", if config.is_standalone() { 0_u64 } else { config.id }.into()),
        ("client_port_listen_backlog", u64::from(config.client_backlog).into()),
    ]))
}

fn connections(clients: &Clients, brief: bool) -> Fields {
    let connections = clients.connections();
    let connections = connections
        .describe()
        .map(|connection| Json::Fields(connection_fields(&connection, brief)));
    fields([("connections", connections.collect()), ("secure_connections", Json::List(Vec::new()))])
}

fn connection_fields(connection: &ConnectionSummary<'_>, brief: bool) -> Fields {
    let ConnectionSummary { address, session, timeout, outstanding, interest, stats, .. } =
        connection;
    let mut all = fields([
        ("remote_socket_address", address.to_string().into()),
        ("interest_ops", u64::from(*interest).into()),
        ("outstanding_requests", (*outstanding).into()),
        ("packets_received", stats.received.into()),
        ("packets_sent", stats.sent.into()),
    ]);

    if !brief {
        all.extend(fields([
            ("session_id", (*session).into()),
            ("last_operation", stats.last_operation.into()),
            ("established", stats.established.into()),
            ("session_timeout", i64::from(*timeout).into()),
            ("last_cxid", stats.last_xid.into()),
            ("last_zxid", stats.last_zxid.into()),
            ("last_response_time", stats.last_response.into()),
            ("last_latency", stats.last_latency.into()),
            ("min_latency", stats.min_latency().into()),
            ("avg_latency", stats.mean_latency().into()),
            ("max_latency", stats.max_latency().into()),
        ]));
    }
    all
}

fn dirs(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let (data, log) = data_dirs(clients.core().config());
    Ok(fields([("datadir_size", dir_size(&data).into()), ("logdir_size", dir_size(&log).into())]))
}

fn dump(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let tree = clients.core().tree();
    let now = clients.core().clock().now();
    let expiries = tree.session_expiries().into_iter().map(|(at, sessions)| {
        let millis = (wall().0 + at.since(now)).as_millis();
        (millis.to_string(), sessions.into_iter().map(Json::from).collect())
    });
    Ok(fields([
        ("expiry_time_to_session_ids", Json::Fields(expiries.collect())),
        (EPHEMERALS, empty_object()),
    ]))
}

fn hash(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let tree = clients.core().tree();
    let digests = tree.digest_log().map(|(position, digest)| {
        Json::Fields(fields([
            ("zxid", position.zxid().into()),
            ("digest_version", 2_i64.into()),
            ("digest", (digest as i64).into()),
        ]))
    });
    Ok(fields([("digests", digests.collect())]))
}

fn initial_configuration(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let text = clients.core().config().initial_configuration.clone();
    Ok(fields([("initial_configuration", text.map_or(Json::Null, Json::from))]))
}

/// The zxid of the newest snapshot and its modification time, in Unix seconds.
fn last_snapshot(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let (data, _) = data_dirs(clients.core().config());
    let entries =
        read_dir(&data).map_err(|error| CommandError::List { dir: data.clone(), error })?;
    let zxid = |name: &str| u64::from_str_radix(name.strip_prefix("snapshot.")?, 16).ok();
    let snapshots =
        entries.flatten().filter_map(|entry| Some((zxid(entry.file_name().to_str()?)?, entry)));
    let newest = snapshots.max_by_key(|(zxid, _)| *zxid);
    let modified = newest.as_ref().and_then(|(_, entry)| entry.metadata().ok()?.modified().ok());
    let seconds = modified
        .and_then(|at| at.duration_since(UNIX_EPOCH).ok())
        .map_or(-1, |since| since.as_secs() as i64);
    Ok(fields([
        (
            "zxid",
            newest.map_or("ffffffffffffffff".to_owned(), |(zxid, _)| format!("{zxid:x}")).into(),
        ),
        ("timestamp", seconds.into()),
    ]))
}

fn leader(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let core = clients.core();
    let leader = match core.status().leader {
        Some(leader) if !core.config().is_standalone() => leader,
        _ => return Err(CommandError::NotInitialized),
    };
    let servers = core.servers();
    let leader_address = servers.servers.get(&leader).and_then(|server| server.addresses.first());
    Ok(fields([
        ("is_leader", (core.mode() == Mode::Leader).into()),
        ("leader_id", leader.0.into()),
        ("leader_ip", leader_address.map_or("", |address| &address.host).into()),
    ]))
}

fn monitor(clients: &Clients, call: &Call<'_>) -> CommandReply {
    let mode = clients.core().mode();
    let mut reply = fields([
        ("version", VERSION.into()),
        ("server_state", four_letter_words::server_state(clients).into()),
    ]);
    reply.extend(
        four_letter_words::peer_state(mode).map(|state| ("peer_state".to_owned(), state.into())),
    );
    let value = |gauge| match gauge {
        GaugeNumber::Integer(value) => Json::Integer(value),
        GaugeNumber::Float(value) => Json::Float(value),
    };
    reply.extend(
        four_letter_words::with_metrics(clients, &call.login, |view| view.flat())
            .into_iter()
            .map(|(name, gauge)| (name, value(gauge))),
    );
    Ok(reply)
}

fn observers(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let learners =
        clients.core().learners().into_iter().filter(|learner| learner.observer && learner.synced);
    let observers: Vec<Json> = learners
        .map(|learner| {
            let address = learner.address.to_string();
            Json::Fields(fields([
                ("remote_socket_address", address.into()),
                ("sid", learner.id.0.into()),
            ]))
        })
        .collect();
    Ok(fields([("synced_observers", observers.len().into()), ("observers", Json::List(observers))]))
}

fn server_stats(clients: &Clients) -> Fields {
    let core = clients.core();
    let connections = clients.connections();
    let totals = connections.totals();
    let tree = core.tree();
    let (data, log) = data_dirs(core.config());
    let response = sizes(totals.response_bytes);

    let stats = fields([
        ("packets_sent", totals.sent.into()),
        ("packets_received", totals.received.into()),
        ("fsync_threshold_exceed_count", 0_i64.into()),
        ("client_response_stats", response.clone()),
        ("data_dir_size", dir_size(&data).into()),
        ("log_dir_size", dir_size(&log).into()),
        ("last_processed_zxid", core.last_reported().zxid().into()),
        ("provider_null", false.into()),
        ("server_state", four_letter_words::server_state(clients).into()),
        ("outstanding_requests", connections.outstanding().into()),
        ("avg_latency", Json::Float(totals.latency.mean())),
        ("max_latency", totals.latency.max().into()),
        ("min_latency", totals.latency.min().into()),
        ("num_alive_client_connections", connections.len().into()),
        ("uptime", clients.uptime().into()),
        ("auth_failed_count", totals.auth_failed.into()),
        ("non_mtlsremote_conn_count", 0_i64.into()),
        ("non_mtlslocal_conn_count", 0_i64.into()),
    ]);

    let mut reply = fields([
        ("version", VERSION.into()),
        ("read_only", clients.is_read_only().into()),
        ("server_stats", Json::Fields(stats)),
        ("client_response", response),
    ]);
    if core.mode() == Mode::Leader {
        reply
            .push(("proposal_stats".to_owned(), sizes(four_letter_words::proposal_sizes(clients))));
    }
    reply.push(("node_count".to_owned(), tree.node_count().into()));
    reply
}

fn sizes(PacketSizes { last, min: least, max: greatest }: PacketSizes) -> Json {
    Json::Fields(fields([
        ("last_buffer_size", last.into()),
        ("min_buffer_size", least.into()),
        ("max_buffer_size", greatest.into()),
    ]))
}

fn set_trace_mask(clients: &Clients, call: &Call<'_>) -> CommandReply {
    let value = call.query.split('&').find_map(|pair| pair.strip_prefix("traceMask="));
    let Some(value) = value else { return Err(CommandError::NoTraceMask) };
    let mask = value.parse().map_err(|_| CommandError::InvalidTraceMask(value.to_owned()))?;
    clients.set_trace_mask(mask);
    Ok(fields([("tracemask", mask.into())]))
}

/// The voters and their addresses.
fn voting_view(clients: &Clients) -> Fields {
    let servers = clients.core().servers();
    let voters = servers.servers.iter().filter(|(_, server)| !server.observer);
    let view = voters.map(|(id, server)| {
        let addresses = |select: fn(&QuorumAndElectionAddress) -> HostPort| {
            server.addresses.iter().map(|address| select(address).to_string().into()).collect()
        };
        let server = fields([
            ("server_addresses", addresses(QuorumAndElectionAddress::quorum)),
            ("election_addresses", addresses(QuorumAndElectionAddress::election)),
            (
                "client_address",
                server.client.as_ref().map_or(String::new(), ToString::to_string).into(),
            ),
            ("learner_type", "participant".into()),
        ]);
        (id.0.to_string(), Json::Fields(server))
    });
    fields([("current_config", Json::Fields(view.collect()))])
}

fn watch_summary(clients: &Clients, _: &Call<'_>) -> CommandReply {
    let znodes::WatchSummary { watchers, paths, watches } =
        clients.connections().watches().summary();
    Ok(fields([
        ("num_connections", watchers.into()),
        ("num_paths", paths.into()),
        ("num_total_watches", watches.into()),
    ]))
}

fn zab_state(clients: &Clients) -> Fields {
    let core = clients.core();
    let config = core.config();
    let servers = core.servers();
    let Some(me) = servers.servers.get(&config.me()) else {
        return fields([("voting", false.into()), ("zabstate", "".into())]);
    };

    let first_address = |select: fn(&QuorumAndElectionAddress) -> HostPort| {
        me.addresses.first().map_or(String::new(), |address| select(address).to_string())
    };
    let last = core.last_reported();
    let state = if core.serving() { "broadcast" } else { "election" };
    fields([
        ("myid", config.id.into()),
        ("is_leader", (core.mode() == Mode::Leader).into()),
        ("quorum_address", first_address(QuorumAndElectionAddress::quorum).into()),
        ("election_address", first_address(QuorumAndElectionAddress::election).into()),
        (
            "client_address",
            core.client_address.get().map_or(String::new(), |address| address.to_string()).into(),
        ),
        ("voting", (!me.observer).into()),
        ("last_zxid", format!("0x{:x}", last.zxid()).into()),
        ("zab_epoch", last.epoch.into()),
        ("zab_counter", last.index.into()),
        ("zabstate", state.into()),
    ])
}

/// The URL prefix of the commands.
pub(super) fn base_path(clients: &Clients) -> &str {
    clients.core().config().admin_path.trim_end_matches('/')
}

/// Extracts the command name from a URL path. Returns `""` for the prefix itself.
pub(super) fn command_name<'a>(clients: &Clients, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(base_path(clients))?;
    if rest.is_empty() { Some("") } else { rest.strip_prefix('/') }
}
