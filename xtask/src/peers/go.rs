//! Fetches Go, go-zookeeper and etcd's clientv3. Debian packages Go libraries as source, for GOPATH
//! mode.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::Result;
use std::process::Command;

const NAME: &str = "go-1.24";
const VERSION: &str = "1.24";
const GO: &str = "usr/lib/go-1.24/bin/go";

/// The toolchain, both clients, and the packages that clientv3 imports.
const PACKAGES: [&str; 17] = [
    "golang-1.24-go",
    "golang-1.24-src",
    "golang-github-go-zookeeper-zk-dev",
    "golang-etcd-server-dev",
    "golang-github-coreos-go-semver-dev",
    "golang-github-coreos-go-systemd-dev",
    "golang-github-gogo-protobuf-dev",
    "golang-github-golang-protobuf-1-5-dev",
    "golang-go.uber-atomic-dev",
    "golang-go.uber-multierr-dev",
    "golang-go.uber-zap-dev",
    "golang-golang-x-net-dev",
    "golang-golang-x-sys-dev",
    "golang-golang-x-text-dev",
    "golang-google-genproto-dev",
    "golang-google-grpc-dev",
    "golang-google-protobuf-dev",
];

/// Unpacks the packages into `target/peers/go-1.24`.
pub(crate) fn fetch() -> Result<()> {
    if !peer_dir(NAME).join(GO).is_file() {
        println!("peers: fetching Go {VERSION}, go-zookeeper and clientv3 from Debian trixie");
        Apt::open("trixie")?.unpack(VERSION, &PACKAGES, &staging_dir(NAME)?)?;
        commit_staging(NAME)?;
    }
    println!("peers: Go {VERSION} is ready at {}", peer_dir(NAME).join(GO).display());
    Ok(())
}

/// Returns a `go` command that uses only the fetched packages, and none of the user's settings or
/// caches.
pub(crate) fn command() -> Command {
    let dir = peer_dir(NAME);
    let mut go = Command::new(dir.join(GO));
    go.env("GOPATH", dir.join("usr/share/gocode"))
        .env("GOCACHE", dir.join("cache"))
        .env_remove("GOROOT")
        .env_remove("GOFLAGS");
    go.envs([
        ("GO111MODULE", "off"),
        ("GOENV", "off"),
        ("GOTOOLCHAIN", "local"),
        ("CGO_ENABLED", "0"),
    ]);
    go
}

pub(crate) fn gofmt() -> Command {
    Command::new(peer_dir(NAME).join(GO).with_file_name("gofmt"))
}
