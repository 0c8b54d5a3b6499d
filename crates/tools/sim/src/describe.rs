//! Formats the register clients' calls and responses for the trace.

use crate::registers::{Change, RegisterAnswer, RegisterMachine};
use crate::workload::ClientCall;
use replica::Answer;

pub(crate) fn describe_call(call: &ClientCall) -> String {
    match call {
        ClientCall::Read(op, key) => format!("read register {key} (operation {op})"),
        ClientCall::LocalRead(op, key) => format!("read register {key} locally (operation {op})"),
        ClientCall::Write(op, command) => match command.change {
            Change::Put(value) => format!("put {value} into register {} (operation {op})", command.key),
            Change::CompareAndSwap { old, new } => {
                format!("compare-and-swap register {} from {old} to {new} (operation {op})", command.key)
            }
            Change::Members(change) => format!("{change} (operation {op})"),
            Change::Servers(list) => format!("{list:?} (operation {op})"),
        },
    }
}

pub(crate) fn describe_answer<M: RegisterMachine>(answer: &Answer<M::Response>) -> String {
    let tell = |response| match M::register_answer(response) {
        Ok(RegisterAnswer { held: Some(held), .. }) => format!("observed value {held}"),
        Ok(RegisterAnswer { version, .. }) => format!("version {}", version.unwrap_or(0)),
        Err(what) => what,
    };
    match answer {
        Answer::Applied(position, response) => format!("applied at {position}: {}", tell(response)),
        Answer::Read(position, response) => format!("read at {position}: {}", tell(response)),
        Answer::Transferred => "leadership transferred".to_owned(),
        Answer::Refused(why) => format!("rejected: {why:?}"),
    }
}
