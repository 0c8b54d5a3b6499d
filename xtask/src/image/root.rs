//! The image's root file system.

use super::{Release, empty_folder, make_folder, write};
use crate::peers;
use crate::shell::{quietly, read, root, run};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Debian release that the image is based on.
const SUITE: &str = "trixie";

/// The packages, each with the name prefixes of the files to take from it.
///
/// glibc is included because the release binary links against it. Name resolution thus works as everywhere else, and only one
/// binary needs testing. Manifests use `bash -c`, `sh -c` and `nc` for servers and probes, since the official ZooKeeper image
/// provides them.
const PACKAGES: [(&str, &[&str]); 8] = [
    ("libc6", &["ld-linux", "libc.so", "libm.so", "libpthread.so", "libdl.so", "librt.so", "libresolv.so"]),
    ("libgcc-s1", &["libgcc_s.so"]),
    // Needed only for its license, which libgcc-s1 refers to.
    ("gcc-14-base", &[]),
    ("libbsd0", &["libbsd.so"]),
    ("libmd0", &["libmd.so"]),
    ("netcat-openbsd", &["nc.openbsd"]),
    ("busybox-static", &["busybox"]),
    ("bash-static", &["bash-static"]),
];

/// Directories that Debian symlinks into `/usr`.
const MERGED: [&str; 4] = ["bin", "sbin", "lib", "lib64"];

/// Symlinks to the binary, named after the etcd and ZooKeeper tools.
const LINKS: [&str; 6] = ["etcd", "etcdctl", "etcdutl", "zookeeper", "zkCli.sh", "zkServer.sh"];

/// Directories owned by the `zookeeper` user, as in the official image.
pub(super) const ZOOKEEPERS: [&str; 4] = ["conf", "data", "datalog", "logs"];

/// Stages a minimal Debian system in `dir` and returns its package versions.
pub(super) fn of_debian(folder: &Path) -> Result<String, String> {
    for path in
        ["usr/bin", "usr/sbin", "usr/lib", "usr/lib64", "etc", "root", "run", "proc", "sys", "dev", "var", "tmp", "usr/share/doc"]
    {
        make_folder(&folder.join(path))?;
    }
    for name in MERGED {
        link(&format!("usr/{name}"), &folder.join(name))?;
    }
    fs::set_permissions(folder.join("tmp"), fs::Permissions::from_mode(0o1777)).map_err(|error| error.to_string())?;
    let names: Vec<&str> = PACKAGES.iter().map(|(name, _)| *name).collect();
    let downloads = empty_folder("downloads")?;
    peers::download(SUITE, &names, &downloads)?;
    let mut versions = Vec::new();
    for (package, wanted) in PACKAGES {
        let file = find(&downloads, |name| name.starts_with(&format!("{package}_")))?;
        versions.push(read(Command::new("dpkg-deb").args(["--show", "--showformat=${Package}=${Version}"]).arg(&file))?);
        let unpacked = empty_folder("package")?;
        quietly(Command::new("dpkg").arg("-x").arg(&file).arg(&unpacked))?;
        take(&unpacked, &unpacked, wanted, folder)?;
        let doc = format!("usr/share/doc/{package}");
        if unpacked.join(&doc).is_symlink() {
            copy(&unpacked.join(&doc), &folder.join(&doc))?;
            continue;
        }
        make_folder(&folder.join(&doc))?;
        copy(&unpacked.join(&doc).join("copyright"), &folder.join(&doc).join("copyright"))?;
    }
    let bin = folder.join("usr/bin");
    // BusyBox's shell would use its built-in nc, which lacks -z, -q and -N.
    let others = [("bash", "bash-static"), ("sh", "bash-static"), ("nc", "nc.openbsd")];
    others.iter().try_for_each(|(name, target)| link(target, &bin.join(name)))?;
    let names = read(Command::new(bin.join("busybox")).arg("--list"))?;
    for name in names.lines().filter(|name| *name != "busybox" && others.iter().all(|(other, _)| name != other)) {
        link("busybox", &bin.join(name))?;
    }
    settings(folder)?;
    Ok(versions.join(" "))
}

/// Copies the matching files of a package, preserving their paths.
fn take(package: &Path, folder: &Path, wanted: &[&str], into: &Path) -> Result<(), String> {
    for entry in fs::read_dir(folder).map_err(|error| format!("cannot read {}: {error}", folder.display()))?.flatten() {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if path.is_dir() && !path.is_symlink() {
            take(package, &path, wanted, into)?;
        } else if wanted.iter().any(|wanted| name.starts_with(wanted)) && !path.to_string_lossy().contains("/share/") {
            let place = into.join(path.strip_prefix(package).map_err(|error| error.to_string())?);
            make_folder(place.parent().ok_or("file path has no parent directory")?)?;
            copy(&path, &place)?;
        }
    }
    Ok(())
}

/// Writes the user, group and name resolution files.
fn settings(folder: &Path) -> Result<(), String> {
    let users =
        "root:x:0:0:root:/root:/bin/sh\nzookeeper:x:1000:1000::/data:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/false\n";
    write(&folder.join("etc/passwd"), users)?;
    write(&folder.join("etc/group"), "root:x:0:\nzookeeper:x:1000:\nnogroup:x:65534:\n")?;
    // Container engines replace this file.
    write(&folder.join("etc/hosts"), "127.0.0.1 localhost\n::1 localhost ip6-localhost\n")?;
    write(&folder.join("etc/nsswitch.conf"), "passwd: files\ngroup: files\nhosts: files dns\n")
}

/// Stages the binary, its symlinks and both servers' directories in `dir`.
pub(super) fn of_quorate(binary: &Path, folder: &Path) -> Result<(), String> {
    let bin = folder.join("usr/local/bin");
    make_folder(&bin)?;
    copy(binary, &bin.join("quorate"))?;
    fs::set_permissions(bin.join("quorate"), fs::Permissions::from_mode(0o755)).map_err(|error| error.to_string())?;
    LINKS.iter().try_for_each(|name| link("quorate", &bin.join(name)))?;
    link("usr/local/bin/quorate", &folder.join("docker-entrypoint.sh"))?;
    for path in ["var/etcd", "var/lib/etcd"].iter().chain(&ZOOKEEPERS) {
        make_folder(&folder.join(path))?;
        // World-writable like /tmp, so that the container can run as any user.
        fs::set_permissions(folder.join(path), fs::Permissions::from_mode(0o1777)).map_err(|error| error.to_string())?;
    }
    let doc = folder.join("usr/share/doc/quorate");
    make_folder(&doc)?;
    copy(&root().join("LICENSE"), &doc.join("copyright"))
}

/// Packs a reproducible layer: sorted by name, with the commit's timestamp. `zookeeper_dirs` are owned by that user, and the rest
/// by root.
pub(super) fn layer(release: &Release, part: &str, zookeepers: &[&str]) -> Result<PathBuf, String> {
    let parts = root().join("target/image/parts");
    let archive = parts.join(format!("{part}.tar"));
    let folder = parts.join(part);
    let pack = |mode: &str, owner: u32| {
        let mut tar = Command::new("tar");
        tar.args([mode, "--sort=name", "--format=gnu", "--numeric-owner", &format!("--mtime=@{}", release.seconds)]);
        tar.args([format!("--owner={owner}"), format!("--group={owner}")]);
        tar.arg("--file").arg(&archive).arg("--directory").arg(&folder).env("LC_ALL", "C");
        tar
    };
    let others = names(&folder)?.into_iter().filter(|name| !zookeepers.contains(&name.as_str()));
    run(pack("--create", 0).args(others))?;
    if !zookeepers.is_empty() {
        run(pack("--append", 1000).args(zookeepers))?;
    }
    Ok(archive)
}

fn names(folder: &Path) -> Result<Vec<String>, String> {
    let entries = fs::read_dir(folder).map_err(|error| format!("cannot read {}: {error}", folder.display()))?;
    let mut names: Vec<String> = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

fn find(folder: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<PathBuf, String> {
    let name = names(folder)?.into_iter().find(|name| is_wanted(name));
    name.map(|name| folder.join(name)).ok_or_else(|| format!("a package is missing in {}", folder.display()))
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    quietly(Command::new("cp").args(["--no-dereference", "--preserve=mode,links"]).arg(from).arg(to))
}

fn link(target: &str, place: &Path) -> Result<(), String> {
    symlink(target, place).map_err(|error| format!("cannot link {}: {error}", place.display()))
}
