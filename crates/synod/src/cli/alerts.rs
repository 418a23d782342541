//! `synod alerts list|rules|webhook|silence`. What is shown comes from `/alerts`, so it needs no leader.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures_util::future::select_all;
use hyper::StatusCode;
use serde_json::Value;
use synod::alerts::{Alert, AlertError, Alerts, Overview, Rule, State, Webhook};
use synod::client::Access;
use synod_base::address;

use super::connect::{Cluster, block_on};
use super::dates::Date;
use super::failure::Failure;
use super::output::{cut, plain, print_objects, print_table};
use super::{Outcome, http, parse};

/// Manage alerts; without a subcommand, list firing alerts
#[derive(Args, Debug)]
#[command(subcommand_negates_reqs = true)]
#[command(name = "alerts", mut_args = |flag| {
    let is_shared = flag.get_id() != "json";
    flag.global(is_shared)
}, after_help = "Examples:
  synod alerts rules create no leader
  synod alerts webhook set https://pager.example.org/hook
  synod alerts")]
pub struct AlertsCommand {
    #[command(subcommand)]
    command: Option<Action>,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List firing and pending alerts
    #[command(after_help = "Example:\n  synod alerts list --json")]
    List {
        /// Print the full response of GET /alerts as JSON
        #[arg(long)]
        json: bool,
    },
    /// Manage alert rules
    #[command(subcommand, after_help = "Example:\n  synod alerts rules create disk under 10%")]
    #[command(subcommand_negates_reqs = true)]
    Rules(Rules),
    /// Manage the webhook that receives notifications in Alertmanager's format
    #[command(
        subcommand,
        after_help = "Example:\n  synod alerts webhook set http://pager:8080/hook"
    )]
    #[command(subcommand_negates_reqs = true)]
    Webhook(Hook),
    /// Silence the notifications of a rule for a period of time
    #[command(after_help = "Example:\n  synod alerts silence member-down --for 2h")]
    Silence {
        /// Rule name
        name: String,
        /// How long the silence lasts
        #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = parse::duration)]
        time: Duration,
        /// Remove the silence now
        #[arg(long, conflicts_with = "time")]
        end: bool,
    },
}

#[derive(Subcommand, Debug)]
enum Rules {
    /// Create a rule, or replace the rule with the same name, and print its name
    #[command(after_help = "Examples:
  synod alerts rules create no leader
  synod alerts rules create member down for 30s
  synod alerts rules create instance critical for 1m
  synod alerts rules create instance of billing critical
  synod alerts rules create disk under 10%           or 5G; or: disk full
  synod alerts rules create p99 over 50ms for 5m
  synod alerts rules create lag over 1000 for 5m     or: lag of GROUP on TOPIC over 1000
  synod alerts rules create process_resident_memory_bytes over 2G --name memory
  synod alerts rules create 'rate of synod_requests_failed_total{kind=\"put\"} over 5'")]
    #[command(alias = "add")]
    Create {
        /// Rule expression, as one argument or several
        #[arg(required = true)]
        rule: Vec<String>,
        /// Rule name [default: derived from the expression]
        #[arg(long)]
        name: Option<String>,
    },
    /// Delete a rule and resolve its firing alerts
    #[command(after_help = "Example:\n  synod alerts rules delete no-leader")]
    Delete {
        /// Rule name
        name: String,
        /// Succeed if the rule does not exist
        #[arg(long)]
        if_exists: bool,
    },
    /// List the rules
    #[command(after_help = "Example:\n  synod alerts rules list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
}

#[derive(Subcommand, Debug)]
enum Hook {
    /// Set the URL that alerts are sent to
    #[command(after_help = "Example:\n  synod alerts webhook set https://pager.example.org/hook")]
    Set {
        /// An http:// or https:// URL that every node can reach
        url: String,
        /// Value of the Authorization header, such as `Bearer TOKEN`
        #[arg(
            long,
            env = "SYNOD_WEBHOOK_AUTHORIZATION",
            value_name = "VALUE",
            hide_env_values = true
        )]
        authorization: Option<String>,
        /// Verify the webhook's certificate against this CA bundle (PEM) instead of the nodes'
        /// system CAs
        #[arg(long, value_name = "FILE")]
        webhook_ca: Option<PathBuf>,
    },
    /// Delete the webhook and stop sending alerts
    #[command(after_help = "Example:\n  synod alerts webhook delete")]
    Delete,
}

/// A node's response to `GET /alerts`.
pub struct Board {
    pub overview: Overview,
    /// No quorum has confirmed the rules. Nodes before 0.4.0 do not report this.
    is_stale: bool,
}

impl Board {
    fn parse(body: &[u8]) -> serde_json::Result<Board> {
        let object: Value = serde_json::from_slice(body)?;
        let is_stale = object["stale"].as_bool().unwrap_or(false);
        Ok(Board { overview: serde_json::from_value(object)?, is_stale })
    }

    /// Replaces a stale response, if any endpoint gives a current one within the timeout.
    async fn or_current(self, cluster: &Cluster, access: &Access) -> Board {
        if !self.is_stale {
            return self;
        }
        let endpoints = address::endpoints(&cluster.endpoints);
        let mut polls = Vec::new();
        for endpoint in endpoints.chunks(1) {
            polls.push(Box::pin(async move {
                loop {
                    match board(endpoint, access, cluster.timeout).await {
                        Ok(Some(current)) if !current.is_stale => return current,
                        _ => tokio::time::sleep(RETRY_DELAY).await,
                    }
                }
            }));
        }
        let first = tokio::time::timeout(cluster.timeout, select_all(polls)).await;
        first.map_or(self, |(current, ..)| current)
    }

    fn warn_if_stale(self) -> Overview {
        if self.is_stale {
            eprintln!("synod: the rules may be out of date: no quorum has confirmed them");
        }
        self.overview
    }
}

impl AlertsCommand {
    pub fn run(self) -> Outcome {
        let AlertsCommand { command, json: outer_json, cluster } = self;
        block_on(async move {
            let (alerts, access) = (Alerts::new(&cluster.connect()?), cluster.access.read()?);
            let board = async {
                let board = board(&cluster.endpoints, &access, cluster.timeout).await;
                let none = || {
                    "the server does not support alerts: it is etcd or an older version of Synod"
                        .into()
                };
                board.and_then(|board| board.ok_or_else(none)).map_err(Failure::Failed)
            };
            let message = match command.unwrap_or(Action::List { json: false }) {
                Action::List { json } if json || outer_json => {
                    let Board { overview, is_stale } = board.await?;
                    let mut object = serde_json::json!(overview);
                    object["stale"] = Value::Bool(is_stale);
                    object.to_string()
                }
                Action::List { .. } => return Ok(print_alerts(&board.await?.warn_if_stale())?),
                Action::Rules(Rules::List { json }) => {
                    let board = board.await?.or_current(&cluster, &access).await.warn_if_stale();
                    if !json && !outer_json {
                        return Ok(print_rules(&board)?);
                    }
                    warn(&board);
                    return print_objects(board.rules.iter().map(|rule| serde_json::json!(rule)));
                }
                Action::Rules(Rules::Create { rule, name }) => {
                    let rule: Rule = rule.join(" ").parse()?;
                    let name = name.unwrap_or_else(|| rule.name());
                    alerts.add_rule(&name, &rule).await?;
                    name
                }
                Action::Rules(Rules::Delete { name, if_exists }) => {
                    match alerts.remove_rule(&name).await {
                        Err(AlertError::UnknownRule { .. }) if if_exists => {
                            format!("rule {name} does not exist")
                        }
                        removed => removed.map(|()| format!("removed {name}"))?,
                    }
                }
                Action::Webhook(Hook::Set { url, authorization, webhook_ca }) => {
                    let authorities = webhook_ca.map(read_file).transpose()?;
                    let webhook = Webhook { url, authorization, authorities };
                    alerts.set_webhook(&webhook).await?;
                    format!("alerts will be sent to {}", webhook.endpoint())
                }
                Action::Webhook(Hook::Delete) => {
                    alerts.remove_webhook().await?;
                    "webhook removed; alerts will not be sent".to_owned()
                }
                Action::Silence { name, end: true, .. } => {
                    alerts.end_silence(&name).await?;
                    format!("{name} is no longer silenced")
                }
                Action::Silence { name, time, .. } => {
                    let now = synod_client::system_time();
                    let until_ms = (now + time).as_millis() as u64;
                    alerts.silence(&name, until_ms).await?;
                    format!("{name} is silenced until {} UTC", date(until_ms))
                }
            };
            Ok(writeln!(io::stdout(), "{message}")?)
        })
    }
}

/// That of the first endpoint that gives one; `None` if it knows nothing of alerts.
pub async fn board(
    endpoints: &[String],
    access: &Access,
    timeout: Duration,
) -> Result<Option<Board>, String> {
    let mut reason = String::new();
    for endpoint in address::endpoints(endpoints) {
        let user = access.credentials.as_ref();
        let asked = http::ask(&endpoint, "/alerts", access, user, MAX_BOARD_BYTES);
        let answer = tokio::time::timeout(timeout, asked).await;
        match answer.unwrap_or_else(|_| Err("request timed out".into())) {
            Ok((StatusCode::OK, body)) => {
                return Board::parse(&body).map(Some).map_err(|_| {
                    format!("unexpected response from {endpoint}; check that it is a Synod node")
                });
            }
            Ok((StatusCode::NOT_FOUND, _)) => return Ok(None),
            Ok((status, body)) => {
                reason = plain(&cut(String::from_utf8_lossy(&body).trim(), MAX_REASON_CHARS));
                if status.is_client_error() {
                    break;
                }
            }
            Err(why) => reason = format!("cannot reach {endpoint}: {why}; see --endpoints"),
        }
    }
    Err(reason)
}

fn print_alerts(board: &Overview) -> io::Result<()> {
    let row = |alert: &Alert| {
        let state = match alert.state {
            State::Pending => "pending",
            State::Firing if alert.silenced => "silenced",
            State::Firing => "firing",
        };
        let sent = if alert.sent { "yes" } else { "no" };
        [&alert.name, state, &date(alert.since_ms), sent, &alert.summary].map(plain).to_vec()
    };
    let mut rows = vec![["RULE", "STATE", "SINCE (UTC)", "SENT", "WHAT"].map(plain).to_vec()];
    rows.extend(board.alerts.iter().map(row));
    let mut out = io::stdout().lock();
    match (&board.alerts[..], &board.rules[..]) {
        ([], []) => {
            writeln!(out, "no alert rules are defined; see `synod alerts rules create --help`")?
        }
        ([], _) => writeln!(out, "no alerts are firing")?,
        _ => print_table(&mut out, &rows)?,
    }
    warn(board);
    Ok(())
}

fn print_rules(board: &Overview) -> io::Result<()> {
    let mut rows = vec![["NAME", "RULE", "SILENT UNTIL (UTC)"].map(plain).to_vec()];
    for rule in &board.rules {
        let until = rule.silenced_until_ms.map(date).unwrap_or_default();
        rows.push(vec![plain(&rule.name), plain(&rule.rule), until]);
    }
    print_table(&mut io::stdout().lock(), &rows)?;
    warn(board);
    Ok(())
}

/// Of all that keeps an alert from being told.
fn warn(board: &Overview) {
    let webhook =
        board.webhook_error.iter().map(|error| format!("webhook delivery failed: {error}"));
    let blind = board
        .without_metric
        .iter()
        .map(|name| format!("no node exports the metric used by rule {name}"));
    for line in webhook.chain(blind).chain(board.faults.iter().cloned()) {
        eprintln!("synod: {}", plain(&line));
    }
}

fn date(ms: u64) -> String {
    Date::of(Duration::from_millis(ms)).for_listing()
}

fn read_file(path: PathBuf) -> Result<String, Failure> {
    let read = std::fs::read_to_string(&path);
    read.map_err(|error| Failure::WrongUse(format!("cannot use {}: {error}", path.display())))
}

impl From<AlertError> for Failure {
    fn from(error: AlertError) -> Self {
        match error {
            AlertError::Client(error) => error.into(),
            AlertError::Invalid { reason } => Failure::WrongUse(reason),
            other => Failure::Failed(format!("{other}; see `synod alerts rules list`")),
        }
    }
}

const RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_BOARD_BYTES: usize = 32 * 1024 * 1024;
const MAX_REASON_CHARS: usize = 200;
