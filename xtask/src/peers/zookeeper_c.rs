//! Builds ZooKeeper's multithreaded C client from Debian's source package, because Debian's binary
//! package has no TLS.
//!
//! ```text
//!   target/peers/zookeeper-c-3.9.3/source/              ZooKeeper's source tree
//!   target/peers/zookeeper-c-3.9.3/generated/           config.h and the message types
//!   target/peers/zookeeper-c-3.9.3/usr/                 OpenSSL's headers and static libraries
//!   target/peers/zookeeper-c-3.9.3/libzookeeper_mt.a
//! ```

use super::apt::Apt;
use super::{commit_staging, create_dir, peer_dir, staging_dir};
use crate::shell::run_quiet;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const NAME: &str = "zookeeper-c-3.9.3";
const VERSION: &str = "3.9.3";
const CLIENT: &str = "source/zookeeper-client/zookeeper-client-c";
const LIBRARY: &str = "libzookeeper_mt.a";

/// The oldest supported Debian release provides OpenSSL, so that it links with the libc of every
/// host.
const OPENSSL_VERSION: &str = "3.0";

const SOURCES: [&str; 8] = [
    "zookeeper",
    "recordio",
    "zk_log",
    "zk_hashtable",
    "addrvec",
    "mt_adaptor",
    "hashtable/hashtable",
    "hashtable/hashtable_itr",
];

/// The results of ZooKeeper's `configure` on Linux.
const CONFIG: &str = "\
#define HAVE_ARPA_INET_H 1
#define HAVE_GETPWUID_R 1
#define HAVE_GETCWD 1
#define HAVE_GETHOSTNAME 1
#define HAVE_GETLOGIN 1
#define HAVE_GETUID 1
#define HAVE_NETDB_H 1
#define HAVE_NETINET_IN_H 1
#define HAVE_POLL 1
#define HAVE_SYS_SOCKET_H 1
#define HAVE_SYS_TIME_H 1
#define HAVE_SYS_UTSNAME_H 1
#define HAVE_UNISTD_H 1
#define PACKAGE_STRING \"zookeeper C client 3.9.3\"
#define POLL_NFDS_TYPE nfds_t
#define SOCK_CLOEXEC_ENABLED 1
#define ZOO_IPV6_ENABLED 1
";

/// Builds the library. Requires Java and ZooKeeper's jars, which generate the message types.
pub(crate) fn fetch() -> Result<()> {
    if !peer_dir(NAME).join(LIBRARY).is_file() {
        println!(
            "peers: building ZooKeeper's C client {VERSION} from the source package of Debian \
             trixie"
        );
        let staging = staging_dir(NAME)?;
        Apt::open_sources("trixie")?.unpack_source(
            VERSION,
            "zookeeper",
            &staging.join("source"),
        )?;
        Apt::open("bookworm")?.unpack(OPENSSL_VERSION, &["libssl-dev"], &staging)?;
        generate(&staging)?;
        compile(&staging)?;
        commit_staging(NAME)?;
    }
    println!("peers: ZooKeeper's C client is ready at {}", peer_dir(NAME).join(LIBRARY).display());
    Ok(())
}

/// Returns the compiler flags for a program that uses the library.
pub(crate) fn compiler_flags() -> Vec<String> {
    compiler_flags_in(&peer_dir(NAME))
}

/// Returns the static libraries that such a program links, in order.
pub(crate) fn libraries() -> [PathBuf; 3] {
    let dir = peer_dir(NAME);
    let openssl = dir.join("usr/lib").join(multiarch());
    [dir.join(LIBRARY), openssl.join("libssl.a"), openssl.join("libcrypto.a")]
}

fn generate(dir: &Path) -> Result<()> {
    let generated = dir.join("generated");
    create_dir(&generated)?;
    fs::write(generated.join("config.h"), CONFIG).context("cannot write config.h")?;

    let mut jute = Command::new(peer_dir("java").join("bin/java"));
    jute.arg("-cp")
        .arg(peer_dir(&format!("zookeeper-{VERSION}")).join("usr/share/java/zookeeper-jute.jar"));
    jute.args(["org.apache.jute.compiler.generated.Rcc", "-l", "c"]);
    run_quiet(
        jute.arg(dir.join("source/zookeeper-jute/src/main/resources/zookeeper.jute"))
            .current_dir(generated),
    )
}

fn compile(dir: &Path) -> Result<()> {
    let objects = dir.join("objects");
    create_dir(&objects)?;
    let mut cc = Command::new("cc");
    cc.args(["-c", "-w"]).args(compiler_flags_in(dir)).arg(dir.join("generated/zookeeper.jute.c"));
    run_quiet(
        cc.args(SOURCES.map(|name| dir.join(CLIENT).join(format!("src/{name}.c"))))
            .current_dir(&objects),
    )?;

    let files =
        fs::read_dir(&objects).with_context(|| format!("cannot read {}", objects.display()))?;
    run_quiet(
        Command::new("ar")
            .arg("rcs")
            .arg(dir.join(LIBRARY))
            .args(files.flatten().map(|file| file.path())),
    )
}

fn compiler_flags_in(dir: &Path) -> Vec<String> {
    let includes = [
        &format!("{CLIENT}/include"),
        "generated",
        "usr/include",
        &format!("usr/include/{}", multiarch()),
    ];
    let includes = includes.map(|include| format!("-I{}", dir.join(include).display()));
    ["-pthread", "-D_GNU_SOURCE", "-DTHREADED", "-DHAVE_OPENSSL_H"]
        .map(str::to_owned)
        .into_iter()
        .chain(includes)
        .collect()
}

/// Debian's name for the directories of the host's architecture.
fn multiarch() -> String {
    format!("{}-linux-gnu", std::env::consts::ARCH)
}
