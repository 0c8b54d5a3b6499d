//! Four-letter words: text commands that report the server's state. Only those that show paths need
//! a [`login`].
//!
//! The output matches ZooKeeper's exactly wherever scripts and monitors parse it (Java:
//! `org.apache.zookeeper.server.command`).

mod date;
mod list_cursor;
mod lists;
mod report;
mod server_info;
mod settings;
mod state;

pub(crate) use list_cursor::{ListSink, PathList, PathListCursor, SessionOrPath};
pub(crate) use report::report;
pub(crate) use server_info::{
    VERSION, dir_size, mode_name, peer_state, proposal_sizes, server_state, with_metrics,
};
pub(crate) use settings::{data_dirs, environment};

use crate::admin_log::Actor;
use crate::clients::{Clients, PagedResponse};
use crate::login::{self, Login};
use std::net::SocketAddr;
use tracing::debug;
use zookeeper_member::ConnectionId;
use zookeeper_wire::words::FourLetterWord;

pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// Returns the response to `word`, or its first page and the remainder. `mask` is the argument of
/// `stmk`.
pub(crate) fn execute(
    clients: &Clients,
    word: FourLetterWord,
    mask: i64,
    id: ConnectionId,
) -> (String, Option<Box<dyn PagedResponse>>) {
    let login =
        login::on_client_port(clients.core().config(), clients.connections().ids_of(id).to_vec());
    let address = clients.connections().address_of(id);
    let is_available =
        (clients.serves_clients() || clients.is_read_only()) && clients.is_allowed(word);
    let list = match word {
        FourLetterWord::Cons if is_available => return lists::cons(clients),
        FourLetterWord::Stat if is_available => return state::stat(clients),
        FourLetterWord::Dump if is_available => lists::dump,
        FourLetterWord::Wchc if is_available => lists::wchc,
        FourLetterWord::Wchp if is_available => lists::wchp,
        _ => return (unpaged_response(clients, word, mask, address, &login), None),
    };

    match login {
        Ok(ids) => list(clients, ids),
        Err(missing) => (format!("{} is not executed because {missing}.\n", word.name()), None),
    }
}

fn unpaged_response(
    clients: &Clients,
    word: FourLetterWord,
    mask: i64,
    address: Option<SocketAddr>,
    login: &Login,
) -> String {
    if !clients.is_allowed(word) {
        return format!("{} is not executed because it is not in the whitelist.\n", word.name());
    }

    debug!(word = word.name(), "processing four-letter word");
    let actor = Actor { address, ..Actor::default() };

    // These words get a response even while the server is not serving.
    match word {
        FourLetterWord::Ruok => return "imok".to_owned(),
        FourLetterWord::GetTraceMask => return clients.trace_mask().to_string(),
        FourLetterWord::SetTraceMask => {
            clients.set_trace_mask(mask);
            actor.log("set_trace_mask", "ok");
            return mask.to_string();
        }
        FourLetterWord::Envi => return settings::envi(),
        FourLetterWord::TelnetClose => return String::new(),
        FourLetterWord::Isro => {
            let state = match (clients.serves_clients(), clients.is_read_only()) {
                (true, _) => "rw",
                (false, true) => "ro",
                (false, false) => "null",
            };
            return state.to_owned();
        }
        _ => {}
    }

    if !clients.serves_clients() && !clients.is_read_only() {
        // Java omits the trailing newline only for `hash`.
        return if word == FourLetterWord::Hash {
            NOT_SERVING.to_owned()
        } else {
            format!("{NOT_SERVING}\n")
        };
    }

    match word {
        FourLetterWord::Conf => settings::conf(clients),
        FourLetterWord::Dirs => settings::dirs(clients),
        FourLetterWord::Hash => lists::hash(clients),
        FourLetterWord::Wchs => lists::wchs(clients),
        FourLetterWord::Mntr => state::mntr(clients, login),
        FourLetterWord::Srvr => state::srvr(clients),
        FourLetterWord::Crst => {
            clients.reset_connections();
            actor.log("connection_stat_reset", "ok");
            "Connection stats reset.\n".to_owned()
        }
        FourLetterWord::Srst => {
            clients.reset();
            actor.log("stat_reset", "ok");
            "Server stats reset.\n".to_owned()
        }
        FourLetterWord::Ruok
        | FourLetterWord::GetTraceMask
        | FourLetterWord::SetTraceMask
        | FourLetterWord::Envi
        | FourLetterWord::TelnetClose
        | FourLetterWord::Isro
        | FourLetterWord::Cons
        | FourLetterWord::Stat
        | FourLetterWord::Dump
        | FourLetterWord::Wchc
        | FourLetterWord::Wchp => {
            unreachable!("handled earlier")
        }
    }
}
