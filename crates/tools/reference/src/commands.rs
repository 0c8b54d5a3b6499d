//! ZooKeeper's four-letter words and the admin server's commands. `tests/deployment/compatibility.rs` compares the commands with those that a server
//! lists.

use super::table::{code, table};
use zookeeper_wire::words::FourLetterWord;

/// What a word answers; `None`: it is nothing that a reader could type.
fn meaning(word: FourLetterWord) -> Option<&'static str> {
    Some(match word {
        FourLetterWord::Conf => "configuration",
        FourLetterWord::Cons => "connections and sessions of this server's clients",
        FourLetterWord::Crst => "resets the statistics of all connections",
        FourLetterWord::Dirs => "bytes of the snapshots and of the log",
        FourLetterWord::Dump => "sessions, ephemeral nodes and connections",
        FourLetterWord::Envi => "version, host and operating system; nothing about a JVM",
        FourLetterWord::GetTraceMask => "the trace mask; nothing is traced",
        FourLetterWord::Hash => "digests of the tree after recent transactions",
        FourLetterWord::Isro => "`ro` in read-only mode, else `rw`; `null` if the server does not serve",
        FourLetterWord::Mntr => "[metrics](zookeeper-metrics.md), one a line",
        FourLetterWord::Ruok => "`imok` once the data is read, also if it does not serve",
        FourLetterWord::SetTraceMask => "sets the trace mask; nothing is traced",
        FourLetterWord::Srst => "resets the statistics of the server",
        FourLetterWord::Srvr => "version, latency, last zxid, mode and number of nodes",
        FourLetterWord::Stat => "`srvr` and a list of clients",
        FourLetterWord::Wchc => "watches, by session",
        FourLetterWord::Wchp => "watches, by path",
        FourLetterWord::Wchs => "number of watches, paths and clients that watch",
        FourLetterWord::TelnetClose => return None,
    })
}

/// The names of an admin command, the one that is listed first, and what it answers.
const COMMANDS: [(&[&str], &str); 28] = [
    (&["configuration", "conf", "config"], "configuration"),
    (&["connection_stat_reset", "crst"], "resets the statistics of all connections"),
    (&["connections", "cons"], "connections and sessions of this server's clients"),
    (&["dirs"], "bytes of the snapshots and of the log"),
    (&["dump"], "sessions with the times when they end, and ephemeral nodes"),
    (&["environment", "env", "envi"], "version, host and operating system; nothing about a JVM"),
    (&["get_trace_mask", "gtmk"], "the trace mask; nothing is traced"),
    (&["hash"], "digests of the tree after recent transactions"),
    (&["initial_configuration", "icfg"], "the text of zoo.cfg"),
    (&["is_read_only", "isro"], "whether the server is in read-only mode"),
    (&["last_snapshot", "lsnp"], "zxid and time of the newest snapshot"),
    (&["leader", "lead"], "id and address of the leader"),
    (&["monitor", "mntr"], "[metrics](zookeeper-metrics.md)"),
    (&["observer_connection_stat_reset", "orst"], "nothing: observers have no connections of this kind here"),
    (&["observers", "obsr"], "observers that follow this server"),
    (&["restore", "rest"], "replaces the ensemble's data with the snapshot that is sent (POST, with a login)"),
    (&["ruok"], "an empty answer if the server serves"),
    (&["server_stats", "srvr"], "version, latency, last zxid, mode and number of nodes"),
    (&["set_trace_mask", "stmk"], "sets the trace mask; nothing is traced"),
    (&["snapshot", "snap"], "takes a snapshot and sends it; with `streaming=false` only takes it (with a login)"),
    (&["stat_reset", "srst"], "resets the statistics of the server"),
    (&["stats", "stat"], "`server_stats` and a list of clients"),
    (&["system_properties", "sysp"], "nothing: there are no Java system properties"),
    (&["voting_view"], "servers that vote, with their addresses"),
    (&["watch_summary", "wchs"], "number of watches, paths and clients that watch"),
    (&["watches", "wchc"], "watches, by session"),
    (&["watches_by_path", "wchp"], "watches, by path"),
    (&["zabstate"], "epoch, last zxid and state of this server"),
];

pub(super) fn page() -> String {
    let words = FourLetterWord::ALL.into_iter().filter_map(|word| Some([code(word.name()), meaning(word)?.to_owned()]));
    let commands = COMMANDS.map(|(names, answers)| {
        let others: Vec<String> = names[1..].iter().map(|name| code(name)).collect();
        [code(names[0]), others.join(", "), answers.to_owned()]
    });
    format!(
        "# ZooKeeper's four-letter words and admin commands\n\n\
         ## Four-letter words\n\n\
         Send the word to the client port: `echo srvr | nc HOST 2181`. A server answers only the words of `4lw.commands.whitelist`. The \
         default is `srvr` alone, as in Java.\n\n{}\n\
         `dump`, `wchc` and `wchp` are written while they are read, so that long lists delay no other client. Changes during that time may \
         be in the list or not. Java's lists show one moment.\n\n\
         ## Admin commands\n\n\
         `GET /commands/NAME` on `admin.serverPort`, 8080 by default. The answer is JSON. `/quorate/status` on the same port shows the \
         server's role, epoch and latest decisions, `/quorate/journal` all of them, and `/quorate/` the ensemble in a browser.\n\n\
         **The admin server listens on 127.0.0.1 unless `admin.serverAddress` is set.** Java listens on all addresses. There is no login.\n\n{}",
        table(["word", "answer"], words),
        table(["command", "other names", "answer"], commands)
    )
}
