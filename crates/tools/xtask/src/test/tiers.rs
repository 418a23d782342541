//! Assigns every test to a tier and an area. The header of `.ci/tiers.toml` describes the rules.

use anyhow::{Context, Result, bail, ensure};

use super::listing::Test;

pub(super) const FILE: &str = ".ci/tiers.toml";

/// The first of the three tiers that runs a test.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Tier {
    CargoTest,
    Gate,
    Area,
}

#[derive(Debug)]
pub(super) struct Assignment {
    pub test: Test,
    pub tier: Tier,
    pub area: String,
    /// No other test may run at the same time.
    pub is_exclusive: bool,
}

pub(super) struct Tiers {
    rules: Vec<Rule>,
}

struct Rule {
    prefix: String,
    tier: Tier,
    area: String,
    is_exclusive: bool,
}

impl Tiers {
    pub fn parse(text: &str) -> Result<Tiers> {
        let mut rules = Vec::new();
        for (area, lists) in text.parse::<toml::Table>()? {
            for (key, list) in lists.as_table().with_context(|| format!("{area} is no table"))? {
                let (tier, is_exclusive) = match key.as_str() {
                    "cargo-test" => (Tier::CargoTest, false),
                    "gate" => (Tier::Gate, false),
                    "area" => (Tier::Area, false),
                    "exclusive" => (Tier::Area, true),
                    _ => bail!("{area}.{key}: the keys are cargo-test, gate, area and exclusive"),
                };
                let prefixes: Vec<String> =
                    list.clone().try_into().with_context(|| format!("{area}.{key}"))?;
                let rule = |prefix| Rule { prefix, tier, area: area.clone(), is_exclusive };
                rules.extend(prefixes.into_iter().map(rule));
            }
        }
        Ok(Tiers { rules })
    }

    pub fn areas(&self) -> Vec<&str> {
        let mut areas = Vec::from_iter(self.rules.iter().map(|rule| rule.area.as_str()));
        areas.dedup();
        areas
    }

    /// `tests` must be all tests of the workspace, because a rule that decides none of them is an error.
    pub fn assign(&self, tests: Vec<Test>) -> Result<Vec<Assignment>> {
        let (mut assignments, mut errors) = (Vec::new(), Vec::new());
        let mut is_used = vec![false; self.rules.len()];
        for test in tests {
            let id = test.id();
            let rules = self.rules.iter().enumerate();
            let matching = rules.filter(|(_, rule)| id.starts_with(&rule.prefix));
            let Some((index, rule)) = matching.max_by_key(|(_, rule)| rule.prefix.len()) else {
                errors.push(format!("{id} belongs to no tier"));
                continue;
            };
            is_used[index] = true;
            let Rule { tier, is_exclusive, .. } = *rule;
            if test.is_default != (tier == Tier::CargoTest) {
                errors.push(format!("{id} must be in cargo-test exactly if `cargo test` runs it"));
            }
            assignments.push(Assignment { test, tier, area: rule.area.clone(), is_exclusive });
        }
        for (rule, _) in self.rules.iter().zip(is_used).filter(|(_, is_used)| !is_used) {
            errors.push(format!("\"{}\" in [{}] decides no test", rule.prefix, rule.area));
        }
        ensure!(errors.is_empty(), "{FILE} does not match the tests:\n{}", errors.join("\n"));
        Ok(assignments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::{output, program, root};

    fn assign(text: &str, names: &[&str]) -> Result<Vec<(String, Tier)>> {
        let test = |&name: &&str| Test { suite: "s".into(), name: name.into(), ..Test::default() };
        let assignments = Tiers::parse(text)?.assign(names.iter().map(test).collect())?;
        Ok(assignments.into_iter().map(|one| (one.area, one.tier)).collect())
    }

    #[test]
    fn the_longest_prefix_decides() {
        let text = "kafka.area = ['s::java']\nredis.gate = ['s::']";
        let expected = [("kafka".into(), Tier::Area), ("redis".into(), Tier::Gate)];
        assert_eq!(assign(text, &["java_works", "ping"]).unwrap(), expected);
    }

    #[test]
    fn a_table_that_would_leave_out_a_test_or_is_outdated_is_an_error() {
        for (text, expected) in [
            ("a.gate = ['s::x']", "s::y belongs to no tier"),
            ("a.gate = ['s::', 's::renamed']", "\"s::renamed\" in [a] decides no test"),
            ("a.gate = ['s::']\nb.area = ['s::']", "decides no test"),
            ("a.cargo-test = ['s::']", "exactly if `cargo test` runs it"),
            ("a.gates = ['s::']", "the keys are"),
        ] {
            let error = assign(text, &["x", "y"]).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_full_run_has_the_tests_of_the_gate_and_of_every_area() {
        let tiers = Tiers::parse(&std::fs::read_to_string(root().join(FILE)).unwrap()).unwrap();
        let steps = output(program("bash").arg(root().join(".ci/run")).args(["--list", "full"]));
        let steps = String::from_utf8(steps.unwrap()).unwrap();
        for area in tiers.areas().into_iter().chain(["gate"]) {
            assert!(steps.contains(&format!(" cargo xtask test {area}\n")), "{area}: {steps}");
        }
    }
}
