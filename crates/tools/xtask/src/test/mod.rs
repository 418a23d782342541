//! `cargo xtask test`: runs the Rust tests of the gate, or of one area.
//!
//! `listing` builds and lists all tests, `tiers` assigns them by `.ci/tiers.toml`, `configuration` chooses
//! the settings of their nodes, `queue` runs them, and `report` prints their results and times. `.ci/run`
//! installs the clients first.

pub mod configuration;
pub mod faults;
mod listing;
mod queue;
mod report;
mod tiers;

use std::fs;
use std::hash::{BuildHasher, RandomState};

use anyhow::{Context, Result, ensure};

use crate::step::{root, target};
use configuration::Chooser;
use tiers::{Assignment, Tier, Tiers};

/// Which tests to run.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  \
    cargo xtask test gate                    the gate's tests beyond those of `cargo test`\n  \
    cargo xtask test kafka                   all tests of an area, with a new seed\n  \
    cargo xtask test kafka --seed 42 kcat    some of them again\n  \
    cargo xtask test --list                  every test, with its tier and area")]
pub struct Arguments {
    /// `gate`, or an area in .ci/tiers.toml.
    #[arg(required_unless_present = "list")]
    area: Option<String>,
    /// Only the tests whose name contains one of these.
    filters: Vec<String>,
    /// By default the gate has fixed seeds, and an area gets a new one.
    #[arg(long, env = "SYNOD_SEED")]
    seed: Option<u32>,
    /// Print the tests instead of running them.
    #[arg(long)]
    list: bool,
}

impl Arguments {
    fn selects(&self, Assignment { test, tier, area, .. }: &Assignment) -> bool {
        let is_included = match self.area.as_deref() {
            Some(GATE) => *tier == Tier::Gate,
            wanted => wanted.is_none_or(|wanted| wanted == area),
        };
        let id = test.id();
        is_included && (self.filters.is_empty() || self.filters.iter().any(|f| id.contains(f)))
    }
}

/// Fails if a selected test fails, or if any test of the workspace has no tier.
pub fn test(arguments: &Arguments) -> Result<()> {
    let text = fs::read_to_string(root().join(tiers::FILE)).context(tiers::FILE)?;
    let tiers = Tiers::parse(&text).context(tiers::FILE)?;
    let area = arguments.area.as_deref().unwrap_or(GATE);
    let areas = tiers.areas();
    ensure!(area == GATE || areas.contains(&area), "the areas are: {}", areas.join(", "));

    let mut selected = tiers.assign(listing::build_and_list()?)?;
    let chooser = Chooser::load()?;
    chooser.check_pins(&Vec::from_iter(selected.iter().map(|assignment| assignment.test.id())))?;
    selected.retain(|assignment| arguments.selects(assignment));
    ensure!(!selected.is_empty(), "no test of {area} has such a name");
    if arguments.list {
        return report::print_list(&selected);
    }

    let new_seed = || RandomState::new().hash_one(area) as u32;
    let seed = arguments.seed.or_else(|| (area != GATE).then(new_seed));
    let mut environment = vec![("SYNOD_TEST_FULL", u8::from(area != GATE).to_string())];
    let python = target().join("python/bin/python");
    if python.exists() && std::env::var_os("SYNOD_TEST_PYTHON").is_none() {
        environment.push(("SYNOD_TEST_PYTHON", python.display().to_string()));
    }
    let mut settings = chooser.replay_prefix();
    if let Ok(server) = std::env::var("SYNOD_TEST_SQL_SERVER") {
        settings += &format!("SYNOD_TEST_SQL_SERVER={server} ");
    }
    let mut replay = format!("{settings}cargo xtask test {area}");
    if let Some(seed) = seed {
        environment.extend(SEED_VARIABLES.map(|name| (name, seed.to_string())));
        replay += &format!(" --seed {seed}");
    }
    println!("xtask: {} tests; replay with: {replay}", selected.len());
    let configure = |id: &str| chooser.choose(seed, id);
    let outcomes = queue::run(&selected, &environment, &configure, &report::print_progress)?;
    let name = if arguments.filters.is_empty() { area } else { "filtered" };
    report::save_times(&outcomes, &target().join(format!("test-times/{name}.tsv")))?;
    report::summarize(&outcomes, &replay)
}

const GATE: &str = "gate";

/// Every variable from which a test takes its seed.
const SEED_VARIABLES: [&str; 5] = [
    "SYNOD_SEED",
    "SYNOD_FUZZ_SEED",
    "SYNOD_EXTREME_SEED",
    "SYNOD_SITES_SEED",
    "PROPTEST_RNG_SEED",
];
