//! Formats the register clients' calls and responses for the trace.

use crate::registers::{Change, RegisterMachine, RegisterObservation};
use crate::workload::ClientCall;
use replica::RequestResult;

pub(crate) fn describe_call(call: &ClientCall) -> String {
    match call {
        ClientCall::Read(op, key) => format!("read register {key} (operation {op})"),
        ClientCall::LocalRead(op, key) => format!("read register {key} locally (operation {op})"),
        ClientCall::Write(op, command) => match command.change {
            Change::Put(value) => {
                format!("put {value} into register {} (operation {op})", command.key)
            }
            Change::CompareAndSwap { old, new } => {
                format!(
                    "compare-and-swap register {} from {old} to {new} (operation {op})",
                    command.key
                )
            }
            Change::Members(change) => format!("{change} (operation {op})"),
            Change::Servers(list) => format!("{list:?} (operation {op})"),
        },
    }
}

pub(crate) fn describe_response<M: RegisterMachine>(
    outcome: &RequestResult<M::Response>,
) -> String {
    let describe = |response| match M::observe_register(response) {
        Ok(RegisterObservation { value: Some(value), .. }) => format!("observed value {value}"),
        Ok(RegisterObservation { version, .. }) => format!("version {}", version.unwrap_or(0)),
        Err(error) => error,
    };
    match outcome {
        RequestResult::Applied(position, response) => {
            format!("applied at {position}: {}", describe(response))
        }
        RequestResult::Read(position, response) => {
            format!("read at {position}: {}", describe(response))
        }
        RequestResult::Transferred => "leadership transferred".to_owned(),
        RequestResult::Rejected(reason) => format!("rejected: {reason:?}"),
    }
}
