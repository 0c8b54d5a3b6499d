//! Runs the comparison under faults of `tests/deployment/faults.rs`.

use crate::dist::BINARY_ENV;
use crate::stages::TestResults;
use crate::test::cargo_test;
use crate::{dist, peers};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

const PRODUCTS: [&str; 2] = ["etcd", "zookeeper"];

struct Options {
    /// One test filter per product.
    tests: Vec<String>,
    variables: BTreeMap<&'static str, String>,
}

pub(crate) fn compare(arguments: &[String]) -> Result<TestResults, String> {
    let Options { tests, mut variables } = parse(arguments)?;
    peers::fetch()?;
    if !variables.contains_key(BINARY_ENV) {
        variables.insert(BINARY_ENV, dist::binary()?.display().to_string());
    }
    // Without `CI`, the tests would be skipped where network namespaces are unavailable.
    let mut environment = vec![("CI", "true")];
    environment.extend(variables.iter().map(|(name, value)| (*name, value.as_str())));
    let filter: Vec<&str> =
        ["--ignored", "--nocapture", "--test-threads=2"].into_iter().chain(tests.iter().map(String::as_str)).collect();
    cargo_test(&["--workspace", "--test", "processes"], &filter, &environment)
}

fn parse(arguments: &[String]) -> Result<Options, String> {
    let (mut products, mut variables) = (PRODUCTS.to_vec(), BTreeMap::new());
    let mut words = arguments.iter().flat_map(|argument| argument.splitn(2, '='));
    while let Some(option) = words.next() {
        let value = words.next().unwrap_or_default();
        let invalid = |reason: &str| format!("invalid {option} {value:?}: {reason}");
        let number = || value.parse::<NonZeroU32>().map(|it| it.to_string()).map_err(|_| invalid("expected a positive number"));
        let (name, value) = match option {
            "--products" if value.split(',').all(|product| PRODUCTS.contains(&product)) => {
                products = value.split(',').collect();
                continue;
            }
            "--products" => return Err(invalid(&format!("expected any of {}", PRODUCTS.join(",")))),
            "--seed" => ("QUORATE_FAULTS_SEED", number()?),
            "--seconds" => ("QUORATE_FAULTS_SECONDS", number()?),
            "--only" => ("QUORATE_FAULTS_ONLY", value.to_owned()),
            "--binary" => {
                (BINARY_ENV, std::fs::canonicalize(value).map_err(|error| invalid(&error.to_string()))?.display().to_string())
            }
            _ => return Err(format!("unknown option {option:?}: expected --products, --seed, --seconds, --only or --binary")),
        };
        variables.insert(name, value);
    }
    Ok(Options { tests: products.iter().map(|product| format!("deployment::faults::{product}_clients_")).collect(), variables })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Options, String> {
        parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn options_select_tests_and_set_variables() {
        assert_eq!(parse_line("").unwrap().tests.len(), 2);
        let options = parse_line("--products zookeeper --seconds=90").unwrap();
        assert_eq!(options.tests, ["deployment::faults::zookeeper_clients_"]);
        assert_eq!(options.variables, [("QUORATE_FAULTS_SECONDS", "90".to_owned())].into());
    }

    #[test]
    fn invalid_options_are_rejected() {
        for line in ["--products consul", "--products", "--seconds 0", "--seed x", "--binary /nonexistent", "--trials 1"] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }
}
