//! Generates `crates/etcd/wire/src/pb` from etcd's .proto files. `messages check` verifies the
//! checked-in code, and `messages write` regenerates it.

mod services;

use prost::Message;
use prost_build::{Config, Module};
use services::Services;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const FILES: [&str; 6] = [
    "raft_internal.proto",
    "raftpb.proto",
    "leasepb.proto",
    "v3lockpb.proto",
    "v3electionpb.proto",
    HEALTH,
];

/// Defined by gRPC, not by etcd.
const HEALTH: &str = "health.proto";

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(3)
        .ok_or("cannot find the repository root")?;
    let dir = root.join("crates/etcd/wire/src/pb");
    let mut sources = BTreeMap::<PathBuf, String>::new();
    let (modules, descriptors) = generate(&root.join("crates/etcd/wire/proto"))?;
    for (name, text) in modules {
        split(&dir.join(name), &text, &mut sources);
    }
    let mut files = BTreeMap::from([(dir.join("descriptors.bin"), descriptors)]);
    for (path, text) in sources {
        files.insert(path, format(root, &text)?.into_bytes());
    }
    match std::env::args().nth(1).as_deref() {
        Some("write") => write(&dir, &files),
        Some("check") => check(&dir, &files),
        _ => Err("usage: messages check|write".into()),
    }
}

fn write(dir: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) -> Result<(), Box<dyn Error>> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    for (path, content) in files {
        fs::create_dir_all(path.parent().ok_or("output path has no parent directory")?)?;
        fs::write(path, content)?;
    }
    Ok(())
}

fn check(dir: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) -> Result<(), Box<dyn Error>> {
    let mut tracked = BTreeMap::new();
    read(dir, &mut tracked)?;
    let differ = |path: &&PathBuf| tracked.get(*path) != files.get(*path);
    let differing: BTreeSet<&PathBuf> = files.keys().chain(tracked.keys()).filter(differ).collect();
    if differing.is_empty() {
        Ok(())
    } else {
        Err(format!("generated files are out of date: {differing:?}; run `cargo xtask fix`").into())
    }
}

/// Rust source by module name.
type Sources = BTreeMap<String, String>;

/// Returns one Rust module per .proto file, and the encoded file descriptor set.
fn generate(dir: &Path) -> Result<(Sources, Vec<u8>), Box<dyn Error>> {
    let mut config = Config::new();
    // Decode keys and values as zero-copy slices of the receive buffer.
    config
        .bytes(["."])
        .service_generator(Box::new(Services::default()))
        .protoc_executable(protoc_bin_vendored::protoc_bin_path()?);
    let mut parts = Vec::new();
    let mut requests = Vec::new();
    let mut descriptor_set = config.load_fds(&FILES, &[dir])?;
    let files = descriptor_set.file.clone();
    // Strip comments and source locations.
    descriptor_set.file.iter_mut().for_each(|file| file.source_code_info = None);
    for file in files {
        let name = file.name().trim_end_matches(".proto").to_owned();
        if name != file.package() && file.name() != HEALTH {
            parts.push((name.clone(), file.package().to_owned()));
        }
        requests.push((Module::from_parts([name]), file));
    }
    let generated = config.generate(requests)?;
    let mut sources: Sources =
        generated.into_iter().map(|(name, text)| (name.to_string(), text)).collect();
    descriptor_set.file.retain(|file| file.name() != HEALTH);
    // Expose a package that spans several files as one module.
    for (part, package) in parts {
        sources.entry(part.clone()).or_default().push_str(&format!("use super::{package}::*;\n"));
        sources.entry(package).or_default().push_str(&format!("pub use super::{part}::*;\n"));
    }
    Ok((sources, descriptor_set.encode_to_vec()))
}

/// Moves each inline module to a separate file.
fn split(module: &Path, text: &str, files: &mut BTreeMap<PathBuf, String>) {
    let mut outer = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some(name) = line.strip_prefix("pub mod ").and_then(|rest| rest.strip_suffix(" {"))
        else {
            outer.extend([line, "\n"]);
            continue;
        };
        outer.push_str(&format!("pub mod {name};\n"));
        let inner =
            lines.by_ref().take_while(|line| *line != "}").flat_map(|line| [line, "\n"]).collect();
        files.insert(module.join(name).with_extension("rs"), inner);
    }
    files.insert(module.with_extension("rs"), outer);
}

/// Formats `text` as `cargo fmt` would.
fn format(root: &Path, text: &str) -> Result<String, Box<dyn Error>> {
    let mut rustfmt = Command::new("rustfmt")
        .args(["--edition", "2024", "--config-path"])
        .arg(root)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| {
            format!(
                "failed to run rustfmt (install it with `rustup component add rustfmt`): {error}"
            )
        })?;
    rustfmt.stdin.take().expect("stdin is piped").write_all(text.as_bytes())?;
    let output = rustfmt.wait_with_output()?;
    if output.status.success() {
        Ok(String::from_utf8(output.stdout)?)
    } else {
        Err("rustfmt rejected the generated code".into())
    }
}

/// Reads all files under a directory, recursively.
fn read(dir: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) -> Result<(), Box<dyn Error>> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            read(&path, files)?;
        } else {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(())
}
