//! The format of a log entry. A new leader's entry is empty.
//!
//! ```text
//!   0: u8 │ request id: u128 │ the user's command
//!   1: u8 │ request id: u128 │ JSON: [the index of the checked roster, the change]
//! ```

use crate::StateMachine;
use crate::machine::{Command, Machine};
use bytes::{Buf, Bytes};
use consensus::{Entry, EntryKind};
use replica::{DecodedEntry, RequestId, RosterChange, Undecodable};
use std::marker::PhantomData;

const USER: u8 = 0;
const CHANGE: u8 = 1;
const HEADER_BYTES: usize = 17;

pub(crate) fn user_command(id: RequestId, command: &[u8]) -> Command {
    let encoded = encode(USER, id, command);
    Command { id, change: None, payload_start: HEADER_BYTES, encoded }
}

pub(crate) fn change_command(id: RequestId, checked_index: u64, change: RosterChange) -> Command {
    let change = Box::new((checked_index, change));
    let encoded = encode(CHANGE, id, &serde_json::to_vec(&change).expect("a change is valid JSON"));
    Command { id, change: Some(change), payload_start: HEADER_BYTES, encoded }
}

fn encode(tag: u8, id: RequestId, payload: &[u8]) -> Bytes {
    [&[tag][..], &id.0.to_be_bytes(), payload].concat().into()
}

pub(crate) fn decode(encoded: &Bytes) -> Result<Command, Undecodable> {
    let unknown = || Undecodable("unknown format".to_owned());
    let (mut header, payload) = encoded.split_at_checked(HEADER_BYTES).ok_or_else(unknown)?;
    let change = match header.get_u8() {
        USER => None,
        CHANGE => Some(serde_json::from_slice(payload).map_err(|_| unknown())?),
        _ => return Err(unknown()),
    };
    Ok(Command {
        id: RequestId(header.get_u128()),
        change,
        payload_start: HEADER_BYTES,
        encoded: encoded.clone(),
    })
}

/// Leaves `is_local_id` undefined: every forwarded write is bound to a term, so no leader needs to
/// return one.
pub(crate) struct Codec<S>(pub(crate) PhantomData<S>);

impl<S: StateMachine> replica::Codec for Codec<S> {
    type Machine = Machine<S>;

    fn id(&mut self, request: &Command) -> RequestId {
        request.id
    }

    fn kind(&self, request: &Command) -> EntryKind {
        if request.change.is_some() { EntryKind::Configuration } else { EntryKind::Command }
    }

    fn is_repeatable(&self, request: &Command) -> bool {
        request.change.is_some()
    }

    fn encode_request(&self, _: RequestId, request: &Command) -> Bytes {
        request.encoded.clone()
    }

    fn decode_request(
        &self,
        _: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, Command), Undecodable> {
        decode(data).map(|command| (command.id, command))
    }

    fn encode(&self, _: RequestId, _: &Command, request: Bytes) -> Bytes {
        request
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Command>, Undecodable> {
        let command = (!entry.data.is_empty()).then(|| decode(&entry.data)).transpose()?;
        Ok(DecodedEntry { id: command.as_ref().map(|command| command.id), command })
    }
}
