//! Project automation: `cargo xtask <command>`.
//!
//! Written in Rust, so that a fresh clone needs only cargo. `test` and `prove` never modify tracked files; `fix`, `bench` and
//! `mutants save` do.

mod bench;
mod chart;
mod compiler;
mod corruption;
mod deny;
mod dist;
mod faults;
mod fuzz;
mod image;
mod incidents;
mod lint;
mod messages;
mod mutants;
mod other_builds;
mod peers;
mod prove;
mod publish;
mod release;
mod release_config;
mod release_tests;
mod screenshots;
mod script_lint;
mod search;
mod shell;
mod sites;
mod stages;
mod standalone;
mod test;
mod tidy;

use stages::Stages;
use std::ffi::OsString;
use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <command>

  test [NAME]…
           run the tests that need only Rust and a C compiler, or those whose names contain NAME
  test --all
           run all pre-merge checks: lints, all tests (including those against upstream servers and clients),
           and three minutes of simulation
  prove    run all stages of release qualification, which takes hours
  prove --resume
           repeat `prove` without the stages that have passed on this commit
  prove STAGE…
           run only these stages, of which the last may have options; QUORATE_TEST_BINARY selects the binary under test
  prove [checks | clients | ipv6 | incidents | random-incidents | sectors | fuzz | failover | stability]…
           `test --all` with an hour of simulation; the Rust clients; IPv6-only hosts; the incidents; per-sector
           corruption; libFuzzer; the failover benchmarks; impairments that must cause no election
  prove upgrades
           build each earlier release, and upgrade its clusters
  prove architectures [--binary FILE]
           mix x86-64 and arm64 members under QEMU; FILE is the binary of the other architecture
  prove [kubernetes | clickhouse | flink]…
           run only these applications on Quorate; needs root, and micromamba for Kubernetes
  prove corruption [--trials 200] [--seed 1] [--jobs 4] [--servers etcd,zookeeper] [--files all|data] [--binary FILE]
           damage the files of real clusters under load and tabulate the outcomes; --servers also accepts
           go-etcd and java-zookeeper
  prove faults [--products etcd,zookeeper] [--seed 1] [--seconds 3600] [--only FAULT,…] [--binary FILE]
           run the same faults on Quorate, the original and a mixed cluster, and compare what real clients see;
           uses a release build of HEAD unless `--binary` is given; needs root, iproute2, nftables and strace
  prove elections
           fail leaders under real clients, which must not notice; needs root and iproute2
  prove sites
           lose either of two sites with a distant tie-breaker, and print the latencies; uses a release build of HEAD
           unless QUORATE_TEST_BINARY is set; needs root and iproute2
  prove backup
           restore random points of a continuous backup from a directory and from S3; needs micromamba
  prove chart [--binary FILE] [--jobs 6] [--list] [GROUP | SCENARIO | GROUP/SCENARIO]…
           install, scale, upgrade, damage and restore releases of the Helm chart on a real control plane; uses a
           release build of HEAD unless `--binary` is given; needs root, iproute2, openssl and micromamba
  prove diagnosis
           stage incidents that `quorate status` and the status page must name; needs root, iproute2 and nftables
  prove release [--binary FILE]
           run the process tests on the binary that `dist` builds from HEAD, or on FILE
  prove mutants
           apply mutants/*.patch to a copy of the source, and check that the tests find each deliberate bug
  mutants check | apply | save
           check that the patches apply; apply them to a copy in target/mutants/edit; regenerate them from that copy
  incidents [SEED]
           inject realistic failures into real clusters and show how `quorate why` diagnoses them; SEED varies
           the members and durations, and adds load
  fuzz     run libFuzzer for QUORATE_FUZZ_SECONDS (default 180)
  bench [etcd | zookeeper | cores] [--binary FILE]
           benchmark Quorate against etcd and ZooKeeper and write the results to docs/ (about 25 minutes for all
           pages); uses a release build of HEAD unless `--binary` is given
  fix      format, apply Clippy's automatic fixes, and regenerate docs/reference/ and the protobuf code
  tidy     check crate dependencies, file conventions and links
  lint-scripts
           lint JavaScript and Python files with ESLint, Ruff and mypy
  deny     check the dependencies' licenses, sources, duplicates and advisories with cargo-deny
  dist [--native] [--profdata FILE]
           build the release artifacts for amd64 and arm64 in target/dist; `--native` omits the other architecture;
           `--profdata` rebuilds a release from its commit and its profile
  dist --check | --quick
           test the image, and replacing etcd and ZooKeeper on fresh Debian systems; `--quick` tests only a package
           of the test binary, on an overlay of this host
  publish TAG (--check | --registry HOST/PATH)
           check that TAG, the chart and the changelog agree on the version; or also publish the output of `dist`
  image [BINARY]
           build only the container image in target/image, from BINARY or the output of `dist`;
           `image --check [FILE]…` runs it, including with the compose files in docs/deploy and each FILE
  peers    fetch the upstream servers and clients that the tests use into target/peers
  screenshots
           regenerate the screenshots for README.md and the manuals in docs/screenshots
";

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(error) = compiler::exec_if_wrapper(&arguments) {
        eprintln!("xtask: {error}");
        return ExitCode::FAILURE;
    }
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let result = match arguments.first().map(String::as_str) {
        Some("test") => test::test(&arguments[1..]),
        Some("prove") => prove::prove(&arguments[1..]),
        Some("mutants") => mutants::mutants(&arguments[1..]),
        Some("incidents") => all_incidents(arguments.get(1).map(String::as_str)),
        Some("bench") => bench::bench(&arguments[1..]),
        Some("fuzz") => fuzz::fuzz(),
        Some("fix") => lint::fix(),
        Some("lint-scripts") => script_lint::check(),
        Some("tidy") => tidy::tidy(),
        Some("deny") => deny::check(true),
        Some("dist") => dist::dist(&arguments[1..]),
        Some("publish") => publish::publish(&arguments[1..]),
        Some("image") => image::image(&arguments[1..]),
        Some("peers") => peers::fetch(),
        Some("screenshots") => screenshots::take(),
        Some("help" | "--help" | "-h") => {
            print!("{USAGE}");
            Ok(())
        }
        Some(other) => Err(format!("unknown command {other:?}\n\n{USAGE}")),
        None => Err(USAGE.to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {}", error.trim_end());
            ExitCode::FAILURE
        }
    }
}

fn all_incidents(seed: Option<&str>) -> Result<(), String> {
    let mut stages = Stages::default();
    stages.run("fetch test dependencies", peers::fetch);
    stages.run("incidents", || incidents::incidents(seed));
    stages.report()
}
