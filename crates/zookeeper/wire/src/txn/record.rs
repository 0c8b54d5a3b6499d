//! The record that follows a transaction's header (Java: `SerializeUtils.deserializeTxn`).
//!
//! Java before 3.8.2 silently skips a `create2` in a multi, and all operations after it
//! (ZOOKEEPER-4026). Such an operation is therefore written as `create`, which makes the same
//! change. Its real type follows the record, where Java ignores it, so that a Quorate server still
//! replies with the Stat.
//!
//! ```text
//! │ type: create │ length: int │ record │ create2: int │
//! ```

use crate::Malformed;
use crate::jute::{Reader, Writer};
use znodes::{Change, TreeDigest, TxnOpCode};

pub(super) fn read(kind: TxnOpCode, reader: &mut Reader<'_>) -> Result<Change, Malformed> {
    match kind {
        TxnOpCode::CREATE_SESSION => Ok(Change::CreateSession { timeout: reader.int()? }),
        TxnOpCode::CLOSE_SESSION => close_session(reader),
        TxnOpCode::MULTI => {
            let parts = reader.vector(sub_txn)?.unwrap_or_default();
            Ok(Change::Multi(parts))
        }
        _ => simple(kind, reader),
    }
}

pub(super) fn write(kind: TxnOpCode, change: &Change, writer: &mut Writer) {
    match change {
        Change::CreateSession { timeout } => writer.int(*timeout),
        Change::CloseSession { paths } => writer.strings(paths),
        Change::Create { path, data, acl, ephemeral, parent_cversion, ttl } => {
            writer.string(path);
            writer.buffer(data.as_deref());
            writer.acl(acl);
            if kind == TxnOpCode::CREATE || kind == TxnOpCode::CREATE2 {
                writer.bool(*ephemeral);
            }
            writer.int(*parent_cversion);
            if kind == TxnOpCode::CREATE_TTL {
                writer.long(ttl.expect("createTTL has a TTL"));
            }
        }
        Change::Delete { path } => writer.string(path),
        Change::SetData { path, data, version } => {
            writer.string(path);
            writer.buffer(data.as_deref());
            writer.int(*version);
        }
        Change::SetAcl { path, acl, version } => {
            writer.string(path);
            writer.acl(acl);
            writer.int(*version);
        }
        Change::Check { path, version } => {
            writer.string(path);
            writer.int(*version);
        }
        Change::Error { code } => writer.int(*code),
        Change::Multi(parts) => {
            writer.vector(parts, |writer, (kind, change)| write_sub_txn(*kind, change, writer))
        }
    }
}

fn write_sub_txn(kind: TxnOpCode, change: &Change, writer: &mut Writer) {
    let is_create2 = kind == TxnOpCode::CREATE2;
    writer.int(if is_create2 { TxnOpCode::CREATE.0 } else { kind.0 });
    writer.framed(|writer| {
        write(kind, change, writer);
        if is_create2 {
            // `Change::encoded_size` covers this, because it counts a TTL for every create.
            writer.int(kind.0);
        }
    });
}

/// Reads a sub-transaction of a multi: its type, then its record as a buffer.
fn sub_txn(reader: &mut Reader<'_>) -> Result<(TxnOpCode, Change), Malformed> {
    let kind = TxnOpCode(reader.int()?);
    let offset = reader.offset() + 4;
    let Some(record) = reader.buffer()? else {
        return reader.fail("a non-null sub-transaction record");
    };
    // When Java applies a failed multi, it changes the type of the operations before the failed
    // one, but not their records (`DataTree.processTxn`). It sends that form in a DIFF. Those
    // operations were rolled back, which is code 0.
    if kind == TxnOpCode::ERROR && record.len() > size_of::<i32>() {
        return Ok((kind, Change::Error { code: 0 }));
    }
    let mut inner = Reader::new(&record, record.len());
    let change = simple(kind, &mut inner)
        .map_err(|malformed| Malformed { offset: offset + malformed.offset, ..malformed })?;
    let is_create2 = kind == TxnOpCode::CREATE && inner.peek_int() == Some(TxnOpCode::CREATE2.0);
    Ok((if is_create2 { TxnOpCode::CREATE2 } else { kind }, change))
}

/// Reads a record that is valid both standalone and in a multi. This excludes session operations
/// and multis.
fn simple(kind: TxnOpCode, reader: &mut Reader<'_>) -> Result<Change, Malformed> {
    match kind {
        TxnOpCode::CREATE
        | TxnOpCode::CREATE2
        | TxnOpCode::CREATE_CONTAINER
        | TxnOpCode::CREATE_TTL => create(kind, reader),
        TxnOpCode::DELETE | TxnOpCode::DELETE_CONTAINER => {
            Ok(Change::Delete { path: reader.required_string("a path")? })
        }
        TxnOpCode::SET_DATA | TxnOpCode::RECONFIG => Ok(Change::SetData {
            path: reader.required_string("a path")?,
            data: reader.buffer()?,
            version: reader.int()?,
        }),
        TxnOpCode::SET_ACL => Ok(Change::SetAcl {
            path: reader.required_string("a path")?,
            acl: reader.acl()?,
            version: reader.int()?,
        }),
        TxnOpCode::CHECK => {
            Ok(Change::Check { path: reader.required_string("a path")?, version: reader.int()? })
        }
        TxnOpCode::ERROR => Ok(Change::Error { code: reader.int()? }),
        TxnOpCode(other) => {
            Err(Malformed::number(reader.offset(), "a known transaction type", other.into()))
        }
    }
}

fn create(kind: TxnOpCode, reader: &mut Reader<'_>) -> Result<Change, Malformed> {
    let path = reader.required_string("a path")?;
    let data = reader.buffer()?;
    let acl = reader.acl()?;
    let ephemeral = (kind == TxnOpCode::CREATE || kind == TxnOpCode::CREATE2) && reader.bool()?;
    // Before ZooKeeper 3.3 the record ended here (CreateTxnV0).
    let parent_cversion =
        if kind == TxnOpCode::CREATE && reader.remaining() < 4 { -1 } else { reader.int()? };
    let ttl = if kind == TxnOpCode::CREATE_TTL { Some(reader.long()?) } else { None };
    Ok(Change::Create { path, data, acl, ephemeral, parent_cversion, ttl })
}

fn close_session(reader: &mut Reader<'_>) -> Result<Change, Malformed> {
    // Before ZooKeeper 3.6, and with `zookeeper.closeSessionTxn.enabled=false`, there is no record,
    // and a digest may follow directly. This is unambiguous: parsed as a list, the digest would be
    // two empty paths.
    let without_record = match reader.remaining() {
        0 => true,
        super::DIGEST_BYTES => reader.peek_int() == Some(TreeDigest::VERSION),
        _ => false,
    };
    let paths = if without_record {
        Vec::new()
    } else {
        reader.strings("the path of an ephemeral node")?
    };
    Ok(Change::CloseSession { paths })
}
