//! Describes the register clients' calls and their answers for the trace.

use crate::registers::{Change, RegisterAnswer, RegisterMachine};
use crate::workload::ClientCall;
use replica::Answer;

/// Describes what a client asks for.
pub(crate) fn describe_call(call: &ClientCall) -> String {
    match call {
        ClientCall::Read(op, key) => format!("what does register {key} hold? (operation {op})"),
        ClientCall::LocalRead(op, key) => format!("what does register {key} hold, as far as you know? (operation {op})"),
        ClientCall::Write(op, command) => match command.change {
            Change::Put(value) => format!("put {value} into register {} (operation {op})", command.key),
            Change::CompareAndSwap { old, new } => {
                format!("if register {} holds {old}, put {new} there (operation {op})", command.key)
            }
            Change::Members(change) => format!("{change} (operation {op})"),
            Change::Servers(list) => format!("{list:?} (operation {op})"),
        },
    }
}

/// Describes the answer to a client.
pub(crate) fn describe_answer<M: RegisterMachine>(answer: &Answer<M::Response>) -> String {
    let tell = |response| match M::register_answer(response) {
        Ok(RegisterAnswer { held: Some(held), .. }) => format!("it held {held}"),
        Ok(RegisterAnswer { version, .. }) => format!("it was written {} times", version.unwrap_or(0)),
        Err(what) => what,
    };
    match answer {
        Answer::Applied(position, response) => format!("done at {position}: {}", tell(response)),
        Answer::Read(position, response) => format!("after {position}: {}", tell(response)),
        Answer::Transferred => "leadership was handed over".to_owned(),
        Answer::Refused(why) => format!("refused: {why:?}"),
    }
}
