//! Fetches two versions of Java ZooKeeper, and Curator, each with its dependencies on a separate
//! classpath.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::Path;

/// A directory of jars.
struct Bundle {
    name: &'static str,
    version: &'static str,
    suite: &'static str,
    /// The packages specific to this bundle. The first must match `version`.
    packages: &'static [&'static str],
    jars: &'static [&'static str],
}

const BUNDLES: [Bundle; 3] = [
    Bundle {
        name: "zookeeper",
        version: "3.9.3",
        suite: "trixie",
        packages: &["libzookeeper-java"],
        jars: &[],
    },
    Bundle {
        name: "zookeeper",
        version: "3.8.0",
        suite: "bookworm",
        packages: &["libzookeeper-java"],
        jars: &[],
    },
    Bundle {
        name: "curator",
        version: "5.7.1",
        suite: "trixie",
        packages: &[
            "libcurator-recipes-java",
            "libcurator-framework-java",
            "libcurator-client-java",
            "libguava-java",
            "libzookeeper-java",
        ],
        jars: &["curator-recipes", "curator-framework", "curator-client", "guava"],
    },
];

/// Dependencies common to all bundles.
const PACKAGES: [&str; 12] = [
    "libcommons-cli-java",
    "libcommons-io-java",
    "libdropwizard-metrics-java",
    "libjackson2-annotations-java",
    "libjackson2-core-java",
    "libjackson2-databind-java",
    // For the AdminServer.
    "libjetty9-java",
    "libservlet-api-java",
    "libjctools-java",
    "libnetty-java",
    "libslf4j-java",
    "libsnappy-java",
];

/// Jars common to all bundles. slf4j-simple logs to stderr and is configured by system properties.
const JARS: [&str; 28] = [
    "zookeeper",
    "zookeeper-jute",
    "slf4j-api",
    "slf4j-simple",
    "netty-buffer",
    "netty-codec",
    "netty-common",
    "netty-handler",
    "netty-resolver",
    "netty-transport",
    "netty-transport-native-epoll",
    "netty-transport-native-unix-common",
    "jctools-core",
    "commons-cli",
    "commons-io",
    "metrics-core",
    "snappy-java",
    "jackson-annotations",
    "jackson-core",
    "jackson-databind",
    "jetty9-http",
    "jetty9-io",
    "jetty9-security",
    "jetty9-server",
    "jetty9-servlet",
    "jetty9-util",
    "jetty9-util-ajax",
    "servlet-api",
];

pub(super) fn fetch() -> Result<()> {
    for bundle in &BUNDLES {
        let name = format!("{}-{}", bundle.name, bundle.version);
        if !peer_dir(&name).join("classpath").is_file() {
            println!(
                "peers: fetching {} {} from Debian {}",
                bundle.name, bundle.version, bundle.suite
            );
            let staging = staging_dir(&name)?;
            let packages: Vec<&str> = bundle.packages.iter().chain(&PACKAGES).copied().collect();
            Apt::open(bundle.suite)?.unpack(bundle.version, &packages, &staging)?;
            write_classpath(&staging, bundle)?;
            commit_staging(&name)?;
        }
        println!(
            "peers: {} {} is ready at {}",
            bundle.name,
            bundle.version,
            peer_dir(&name).display()
        );
    }
    Ok(())
}

/// Writes one jar path per line, relative to `dir`.
fn write_classpath(dir: &Path, bundle: &Bundle) -> Result<()> {
    let mut lines = String::new();
    for jar in bundle.jars.iter().chain(&JARS) {
        let path = format!("usr/share/java/{jar}.jar");
        if !dir.join(&path).is_file() {
            bail!(
                "peers: the packages for {} {} do not contain {path}",
                bundle.name,
                bundle.version
            );
        }
        lines.push_str(&path);
        lines.push('\n');
    }
    fs::write(dir.join("classpath"), lines)
        .with_context(|| format!("cannot write {}/classpath", dir.display()))
}
