//! The configuration of a test's nodes, which the seed and the test's name choose.
//!
//! A configuration is a set of environment variables. The product reads some, and `synod-testkit` turns the
//! others into flags. A variable that the caller has set keeps its value. `.ci/pins.toml` lists the tests
//! that depend on a setting, and these get the gate's value instead.

use std::fmt;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::step::root;

/// What users choose differently. `None` leaves the variable unset, which is the gate's configuration.
struct Setting {
    name: &'static str,
    variable: &'static str,
    values: &'static [Option<&'static str>],
}

const SETTINGS: [Setting; 6] = [
    Setting { name: "cores", variable: "SYNOD_CORES", values: &[Some("2"), Some("4"), Some("16")] },
    Setting {
        name: "data",
        variable: "SYNOD_TEST_DATA",
        values: &[None, Some("relative"), Some("linked")],
    },
    Setting { name: "wal-dir", variable: "SYNOD_TEST_WAL_DIR", values: &[None, Some("1")] },
    Setting { name: "memory", variable: "SYNOD_MEMORY_BUDGET", values: &[None, Some("128MiB")] },
    Setting { name: "consensus", variable: "SYNOD_CONSENSUS", values: &[None, Some("paxos")] },
    Setting {
        name: "secure",
        variable: "SYNOD_TEST_SECURE",
        values: &[None, Some("1"), Some("team")],
    },
];

/// The variables to set, and with `None` to remove, for one test.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Configuration(pub Vec<(&'static str, Option<String>)>);

impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set =
            self.0.iter().filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?)));
        f.write_str(&Vec::from_iter(set).join(" "))
    }
}

pub(super) struct Chooser {
    /// A prefix of tests, and the name of a setting that they depend on.
    pins: Vec<(String, String)>,
    /// The variables that the caller has set.
    given: Vec<(&'static str, String)>,
}

impl Chooser {
    pub fn load() -> Result<Chooser> {
        let text = fs::read_to_string(root().join(FILE)).context(FILE)?;
        let value =
            |setting: &Setting| Some((setting.variable, std::env::var(setting.variable).ok()?));
        Chooser::parse(&text, SETTINGS.iter().filter_map(value).collect()).context(FILE)
    }

    fn parse(text: &str, given: Vec<(&'static str, String)>) -> Result<Chooser> {
        let mut pins = Vec::new();
        for (name, prefixes) in text.parse::<toml::Table>()? {
            let names = SETTINGS.map(|setting| setting.name);
            ensure!(names.contains(&&*name), "{name}: the settings are {}", names.join(", "));
            let prefixes: Vec<String> = prefixes.try_into().with_context(|| name.clone())?;
            pins.extend(prefixes.into_iter().map(|prefix| (prefix, name.clone())));
        }
        Ok(Chooser { pins, given })
    }

    /// `ids` must be all tests of the workspace, because a pin that matches none of them is an error.
    pub fn check_pins(&self, ids: &[String]) -> Result<()> {
        for (prefix, name) in self.pins.iter().filter(|(prefix, _)| !prefix.starts_with(STEP)) {
            let is_used = ids.iter().any(|id| id.starts_with(prefix));
            ensure!(is_used, "{FILE}: \"{prefix}\" in {name} matches no test");
        }
        Ok(())
    }

    /// The caller's variables as words of a command line, each followed by a space.
    pub fn replay_prefix(&self) -> String {
        self.given.iter().map(|(variable, value)| format!("{variable}={value} ")).collect()
    }

    /// Without a seed, only the caller's variables apply.
    pub fn choose(&self, seed: Option<u32>, id: &str) -> Configuration {
        let value = |setting: &Setting| {
            let pins =
                |(prefix, name): &(String, String)| name == setting.name && id.starts_with(prefix);
            if self.pins.iter().any(pins) || (setting.name == "secure" && !id.starts_with(FAULTS)) {
                return None;
            }
            if let Some((_, value)) = self.given.iter().find(|given| given.0 == setting.variable) {
                return Some(value.clone());
            }
            let number = hash(&format!("{} {id} {}", seed?, setting.name));
            setting.values[(number % setting.values.len() as u64) as usize].map(str::to_owned)
        };
        Configuration(SETTINGS.iter().map(|setting| (setting.variable, value(setting))).collect())
    }
}

/// `cargo xtask configuration`: prints the arguments of `env` for a step of `.ci/run` that is no Rust test.
pub fn print_for_step(step: &str, seed: Option<u32>) -> Result<()> {
    let configuration = Chooser::load()?.choose(seed, &format!("{STEP}{step}"));
    let unset = configuration.0.iter().filter(|(_, value)| value.is_none());
    println!("{}{configuration}", String::from_iter(unset.map(|(name, _)| format!("-u {name} "))));
    Ok(())
}

/// FNV-1a with a final mix. The standard library's hash may change with the compiler, and a seed with it.
fn hash(text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

const FILE: &str = ".ci/pins.toml";
/// In that file, this precedes the name of a step of `.ci/run`.
const STEP: &str = "step::";
/// Only the clients of the fault search can log in to any cluster.
const FAULTS: &str = "synod/full::faults::";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn chosen(chooser: &Chooser, id: &str) -> BTreeSet<String> {
        (0..3000).map(|seed| chooser.choose(Some(seed), id).to_string()).collect()
    }

    #[test]
    fn seeds_reach_every_combination_and_the_gate_has_none() {
        let chooser = Chooser::parse("", Vec::new()).unwrap();
        assert_eq!(chosen(&chooser, "synod/full::faults::damage").len(), 3 * 3 * 2 * 2 * 2 * 3);
        assert_eq!(chosen(&chooser, "synod/store::tls").len(), 3 * 3 * 2 * 2 * 2);
        assert_eq!(chooser.choose(None, "synod/store::tls").to_string(), "");
    }

    #[test]
    fn the_caller_overrides_the_seed_and_a_pin_overrides_both() {
        let given = vec![("SYNOD_CORES", "16".to_owned())];
        let chooser = Chooser::parse("cores = ['a::']\ndata = ['a::']", given).unwrap();
        assert!(chosen(&chooser, "b::test").iter().all(|text| text.contains("SYNOD_CORES=16")));
        let pinned = chosen(&chooser, "a::test");
        assert_eq!(pinned.len(), 2 * 2 * 2);
        assert!(pinned.iter().all(|text| !text.contains("CORES") && !text.contains("DATA")));
    }

    #[test]
    fn a_pin_of_no_setting_or_no_test_is_an_error() {
        assert!(Chooser::parse("threads = ['a::']", Vec::new()).is_err());
        let chooser = Chooser::parse("cores = ['a::', 'step::suite']", Vec::new()).unwrap();
        assert!(chooser.check_pins(&["a::test".into()]).is_ok());
        assert!(chooser.check_pins(&["b::test".into()]).is_err());
    }
}
