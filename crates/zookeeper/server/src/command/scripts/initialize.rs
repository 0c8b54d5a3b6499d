//! `zkServer-initialize.sh`: creates empty data directories.

use super::super::container::create_data_dir;
use super::cannot;
use super::environment::{DataDirs, Environment};
use super::pid_file::PidFile;
use anyhow::{Context, bail};
use std::fs;
use std::io::{self, ErrorKind};
use std::process::ExitCode;
use storage::Disk;
use zookeeper_config::zk_env::is_same_dir;

const USAGE: &str = "usage: zkServer-initialize.sh <parameters>
  Optional parameters:
     -h, --help           Display this message
     --configfile=FILE    ZooKeeper config file
     --myid=#             Set the myid to be used, if any (1-255)
     --force              DELETE existing snapshots, transaction logs and myid
  Creates the version-2 directories, myid, and the initialize file that lets a server vote without data.
  Fails if data exists. --force fails if a server holds the directory's lock or is named in the pid file.";

pub(super) fn run(mut environment: Environment, arguments: &[String]) -> anyhow::Result<ExitCode> {
    let fail = |message: &str| {
        println!("{message}");
        Ok(ExitCode::FAILURE)
    };

    let mut id = None;
    let mut force = false;
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        let (name, inline) =
            argument.split_once('=').map_or((argument, None), |(name, value)| (name, Some(value)));
        let mut value = || {
            inline.or_else(|| arguments.next()).with_context(|| format!("{name} requires a value"))
        };
        match name {
            "--configfile" => environment.config = value()?.into(),
            "--myid" => id = Some(parse_id(value()?)?),
            "--force" if inline.is_none() => force = true,
            "-h" | "--help" => return fail(USAGE),
            _ => return fail(&format!("Unknown option: {argument}\n{USAGE}")),
        }
    }

    if !environment.config.exists() {
        return fail(&format!("Unable to find config file at {}", environment.config.display()));
    }
    let dirs = environment.data_dirs()?;
    if !force
        && let Some((name, dir)) =
            dirs.named().into_iter().find(|(_, dir)| dir.join("version-2").exists())
    {
        let dir = dir.display();
        return fail(&format!(
            "ZooKeeper {name} directory already exists at {dir} (or use --force to force \
             re-initialization)"
        ));
    }

    // A Java server takes no lock.
    if force && let Some(pid) = PidFile::locate(&environment)?.running_server()? {
        bail!("the server is running as process {}: stop it first", pid.as_raw_nonzero());
    }
    let lock = |dir| zookeeper_storage::lock_if_used(&Disk::real(dir)).map_err(anyhow::Error::msg);
    let _locks = (
        lock(&dirs.data)?,
        if is_same_dir(&dirs.data, &dirs.log) { None } else { lock(&dirs.log)? },
    );

    if force {
        println!("Force enabled, data/txnlog directories will be re-initialized");
    }
    create(&dirs, id)?;
    Ok(ExitCode::SUCCESS)
}

fn parse_id(text: &str) -> anyhow::Result<i64> {
    let id = text.parse().ok().filter(|&id| id >= 0);
    id.with_context(|| {
        format!("invalid --myid {text:?}: expected the number N of this server's server.N line")
    })
}

fn create(dirs: &DataDirs, id: Option<i64>) -> anyhow::Result<()> {
    let allow_missing =
        |error: io::Error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) };
    for dir in [&dirs.data, &dirs.log] {
        let myid = dir.join("myid");
        let version_dir = dir.join("version-2");
        fs::remove_file(&myid).or_else(allow_missing).map_err(cannot("remove", &myid))?;
        fs::remove_dir_all(&version_dir)
            .or_else(allow_missing)
            .map_err(cannot("remove", &version_dir))?;
        create_data_dir(dir).map_err(cannot("create", dir))?;
        storage::permissions::create_dir_all(&version_dir)
            .map_err(cannot("create", &version_dir))?;
    }
    let myid = dirs.data.join("myid");
    let marker = dirs.data.join("initialize");
    match id {
        Some(id) => {
            println!("Using myid of {id}");
            fs::write(&myid, format!("{id}\n")).map_err(cannot("write", &myid))?;
        }
        None => println!(
            "No myid provided, be sure to specify it in {} if using non-standalone",
            myid.display()
        ),
    }
    fs::write(&marker, "").map_err(cannot("write", &marker))
}
