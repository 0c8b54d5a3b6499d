//! The small client: `quorate get`, `put`, `del`, `txn`, `watch`, `lease`, `compact`, `snapshot save`, `status`, `member`,
//! `auth`, `user` and `role`.
//!
//! It asks the members in turn. A read that fails is asked of the next one; a write only while it is certain that nobody can have
//! written it, because a put that is sent twice could be written twice. A watch, and what keeps a lease alive, go from member to member.

mod actions;
mod auth;
mod endpoints;
mod keys;
mod lease;
mod login;
mod member;
mod members;
mod reach;
mod show;
mod snapshot;
mod txn;
mod watch;
mod writes;

pub use actions::EtcdClientCommand;
pub use member::{MemberUrlAndTls, http_connector};
pub use members::{add_member, remove_member};
pub use reach::{channel, reach, status_of};
pub use writes::write_key;

use std::process::ExitCode;

/// Does one thing, prints its result, and says on standard error what went wrong.
pub fn run(action: EtcdClientCommand) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("quorate: cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(actions::perform(action)) {
        Ok(printed) => {
            if let Err(trouble) = show::print(&printed.text) {
                eprintln!("quorate: {trouble}");
                return ExitCode::FAILURE;
            }
            if let Some(note) = printed.note {
                eprintln!("quorate: {note}");
            }
            printed.code
        }
        Err(trouble) => {
            eprintln!("quorate: {trouble}");
            ExitCode::FAILURE
        }
    }
}
