//! The commands of `quorate zk`.

use super::connection::{ClientError, Connection};
use super::options::{
    AclAction, ConfigArgs, ConnectionArgs, CreateArgs, MultiOperation, QuotaAction, ReconfigArgs, ZkSubcommand,
};
use super::reconfig::{ReconfigRequest, for_clients};
use super::{access, quota, show};
use bytes::Bytes;
use std::io::Read;
use znodes::{Acl, CreateMode, ErrorCode, Id, MultiOpResult, OpResponse, Permissions, WriteOp};
use zookeeper_wire::client::ReplyBody;
use zookeeper_wire::opcode;

/// The znode that holds the ensemble configuration.
pub(super) const CONFIG: &str = "/zookeeper/config";

/// A command failure.
pub(super) enum Failure {
    /// A ready-made error message.
    Told(String),
    /// A server or connection error, with the affected path.
    Trouble(ClientError, String),
}

impl Failure {
    pub(super) fn sentence(self) -> String {
        match self {
            Failure::Told(sentence) => sentence,
            Failure::Trouble(ClientError::Refused(code), path) => format!("{path}: {}", show::error(code)),
            Failure::Trouble(ClientError::Connection(why), path) => {
                format!("{path}: {why}; the operation may or may not have been applied")
            }
        }
    }
}

type SuccessOrFailure = Result<(), Failure>;

pub(super) async fn perform(connection: &mut Connection, reach: &ConnectionArgs, action: &ZkSubcommand) -> SuccessOrFailure {
    match action {
        ZkSubcommand::Ls { path, recursive: false } => {
            let (names, _) = connection.children(path, false).await.map_err(at(path))?;
            print(&show::names(&names, reach.json))
        }
        ZkSubcommand::Ls { path, recursive: true } => {
            let paths = connection.tree(path).await.map_err(at(path))?;
            print(&show::names(&paths, reach.json))
        }
        ZkSubcommand::Get { path } => {
            let (data, stat) = connection.data(path, false).await.map_err(at(path))?;
            print(&show::data(path, data.as_ref(), &stat, reach.json))
        }
        ZkSubcommand::Create(options) => create(connection, reach, options).await,
        ZkSubcommand::Set { path, data, version } => {
            let op = WriteOp::SetData { path: path.clone(), data: Some(given(data.as_deref())?), version: *version };
            let stat = connection.set(op).await.map_err(at(path))?;
            print(&show::stat(path, &stat, reach.json))
        }
        ZkSubcommand::Rm { path, recursive: false, version } => connection.delete(path, *version).await.map_err(at(path)),
        ZkSubcommand::Rm { path, recursive: true, .. } => {
            // Children come after their parents in the list.
            for path in connection.tree(path).await.map_err(at(path))?.iter().rev() {
                connection.delete(path, -1).await.map_err(at(path))?;
            }
            Ok(())
        }
        ZkSubcommand::Stat { path } => match connection.exists(path, false).await.map_err(at(path))? {
            Some(stat) => print(&show::stat(path, &stat, reach.json)),
            None => Err(at(path)(ClientError::Refused(ErrorCode::NoNode.number()))),
        },
        ZkSubcommand::Acl { action } => acl(connection, reach, action).await,
        ZkSubcommand::Quota { action } => quotas(connection, reach, action).await,
        ZkSubcommand::Multi { operations } => multi(connection, reach, operations).await,
        ZkSubcommand::Whoami => {
            let who = connection.who_am_i().await.map_err(at("whoami"))?;
            print(&show::who(&who, reach.json))
        }
        ZkSubcommand::Config(options) => config(connection, reach, options).await,
        ZkSubcommand::Reconfig(options) => reconfig(connection, reach, options).await,
        ZkSubcommand::Watch { .. } | ZkSubcommand::Copy(_) | ZkSubcommand::Status => unreachable!("dispatched by the caller"),
    }
}

async fn create(connection: &mut Connection, reach: &ConnectionArgs, options: &CreateArgs) -> SuccessOrFailure {
    let path = &options.path;
    if options.parents {
        for (end, _) in path.match_indices('/').skip(1) {
            match connection.write(node(&path[..end], Bytes::new(), CreateMode::Persistent { sequential: false })).await {
                Ok(_) => {}
                Err(ClientError::Refused(code)) if code == ErrorCode::NodeExists.number() => {}
                Err(trouble) => return Err(Failure::Trouble(trouble, path[..end].to_owned())),
            }
        }
    }
    let created = connection.create(creation(options)).await.map_err(at(path))?;
    print(&show::created(&created, reach.json))
}

fn creation(options: &CreateArgs) -> WriteOp {
    let CreateArgs { path, data, sequential, container, ttl, acl: list, .. } = options;
    let mode = match (*container, *ttl) {
        (true, _) => CreateMode::Container,
        (false, Some(ttl)) => CreateMode::Ttl { ttl, sequential: *sequential },
        (false, None) => CreateMode::Persistent { sequential: *sequential },
    };
    let mut op = node(path, Bytes::from(data.clone().unwrap_or_default()), mode);
    if let (WriteOp::Create { acl, .. }, Some(list)) = (&mut op, list) {
        acl.clone_from(&list.0);
    }
    op
}

pub(super) fn node(path: &str, data: Bytes, mode: CreateMode) -> WriteOp {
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

async fn acl(connection: &mut Connection, reach: &ConnectionArgs, action: &AclAction) -> SuccessOrFailure {
    match action {
        AclAction::Get { path } => {
            let (acl, stat) = connection.acl(path).await.map_err(at(path))?;
            if access::hides_hashes(&acl) && !reach.json {
                eprintln!("password hashes are shown as x because you lack ADMIN permission on this node");
            }
            print(&show::acl(path, &acl, &stat, reach.json))
        }
        AclAction::Set { path, acl, recursive, version } => {
            let acl: Vec<Acl> = acl.iter().flat_map(|list| list.0.clone()).collect();
            let paths = if *recursive { connection.tree(path).await.map_err(at(path))? } else { vec![path.clone()] };
            // Update children first: the new ACL may deny access to them.
            for path in paths.into_iter().rev() {
                let op = WriteOp::SetAcl { path: path.clone(), acl: acl.clone(), version: *version };
                connection.set(op).await.map_err(at(&path))?;
            }
            Ok(())
        }
    }
}

async fn quotas(connection: &mut Connection, reach: &ConnectionArgs, action: &QuotaAction) -> SuccessOrFailure {
    match action {
        QuotaAction::List { path } => {
            let mut found = Vec::new();
            for path in quota::all(connection, path).await.map_err(at(path))? {
                if let Some((limits, used)) = quota::read(connection, &path).await.map_err(at(&path))? {
                    found.push((path, limits, used));
                }
            }
            print(&show::quotas(&found, reach.json))
        }
        QuotaAction::Set { path, limits } => match quota::set(connection, path, &limits.usage()).await {
            Ok(quota) => {
                if !reach.json && quota::is_exceeded(&quota) {
                    eprintln!("{path} already exceeds the quota");
                }
                print(&show::quotas(&[(path.clone(), quota.0, quota.1)], reach.json))
            }
            Err(quota::Failure::Told(why)) => Err(Failure::Told(why)),
            Err(quota::Failure::Trouble(trouble)) => Err(at(path)(trouble)),
        },
        QuotaAction::Delete { path, count, bytes, hard_count, hard_bytes } => {
            let named = quota::KEYS.iter().zip([count, bytes, hard_count, hard_bytes]);
            let keys: Vec<&str> = named.filter(|(_, is_named)| **is_named).map(|((_, key), _)| *key).collect();
            match quota::delete(connection, path, &keys).await.map_err(at(path))? {
                true => Ok(()),
                false => Err(Failure::Told(format!("{path} has no quota"))),
            }
        }
    }
}

async fn multi(connection: &mut Connection, reach: &ConnectionArgs, operations: &[MultiOperation]) -> SuccessOrFailure {
    let mut read = Vec::new();
    if operations.is_empty() {
        let text = given(None)?;
        let text = std::str::from_utf8(&text);
        let text = text.map_err(|_| Failure::Told("multi: input is not valid UTF-8; no operations were applied".to_owned()))?;
        for (at, line) in text.trim_start_matches('\u{feff}').lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            read.push(super::options::operation(line).map_err(|why| Failure::Told(format!("line {}: {why}", at + 1)))?);
        }
    }
    let ops: Vec<WriteOp> = operations.iter().chain(&read).map(write_of).collect();
    let paths: Vec<String> = ops.iter().map(|op| path_of(op).to_owned()).collect();
    let reply = connection.write(WriteOp::Multi(ops)).await.map_err(at("multi"))?;
    let ReplyBody::Answer(OpResponse::Multi(answers)) = reply else {
        return Err(Failure::Told(format!("multi: {}", super::calls::STRANGE)));
    };
    // Ops before the failed one have code 0, and later ones report a runtime inconsistency (Java: `DataTree.processTxn`).
    let failed = answers.iter().position(|answer| matches!(answer, MultiOpResult::Failed { code } if *code != 0));
    if let Some(index) = failed
        && let MultiOpResult::Failed { code } = answers[index]
    {
        let path = paths.get(index).map_or("", String::as_str);
        return Err(Failure::Told(format!("operation {} ({path}): {}; no operations were applied", index + 1, show::error(code))));
    }
    let created = answers.into_iter().filter_map(|answer| match answer {
        MultiOpResult::Done { answer: OpResponse::Created { path, .. }, .. } => Some(path),
        _ => None,
    });
    print(&show::names(&created.collect::<Vec<_>>(), reach.json))
}

fn write_of(operation: &MultiOperation) -> WriteOp {
    match operation.clone() {
        MultiOperation::Create(options) => creation(&options),
        MultiOperation::Set { path, data, version } => WriteOp::SetData { path, data: Some(data.into()), version },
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

async fn config(connection: &mut Connection, reach: &ConnectionArgs, options: &ConfigArgs) -> SuccessOrFailure {
    loop {
        let (data, stat) = connection.data(CONFIG, options.watch).await.map_err(at(CONFIG))?;
        let list = String::from_utf8_lossy(data.as_deref().unwrap_or_default()).into_owned();
        let text = if options.clients { for_clients(&list) } else { list };
        print(&show::list(&text, options.stat.then_some(&stat), reach.json))?;
        if !options.watch {
            return Ok(());
        }
        connection.event().await.map_err(at(CONFIG))?;
    }
}

async fn reconfig(connection: &mut Connection, reach: &ConnectionArgs, options: &ReconfigArgs) -> SuccessOrFailure {
    let joined = |words: &[String]| (!words.is_empty()).then(|| words.join(","));
    let wanted = ReconfigRequest {
        add: joined(&options.add),
        remove: joined(&options.remove),
        members: joined(&options.members),
        file: options.file.as_deref(),
        version: options.version.as_deref(),
    };
    let request = wanted.request().map_err(Failure::Told)?;
    let (list, stat) = connection.reconfigure(request).await.map_err(|trouble| match trouble {
        ClientError::Refused(code) if code == ErrorCode::Unimplemented.number() => {
            Failure::Told("reconfig is not supported by a standalone server".to_owned())
        }
        trouble => at("reconfig")(trouble),
    })?;
    print(&show::list(&String::from_utf8_lossy(&list), options.stat.then_some(&stat), reach.json))
}

fn at(path: &str) -> impl Fn(ClientError) -> Failure {
    move |trouble| Failure::Trouble(trouble, path.to_owned())
}

fn given(data: Option<&str>) -> Result<Bytes, Failure> {
    if let Some(data) = data {
        return Ok(Bytes::copy_from_slice(data.as_bytes()));
    }
    let mut read = Vec::new();
    std::io::stdin().read_to_end(&mut read).map_err(|error| Failure::Told(format!("cannot read standard input: {error}")))?;
    Ok(Bytes::from(read))
}

/// Writes to stdout. Fails if the reader has closed the pipe.
pub(super) fn print(text: &str) -> SuccessOrFailure {
    cli::text::write_stdout(text.as_bytes()).map_err(|error| Failure::Told(format!("cannot write to standard output: {error}")))
}
