//! The image's root file system.

use super::{Release, create_dir, empty_dir, write};
use crate::peers::{self, qemu};
use crate::release::Architecture;
use crate::shell::{read, root, run, run_quiet};
use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Debian release that the image is based on.
const SUITE: &str = "trixie";

/// The packages, each with the name prefixes of the files to take from it.
///
/// glibc is included because the release binary links against it. Name resolution thus works as
/// everywhere else, and only one binary needs testing. Manifests use `bash -c`, `sh -c` and `nc`
/// for servers and probes, since the official ZooKeeper image provides them.
const PACKAGES: [(&str, &[&str]); 9] = [
    (
        "libc6",
        &[
            "ld-linux",
            "libc.so",
            "libm.so",
            "libpthread.so",
            "libdl.so",
            "librt.so",
            "libresolv.so",
        ],
    ),
    ("libgcc-s1", &["libgcc_s.so"]),
    // Needed only for its license, which libgcc-s1 refers to.
    ("gcc-14-base", &[]),
    ("libbsd0", &["libbsd.so"]),
    ("libmd0", &["libmd.so"]),
    ("netcat-openbsd", &["nc.openbsd"]),
    ("busybox-static", &["busybox"]),
    ("bash-static", &["bash-static"]),
    // The public CAs, for a backup to S3. The package's own files are replaced by one bundle.
    ("ca-certificates", &[]),
];

/// Directories that Debian symlinks into `/usr`.
const MERGED_USR_DIRS: [&str; 4] = ["bin", "sbin", "lib", "lib64"];

/// Hard links to the binary. Kubespray extracts etcd's tools with `docker cp`, which does not
/// follow a symbolic link.
const HARD_LINKS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];
/// Symbolic links to the binary.
const LINKS: [&str; 5] =
    ["zookeeper", "zkCli.sh", "zkServer.sh", "zkCleanup.sh", "zkServer-initialize.sh"];

/// Directories owned by the `zookeeper` user, as in the official image.
pub(super) const ZOOKEEPER_DIRS: [&str; 4] = ["conf", "data", "datalog", "logs"];

/// Stages a minimal Debian system in `dir` and returns its package versions.
pub(super) fn stage_debian(architecture: Architecture, dir: &Path) -> Result<String> {
    for path in [
        "usr/bin",
        "usr/sbin",
        "usr/lib",
        "usr/lib64",
        "etc",
        "root",
        "run",
        "proc",
        "sys",
        "dev",
        "var",
        "tmp",
        "usr/share/doc",
    ] {
        create_dir(&dir.join(path))?;
    }
    for name in MERGED_USR_DIRS {
        link(&format!("usr/{name}"), &dir.join(name))?;
    }
    fs::set_permissions(dir.join("tmp"), fs::Permissions::from_mode(0o1777))?;
    let names: Vec<&str> = PACKAGES.iter().map(|(name, _)| *name).collect();
    let downloads = empty_dir("downloads")?;
    peers::download(SUITE, architecture, &names, &downloads)?;
    let mut versions = Vec::new();
    for (package, wanted) in PACKAGES {
        let file = find(&downloads, |name| name.starts_with(&format!("{package}_")))?;
        versions.push(read(
            Command::new("dpkg-deb")
                .args(["--show", "--showformat=${Package}=${Version}"])
                .arg(&file),
        )?);
        let unpacked = empty_dir("package")?;
        run_quiet(Command::new("dpkg").arg("-x").arg(&file).arg(&unpacked))?;
        copy_matching(&unpacked, &unpacked, wanted, dir)?;
        if package == "ca-certificates" {
            write_ca_bundle(&unpacked.join("usr/share/ca-certificates/mozilla"), dir)?;
        }
        let doc = format!("usr/share/doc/{package}");
        if unpacked.join(&doc).is_symlink() {
            copy(&unpacked.join(&doc), &dir.join(&doc))?;
            continue;
        }
        create_dir(&dir.join(&doc))?;
        copy(&unpacked.join(&doc).join("copyright"), &dir.join(&doc).join("copyright"))?;
    }
    let bin = dir.join("usr/bin");
    // BusyBox's shell would use its built-in nc, which lacks -z, -q and -N.
    let overrides = [("bash", "bash-static"), ("sh", "bash-static"), ("nc", "nc.openbsd")];
    overrides.iter().try_for_each(|(name, target)| link(target, &bin.join(name)))?;
    let names = read(qemu::command(architecture, &bin.join("busybox"))?.arg("--list"))?;
    for name in names
        .lines()
        .filter(|name| *name != "busybox" && overrides.iter().all(|(other, _)| name != other))
    {
        link("busybox", &bin.join(name))?;
    }
    write_etc_files(dir)?;
    Ok(versions.join(" "))
}

/// Copies the matching files of a package, preserving their paths.
fn copy_matching(package: &Path, dir: &Path, wanted: &[&str], into: &Path) -> Result<()> {
    for entry in
        fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?.flatten()
    {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if path.is_dir() && !path.is_symlink() {
            copy_matching(package, &path, wanted, into)?;
        } else if wanted.iter().any(|wanted| name.starts_with(wanted))
            && !path.to_string_lossy().contains("/share/")
        {
            let destination = into.join(path.strip_prefix(package)?);
            create_dir(destination.parent().context("file path has no parent directory")?)?;
            copy(&path, &destination)?;
        }
    }
    Ok(())
}

/// Concatenates the certificates in `source`, as `update-ca-certificates` does.
fn write_ca_bundle(source: &Path, dir: &Path) -> Result<()> {
    let mut bundle = String::new();
    for name in names(source)? {
        let pem = fs::read_to_string(source.join(&name))
            .with_context(|| format!("cannot read {name}"))?;
        bundle.extend([pem.trim_end(), "\n"]);
    }
    create_dir(&dir.join("etc/ssl/certs"))?;
    write(&dir.join("etc/ssl/certs/ca-certificates.crt"), &bundle)
}

/// Writes the user, group and name resolution files.
fn write_etc_files(dir: &Path) -> Result<()> {
    let users = "root:x:0:0:root:/root:/bin/sh\nzookeeper:x:1000:1000::/data:/bin/sh\n\
         nobody:x:65534:65534::/nonexistent:/bin/false\n";
    write(&dir.join("etc/passwd"), users)?;
    write(&dir.join("etc/group"), "root:x:0:\nzookeeper:x:1000:\nnogroup:x:65534:\n")?;
    // Container engines replace this file.
    write(&dir.join("etc/hosts"), "127.0.0.1 localhost\n::1 localhost ip6-localhost\n")?;
    write(&dir.join("etc/nsswitch.conf"), "passwd: files\ngroup: files\nhosts: files dns\n")
}

/// Stages the binary, its links and both servers' directories in `dir`.
pub(super) fn stage_quorate(binary: &Path, dir: &Path) -> Result<()> {
    let bin = dir.join("usr/local/bin");
    create_dir(&bin)?;
    copy(binary, &bin.join("quorate"))?;
    fs::set_permissions(bin.join("quorate"), fs::Permissions::from_mode(0o755))?;
    LINKS.iter().try_for_each(|name| link("quorate", &bin.join(name)))?;
    for name in HARD_LINKS {
        fs::hard_link(bin.join("quorate"), bin.join(name))
            .with_context(|| format!("cannot link {name}"))?;
    }
    link("usr/local/bin/quorate", &dir.join("docker-entrypoint.sh"))?;
    for path in ["var/etcd", "var/lib/etcd"].iter().chain(&ZOOKEEPER_DIRS) {
        create_dir(&dir.join(path))?;
        // World-writable like /tmp, so that the container can run as any user.
        fs::set_permissions(dir.join(path), fs::Permissions::from_mode(0o1777))?;
    }
    let doc = dir.join("usr/share/doc/quorate");
    create_dir(&doc)?;
    copy(&root().join("LICENSE"), &doc.join("copyright"))
}

/// Packs a reproducible layer: sorted by name, with the commit's timestamp. `zookeeper_dirs` are
/// owned by that user, and the rest by root.
pub(super) fn layer(release: &Release, part: &str, zookeeper_dirs: &[&str]) -> Result<PathBuf> {
    let parts = root().join("target/image/parts");
    let archive = parts.join(format!("{part}.tar"));
    let dir = parts.join(part);
    let pack = |mode: &str, owner: u32| {
        let mut tar = Command::new("tar");
        tar.args([
            mode,
            "--sort=name",
            "--format=gnu",
            "--numeric-owner",
            &format!("--mtime=@{}", release.time),
        ]);
        tar.args([format!("--owner={owner}"), format!("--group={owner}")]);
        tar.arg("--file").arg(&archive).arg("--directory").arg(&dir).env("LC_ALL", "C");
        tar
    };
    let root_owned =
        names(&dir)?.into_iter().filter(|name| !zookeeper_dirs.contains(&name.as_str()));
    run(pack("--create", 0).args(root_owned))?;
    if !zookeeper_dirs.is_empty() {
        run(pack("--append", 1000).args(zookeeper_dirs))?;
    }
    Ok(archive)
}

pub(super) fn names(dir: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

fn find(dir: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<PathBuf> {
    let name = names(dir)?.into_iter().find(|name| is_wanted(name));
    name.map(|name| dir.join(name))
        .with_context(|| format!("a package is missing in {}", dir.display()))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    run_quiet(
        Command::new("cp").args(["--no-dereference", "--preserve=mode,links"]).arg(from).arg(to),
    )
}

fn link(target: &str, destination: &Path) -> Result<()> {
    symlink(target, destination).with_context(|| format!("cannot link {}", destination.display()))
}
