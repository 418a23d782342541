//! `synod mesh allow`, `deny` and `rules`.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use serde_json::json;
use synod_routing::mesh::names::{self, InvalidName};
use synod_routing::mesh::rules::{ANY, Rules, action, team_pattern};

use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::output::{plain, print_objects, print_table};
use crate::cli::partitions::heading;

#[derive(Args, Debug)]
pub(super) struct Pair {
    /// Service that calls, or '*' for all
    #[arg(value_parser = caller_pattern)]
    caller: String,
    /// Service that is called, or '*' for all
    #[arg(value_parser = pattern)]
    callee: String,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
pub(super) enum Action {
    /// List the rules; a call that none of them covers is denied
    #[command(after_help = "Example:\n  synod mesh rules list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Delete a rule, so that a more general one applies
    #[command(after_help = "Example:\n  synod mesh rules delete web api")]
    Delete {
        /// Succeed if there is no such rule
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        pair: Pair,
    },
}

impl Pair {
    pub async fn set(&self, allows: bool) -> Outcome {
        if is_team_pattern(&self.caller) {
            let why =
                "only `synod teams delete` creates a rule for a prefix; name a service or '*'";
            return Err(Failure::WrongUse(why.into()));
        }
        let (Pair { caller, callee, .. }, kv) = (self, self.cluster.connect()?);
        Rules::set(&kv, caller, callee, allows).await?;
        writeln!(
            io::stdout(),
            "{caller} {} call {callee}",
            if allows { "may" } else { "may not" }
        )?;
        // The owner of one service may be unable to read the other rules.
        let rules = Rules::read(&kv).await.unwrap_or_default();
        for (from, to, other) in rules.iter().filter(|(_, _, other)| *other != allows) {
            if let (Some(caller), Some(callee)) = (overlap(caller, from), overlap(callee, to))
                && rules.allow(caller, callee) != allows
            {
                writeln!(
                    io::stdout(),
                    "except by the rule: {} {} {}",
                    action(other),
                    plain(from),
                    plain(to)
                )?;
            }
        }
        Ok(())
    }
}

impl Action {
    pub async fn run(self) -> Outcome {
        match self {
            Action::List { json, cluster } => print(&Rules::read(&cluster.connect()?).await?, json),
            Action::Delete { if_exists, pair: Pair { caller, callee, cluster } } => {
                let rule = format!("rule for calls from {caller} to {callee}");
                match Rules::delete(&cluster.connect()?, &caller, &callee).await? {
                    true => Ok(writeln!(io::stdout(), "deleted the {rule}")?),
                    false if if_exists => Ok(()),
                    false => Err(Failure::Failed(format!("there is no {rule}"))),
                }
            }
        }
    }
}

fn print(rules: &Rules, json: bool) -> Outcome {
    let rules = rules.iter().map(|(caller, callee, allows)| [caller, callee, action(allows)]);
    if json {
        return print_objects(
            rules.map(|[from, to, action]| json!({"caller": from, "callee": to, "action": action})),
        );
    }
    let mut rows = heading("CALLER CALLEE ACTION");
    rows.extend(rules.map(|row| row.map(plain).to_vec()));
    Ok(print_table(&mut io::stdout(), &rows)?)
}

/// The services that both patterns match.
fn overlap<'a>(one: &'a str, other: &'a str) -> Option<&'a str> {
    let covers_one = other == ANY || other == one || team_pattern(one).as_deref() == Some(other);
    if one == ANY { Some(other) } else { covers_one.then_some(one) }
}

fn is_team_pattern(text: &str) -> bool {
    team_pattern(text).as_deref() == Some(text)
}

/// Also accepts the caller in the denial of a deleted team, so that the rule can be deleted.
fn caller_pattern(text: &str) -> Result<String, InvalidName> {
    if is_team_pattern(text) { Ok(text.to_owned()) } else { pattern(text) }
}

fn pattern(text: &str) -> Result<String, InvalidName> {
    if text == ANY { Ok(text.to_owned()) } else { names::parse(text) }
}
