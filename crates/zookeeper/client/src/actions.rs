//! The commands of `quorate zk`.

use super::connection::{ClientError, Connection};
use super::options::{
    AclAction, ConfigArgs, ConnectionArgs, CreateArgs, MultiOperation, QuotaAction, ReconfigArgs,
    ZkSubcommand,
};
use super::reconfig::{ReconfigRequest, client_config};
use super::{access, quota, show};
use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use std::io::{IsTerminal, Read};
use znodes::{Acl, CreateMode, ErrorCode, Id, MultiOpResult, OpResponse, Permissions, WriteOp};
use zookeeper_wire::client::ReplyBody;
use zookeeper_wire::opcode;

/// The znode that holds the ensemble configuration.
pub(super) const CONFIG_PATH: &str = "/zookeeper/config";

/// Runs a command that is not recursive. `input` is the result of [`read_input`].
pub(super) async fn perform(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    action: &ZkSubcommand,
    input: Bytes,
) -> Result<()> {
    match action {
        ZkSubcommand::Ls { path, .. } => {
            let (names, _) = connection.children(path, false).await.map_err(failure_at(path))?;
            print(&show::names(&names, connection_args.json))
        }
        ZkSubcommand::Get { path } => {
            let (data, stat) = connection.data(path, false).await.map_err(failure_at(path))?;
            // A decoder, or a later set, must get the data without a newline.
            let is_piped = !connection_args.json && !std::io::stdout().is_terminal();
            if is_piped && connection_args.local.is_some() {
                return print(&data.unwrap_or_default());
            }
            print(&show::data(path, data.as_ref(), &stat, connection_args.json))
        }
        ZkSubcommand::Create(options) => create(connection, connection_args, options).await,
        ZkSubcommand::Set { path, data, version } => {
            let op = WriteOp::SetData {
                path: path.clone(),
                data: Some(data.clone().map_or(input, Bytes::from)),
                version: *version,
            };
            let stat = connection.set(op).await.map_err(failure_at(path))?;
            print(&show::stat(path, &stat, connection_args.json))
        }
        ZkSubcommand::Rm { path, version, .. } => {
            connection.delete(path, *version).await.map_err(failure_at(path))?;
            print(&show::changed(path, connection_args.json))
        }
        ZkSubcommand::Stat { path } => {
            match connection.exists(path, false).await.map_err(failure_at(path))? {
                Some(stat) => print(&show::stat(path, &stat, connection_args.json)),
                None => Err(failure_at(path)(ClientError::Rejected(ErrorCode::NoNode.number()))),
            }
        }
        ZkSubcommand::Acl { action } => acl(connection, connection_args, action).await,
        ZkSubcommand::Quota { action } => quotas(connection, connection_args, action).await,
        ZkSubcommand::Multi { operations } => {
            multi(connection, connection_args, operations, &input).await
        }
        ZkSubcommand::Whoami => {
            let identities = connection.who_am_i().await.map_err(failure_at("whoami"))?;
            print(&show::identities(&identities, connection_args.json))
        }
        ZkSubcommand::Config(options) => config(connection, connection_args, options).await,
        ZkSubcommand::Reconfig(options) => reconfig(connection, connection_args, options).await,
        ZkSubcommand::Watch { .. }
        | ZkSubcommand::Connections(_)
        | ZkSubcommand::Copy(_)
        | ZkSubcommand::Status { .. }
        | ZkSubcommand::Top(_)
        | ZkSubcommand::Snapshot { .. } => {
            unreachable!("dispatched by the caller")
        }
    }
}

async fn create(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    options: &CreateArgs,
) -> Result<()> {
    let path = &options.path;
    if options.parents {
        for (end, _) in path.match_indices('/').skip(1) {
            match connection
                .write(create_op(
                    &path[..end],
                    Bytes::new(),
                    CreateMode::Persistent { sequential: false },
                ))
                .await
            {
                Ok(_) => {}
                Err(ClientError::Rejected(code)) if code == ErrorCode::NodeExists.number() => {}
                Err(error) => return Err(failure_at(&path[..end])(error)),
            }
        }
    }
    let created =
        connection.create(create_op_from_args(options)).await.map_err(failure_at(path))?;
    print(&show::created(&created, connection_args.json))
}

fn create_op_from_args(options: &CreateArgs) -> WriteOp {
    let CreateArgs { path, data, sequential, container, ttl, acl: list, .. } = options;
    let mode = match (*container, *ttl) {
        (true, _) => CreateMode::Container,
        (false, Some(ttl)) => CreateMode::Ttl { ttl, sequential: *sequential },
        (false, None) => CreateMode::Persistent { sequential: *sequential },
    };
    let mut op = create_op(path, Bytes::from(data.clone().unwrap_or_default()), mode);
    if let (WriteOp::Create { acl, .. }, Some(list)) = (&mut op, list) {
        acl.clone_from(&list.0);
    }
    op
}

pub(super) fn create_op(path: &str, data: Bytes, mode: CreateMode) -> WriteOp {
    let anyone = Id { scheme: "world".to_owned(), id: "anyone".to_owned() };
    let op = match mode {
        CreateMode::Container => opcode::CREATE_CONTAINER,
        CreateMode::Ttl { .. } => opcode::CREATE_TTL,
        CreateMode::Persistent { .. } | CreateMode::Ephemeral { .. } => opcode::CREATE,
    };
    WriteOp::Create {
        path: path.to_owned(),
        data: Some(data),
        acl: vec![Acl { permissions: Permissions::ALL, id: anyone }],
        mode,
        op,
    }
}

async fn acl(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    action: &AclAction,
) -> Result<()> {
    match action {
        AclAction::Get { path } => {
            let (acl, stat) = connection.acl(path).await.map_err(failure_at(path))?;
            if access::hides_hashes(&acl) && !connection_args.json {
                eprintln!(
                    "password hashes are shown as x because you lack ADMIN permission on this node"
                );
            }
            print(&show::acl(path, &acl, &stat, connection_args.json))
        }
        AclAction::Set { path, acl, version, .. } => {
            let acl: Vec<Acl> = acl.iter().flat_map(|list| list.0.clone()).collect();
            let op = WriteOp::SetAcl { path: path.clone(), acl, version: *version };
            connection.set(op).await.map_err(failure_at(path))?;
            print(&show::changed(path, connection_args.json))
        }
    }
}

async fn quotas(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    action: &QuotaAction,
) -> Result<()> {
    match action {
        QuotaAction::List { path } => {
            let mut found = Vec::new();
            for path in quota::all(connection, path).await.map_err(failure_at(path))? {
                if let Some((limits, used)) =
                    quota::read(connection, &path).await.map_err(failure_at(&path))?
                {
                    found.push((path, limits, used));
                }
            }
            print(&show::quotas(&found, connection_args.json))
        }
        QuotaAction::Set { path, limits } => {
            match quota::set(connection, path, &limits.usage()).await {
                Ok(quota) => {
                    if !connection_args.json && quota::is_exceeded(&quota) {
                        eprintln!("{path} already exceeds the quota");
                    }
                    print(&show::quotas(&[(path.clone(), quota.0, quota.1)], connection_args.json))
                }
                Err(quota::Failure::Message(reason)) => Err(anyhow!(reason)),
                Err(quota::Failure::Client(error)) => Err(failure_at(path)(error)),
            }
        }
        QuotaAction::Delete { path, count, bytes, hard_count, hard_bytes } => {
            let flags = quota::KEYS.iter().zip([count, bytes, hard_count, hard_bytes]);
            let keys: Vec<&str> =
                flags.filter(|(_, is_set)| **is_set).map(|((_, key), _)| *key).collect();
            match quota::delete(connection, path, &keys).await.map_err(failure_at(path))? {
                true => print(&show::changed(path, connection_args.json)),
                false => Err(anyhow!("{path} has no quota")),
            }
        }
    }
}

async fn multi(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    operations: &[MultiOperation],
    input: &[u8],
) -> Result<()> {
    let mut from_stdin = Vec::new();
    if operations.is_empty() {
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(input);
        if is_malformed {
            bail!("multi: input is not valid UTF-8; no operations were applied");
        }
        for (line_index, line) in
            text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty())
        {
            from_stdin.push(
                super::options::operation(line)
                    .with_context(|| format!("line {}", line_index + 1))?,
            );
        }
    }
    let ops: Vec<WriteOp> = operations.iter().chain(&from_stdin).map(write_op).collect();
    let paths: Vec<String> = ops.iter().map(|op| path_of(op).to_owned()).collect();
    let reply = connection.write(WriteOp::Multi(ops)).await.map_err(failure_at("multi"))?;
    let ReplyBody::Response(OpResponse::Multi(results)) = reply else {
        bail!("multi: {}", super::calls::UNEXPECTED_REPLY);
    };
    // Ops before the failed one have code 0, and later ones report a runtime inconsistency (Java:
    // `DataTree.processTxn`).
    let failed = results
        .iter()
        .position(|result| matches!(result, MultiOpResult::Failed { code } if *code != 0));
    if let Some(index) = failed
        && let MultiOpResult::Failed { code } = results[index]
    {
        let path = paths.get(index).map_or("", String::as_str);
        bail!(
            "operation {} ({path}): {}; no operations were applied",
            index + 1,
            show::error(code)
        );
    }
    let created = results.into_iter().filter_map(|result| match result {
        MultiOpResult::Done { response: OpResponse::Created { path, .. }, .. } => Some(path),
        _ => None,
    });
    print(&show::names(&created.collect::<Vec<_>>(), connection_args.json))
}

fn write_op(operation: &MultiOperation) -> WriteOp {
    match operation.clone() {
        MultiOperation::Create(options) => create_op_from_args(&options),
        MultiOperation::Set { path, data, version } => {
            WriteOp::SetData { path, data: Some(data.into()), version }
        }
        MultiOperation::Rm { path, version } => WriteOp::Delete { path, version },
        MultiOperation::Check { path, version } => WriteOp::Check { path, version },
    }
}

fn path_of(op: &WriteOp) -> &str {
    match op {
        WriteOp::Create { path, .. }
        | WriteOp::SetData { path, .. }
        | WriteOp::Delete { path, .. }
        | WriteOp::Check { path, .. } => path,
        _ => "",
    }
}

async fn config(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    options: &ConfigArgs,
) -> Result<()> {
    loop {
        let (data, stat) =
            connection.data(CONFIG_PATH, options.watch).await.map_err(failure_at(CONFIG_PATH))?;
        let list = String::from_utf8_lossy(data.as_deref().unwrap_or_default()).into_owned();
        let text = if options.clients { client_config(&list) } else { list };
        print(&show::config(&text, options.stat.then_some(&stat), connection_args.json))?;
        if !options.watch {
            return Ok(());
        }
        connection.event().await.map_err(failure_at(CONFIG_PATH))?;
    }
}

async fn reconfig(
    connection: &mut Connection,
    connection_args: &ConnectionArgs,
    options: &ReconfigArgs,
) -> Result<()> {
    let joined = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
    let change = ReconfigRequest {
        add: joined(&options.add),
        remove: joined(&options.remove),
        members: joined(&options.members),
        file: options.file.as_deref(),
        version: options.version.as_deref(),
    };
    let request = change.request()?;
    let (list, stat) = connection.reconfigure(request).await.map_err(|error| match error {
        ClientError::Rejected(code) if code == ErrorCode::Unimplemented.number() => {
            anyhow!("reconfig is not supported by a standalone server")
        }
        ClientError::Rejected(code) if code == ErrorCode::BadArguments.number() => anyhow!(
            "the new membership is invalid: --add takes server.ID=HOST:PORT:PORT, followed by \
             ;CLIENT_PORT or ;;SECURE_PORT if all current lines have a client address or Java \
             leads; a server's ports must differ, and two participants must remain, or one with \
             standaloneEnabled=false"
        ),
        error => failure_at("reconfig")(error),
    })?;
    print(&show::config(
        &String::from_utf8_lossy(&list),
        options.stat.then_some(&stat),
        connection_args.json,
    ))
}

/// Describes a server or connection error that affects `path`.
pub(super) fn failure_at(path: &str) -> impl Fn(ClientError) -> anyhow::Error {
    move |error| match error {
        ClientError::Rejected(code) => anyhow!("{path}: {}", show::error(code)),
        ClientError::Connection(reason) => {
            anyhow!("{path}: {reason}; the operation may or may not have been applied")
        }
    }
}

/// Reads standard input if the command needs it.
pub(super) fn read_input(action: &ZkSubcommand) -> Result<Bytes> {
    let mut input = Vec::new();
    if matches!(action, ZkSubcommand::Set { data: None, .. })
        || matches!(action, ZkSubcommand::Multi { operations } if operations.is_empty())
    {
        std::io::stdin().read_to_end(&mut input).context("cannot read standard input")?;
    }
    Ok(Bytes::from(input))
}

#[derive(Debug, thiserror::Error)]
#[error("cannot write to standard output: {0}")]
pub(super) struct OutputError(pub(super) std::io::Error);

/// Writes to stdout. Fails if the reader has closed the pipe.
pub(super) fn print(output: &(impl AsRef<[u8]> + ?Sized)) -> Result<()> {
    Ok(cli::text::write_stdout(output.as_ref()).map_err(OutputError)?)
}
