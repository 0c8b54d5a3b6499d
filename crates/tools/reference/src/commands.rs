//! ZooKeeper's four-letter words and admin server commands. `tests/deployment/compatibility.rs`
//! checks the commands against a running server.

use super::table::{code, table};
use zookeeper_wire::words::FourLetterWord;

/// Describes a command's output. Returns `None` if the command is not user-facing.
fn describe(word: FourLetterWord) -> Option<&'static str> {
    Some(match word {
        FourLetterWord::Conf => "configuration",
        FourLetterWord::Cons => "connections and sessions of this server's clients",
        FourLetterWord::Crst => "resets the statistics of all connections",
        FourLetterWord::Dirs => "size of the snapshots and the transaction log, in bytes",
        FourLetterWord::Dump => "sessions, ephemeral nodes and connections",
        FourLetterWord::Envi => "version, host and operating system; no JVM properties",
        FourLetterWord::GetTraceMask => "the trace mask; tracing is not implemented",
        FourLetterWord::Hash => "digests of the tree after recent transactions",
        FourLetterWord::Isro => {
            "`ro` in read-only mode, otherwise `rw`; `null` if the server is not serving"
        }
        FourLetterWord::Mntr => "[metrics](zookeeper-metrics.md), one per line",
        FourLetterWord::Ruok => "`imok` once the data is loaded, even if the server is not serving",
        FourLetterWord::SetTraceMask => "sets the trace mask; tracing is not implemented",
        FourLetterWord::Srst => "resets the statistics of the server",
        FourLetterWord::Srvr => "version, latency, last zxid, mode and number of nodes",
        FourLetterWord::Stat => "`srvr` and a list of clients",
        FourLetterWord::Wchc => "watches, by session",
        FourLetterWord::Wchp => "watches, by path",
        FourLetterWord::Wchs => "number of watches, watched paths and watching clients",
        FourLetterWord::TelnetClose => return None,
    })
}

/// Names (primary name first) and description of each admin command.
const COMMANDS: [(&[&str], &str); 28] = [
    (&["configuration", "conf", "config"], "configuration"),
    (&["connection_stat_reset", "crst"], "resets the statistics of all connections"),
    (&["connections", "cons"], "connections and sessions of this server's clients"),
    (&["dirs"], "size of the snapshots and the transaction log, in bytes"),
    (&["dump"], "sessions with their expiry times, and ephemeral nodes"),
    (&["environment", "env", "envi"], "version, host and operating system; no JVM properties"),
    (&["get_trace_mask", "gtmk"], "the trace mask; tracing is not implemented"),
    (&["hash"], "digests of the tree after recent transactions"),
    (
        &["initial_configuration", "icfg"],
        "the known settings in zoo.cfg at startup, without secrets",
    ),
    (&["is_read_only", "isro"], "whether the server is in read-only mode"),
    (&["last_snapshot", "lsnp"], "zxid and time of the newest snapshot"),
    (&["leader", "lead"], "id and address of the leader"),
    (&["monitor", "mntr"], "[metrics](zookeeper-metrics.md)"),
    (
        &["observer_connection_stat_reset", "orst"],
        "no effect: Quorate has no observer connections of this kind",
    ),
    (&["observers", "obsr"], "observers that follow this server"),
    (
        &["restore", "rest"],
        "replaces the ensemble's data with the uploaded snapshot (POST; requires authentication)",
    ),
    (&["ruok"], "an empty response if the server is serving"),
    (&["server_stats", "srvr"], "version, latency, last zxid, mode and number of nodes"),
    (&["set_trace_mask", "stmk"], "sets the trace mask; tracing is not implemented"),
    (
        &["snapshot", "snap"],
        "takes a snapshot and streams it, unless `streaming=false` (requires authentication)",
    ),
    (&["stat_reset", "srst"], "resets the statistics of the server"),
    (&["stats", "stat"], "`server_stats` and a list of clients"),
    (&["system_properties", "sysp"], "empty: there are no Java system properties"),
    (&["voting_view"], "voting servers and their addresses"),
    (&["watch_summary", "wchs"], "number of watches, watched paths and watching clients"),
    (&["watches", "wchc"], "watches, by session"),
    (&["watches_by_path", "wchp"], "watches, by path"),
    (&["zabstate"], "epoch, last zxid and state of this server"),
];

pub(super) fn page() -> String {
    let words = FourLetterWord::ALL
        .into_iter()
        .filter_map(|word| Some([code(word.name()), describe(word)?.to_owned()]));
    let commands = COMMANDS.map(|(names, description)| {
        let aliases: Vec<String> = names[1..].iter().map(|name| code(name)).collect();
        [code(names[0]), aliases.join(", "), description.to_owned()]
    });
    format!(
        "# ZooKeeper four-letter words and admin commands\n\n## Four-letter words\n\nSend the \
         command to the client port: `echo srvr | nc HOST 2181`. Only commands in \
         `4lw.commands.whitelist` are enabled. The default is `srvr`, as in Java.\n\n{}\n`dump`, \
         `wchc` and `wchp` are streamed, so that large responses do not delay other clients. \
         Concurrent changes may or may not be included, whereas Java returns a point-in-time \
         view.\n\n## Admin commands\n\nSend `GET /commands/NAME` to `admin.serverPort` (default \
         8080). Responses are JSON. On the same port, `/quorate/status` returns the server's role, \
         epoch and latest decisions, `/quorate/journal` returns all decisions, `/quorate/facts` \
         and `/quorate/top` return the data of `quorate zk status` and `quorate zk top`, and \
         `/quorate/` is a status page for the ensemble.\n\n**The admin server listens on 127.0.0.1 \
         unless `admin.serverAddress` is set.** Java listens on all addresses. Paths and data need \
         the client port's [login and ACLs](../zookeeper/security.md#admin-server).\n\n{}",
        table(["word", "response"], words),
        table(["command", "aliases", "response"], commands)
    )
}
