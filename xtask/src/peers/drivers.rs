//! Compiles the test drivers for the Java, C and Go client libraries.

use super::{commit_staging, go, peer_dir, staging_dir, zookeeper_c};
use crate::shell::{root, run_quiet};
use anyhow::Result;
use std::fs;
use std::path::Path;
use std::process::Command;

/// A program with one source file.
struct Driver {
    /// Directory name in `target/peers`.
    name: &'static str,
    source: &'static str,
    /// The file that the compiler writes into the directory.
    output: &'static str,
    compile: fn(source: &Path, output: &Path) -> Result<()>,
}

const DRIVERS: [Driver; 4] = [
    Driver {
        name: "curator-check",
        source: "tests/zookeeper/curator/CuratorCheck.java",
        output: "CuratorCheck.class",
        compile: compile_java,
    },
    Driver {
        name: "java-driver",
        source: "tests/drivers/JavaDriver.java",
        output: "JavaDriver.class",
        compile: compile_java,
    },
    Driver {
        name: "c-driver",
        source: "tests/drivers/c_driver.c",
        output: "c-driver",
        compile: compile_c,
    },
    Driver {
        name: "go-driver",
        source: "tests/drivers/go_driver.go",
        output: "go-driver",
        compile: compile_go,
    },
];

/// Compiles the drivers that are missing or out of date, continuing after failures.
pub(super) fn build() -> Result<()> {
    super::join_failures(DRIVERS.iter().map(Driver::build))
}

impl Driver {
    fn build(&self) -> Result<()> {
        let source = root().join(self.source);
        if !source.is_file() {
            return Ok(());
        }
        let mtime = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
        if mtime(&peer_dir(self.name).join(self.output)) <= mtime(&source) {
            println!("peers: compiling {}", self.source);
            (self.compile)(&source, &staging_dir(self.name)?.join(self.output))?;
            commit_staging(self.name)?;
        }
        println!("peers: {} is ready at {}", self.name, peer_dir(self.name).display());
        Ok(())
    }
}

fn compile_java(source: &Path, output: &Path) -> Result<()> {
    let classpath = launcher::zookeeper::classpath(&peer_dir("curator-5.7.1"))?;
    let dir = output.parent().expect("the output is in a directory");
    run_quiet(
        Command::new(peer_dir("java").join("bin/javac"))
            .args(["-cp", &classpath, "-d"])
            .arg(dir)
            .arg(source),
    )
}

fn compile_c(source: &Path, output: &Path) -> Result<()> {
    let mut cc = Command::new("cc");
    cc.args(zookeeper_c::compiler_flags()).arg("-o").arg(output).arg(source);
    run_quiet(cc.args(zookeeper_c::libraries()).arg("-lm"))
}

fn compile_go(source: &Path, output: &Path) -> Result<()> {
    run_quiet(go::command().args(["build", "-ldflags=-s", "-o"]).arg(output).arg(source))
}
