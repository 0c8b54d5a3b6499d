//! Version and build information.

use cli::version::ZOOKEEPER;
use std::process::ExitCode;

/// Whether the arguments are `--version --verbose`.
pub(crate) fn is_requested(arguments: &[String]) -> bool {
    let has = |long: &str, short: &str| {
        arguments.iter().any(|argument| argument == long || argument == short)
    };
    arguments.len() == 2 && has("--version", "-V") && has("--verbose", "-v")
}

/// Prints the build details that a bug report should include.
pub(crate) fn print_verbose() -> ExitCode {
    println!("quorate {}", env!("CARGO_PKG_VERSION"));
    // Set only for release builds. Other builds may contain uncommitted changes.
    let commit = option_env!("QUORATE_COMMIT").unwrap_or("not recorded (not a release build)");
    let optimized = if cfg!(debug_assertions) { "with assertions" } else { "optimized" };
    let platform = format!(
        "{}-{} with {}, {optimized}",
        std::env::consts::ARCH,
        std::env::consts::OS,
        env!("QUORATE_LIBC")
    );
    for (name, value) in [
        ("commit", commit),
        ("compiler", env!("QUORATE_COMPILER")),
        ("platform", &platform),
        ("features", "all (included in every build)"),
        ("etcd API", etcd_wire::version::SERVER),
        ("ZooKeeper API", ZOOKEEPER),
    ] {
        println!("  {name:<22}{value}");
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    #[test]
    fn version_line_names_the_etcd_version_that_the_server_reports() {
        assert_eq!(cli::version::ETCD, etcd_wire::version::SERVER);
    }
}
