//! The commands that check, apply, print and restore route files.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod::client::Remote;
use synod_routing::route::Route;
use synod_routing::status::GatewayStatus;
use synod_routing::store::{MAX_FILE_BYTES, RouteStore, StoreError, Version};
use synod_routing::table::RouteTable;
use synod_state::auth::AuthRefusal::PermissionDenied;

use crate::cli::connect::Cluster;
use crate::cli::dates::Date;
use crate::cli::failure::Failure;
use crate::cli::table::import::encoding::Decoder;
use crate::cli::{Outcome, output};

pub(super) fn check(file: &Path, json: bool) -> Outcome {
    let (_, table) = read(file)?;
    if json {
        return output::print_objects(table.routes().iter().map(route_object));
    }
    let mut rows = vec![["ROUTE", "MATCH", "TARGETS"].map(String::from).to_vec()];
    for route in table.routes() {
        let row = [&route.name, &route.describe_match(), &route.describe_targets()];
        rows.push(row.map(|cell| output::plain(cell)).to_vec());
    }
    Ok(output::print_table(&mut io::stdout(), &rows)?)
}

pub(super) async fn apply(cluster: &Cluster, file: &Path, force: bool) -> Outcome {
    let ((text, table), kv) = (read(file)?, cluster.connect()?);
    if !force && let Some(problem) = super::preflight::likely_mistake(&kv, &text, &table).await? {
        let problem = output::plain(&problem);
        return Err(Failure::Failed(format!(
            "{problem}; nothing was changed; use --force to apply it anyway"
        )));
    }
    store(&kv, text, file.file_name().unwrap_or_default().to_string_lossy().into_owned()).await
}

pub(super) async fn rollback(cluster: &Cluster, number: Option<u64>) -> Outcome {
    let kv = cluster.connect()?;
    let routes = RouteStore::new(&kv);
    let number = match number {
        Some(number) => Some(number),
        None => routes.current().await?.number.checked_sub(1),
    };
    let number = number.ok_or_else(|| Failure::Failed("no routes have been applied".into()))?;
    store(&kv, routes.version(number).await?.text, format!("rollback to {number}")).await
}

pub(super) async fn print(cluster: &Cluster, number: Option<u64>, json: bool) -> Outcome {
    let routes = RouteStore::new(&cluster.connect()?);
    let version = match number {
        Some(number) => routes.version(number).await?,
        None => routes.current().await?,
    };
    if json {
        let mut object = version_object(&version);
        object["text"] = version.text.into();
        return output::print_objects([object]);
    }
    Ok(io::stdout().write_all(version.text.as_bytes())?)
}

pub(super) async fn history(cluster: &Cluster, json: bool) -> Outcome {
    let versions = RouteStore::new(&cluster.connect()?).history().await?;
    if json {
        return output::print_objects(versions.iter().map(version_object));
    }
    let mut rows = vec![["VERSION", "APPLIED (UTC)", "SOURCE"].map(String::from).to_vec()];
    for version in versions {
        let applied = Date::of(Duration::from_millis(version.applied_at_ms)).for_listing();
        rows.push(vec![version.number.to_string(), applied, output::plain(&version.source)]);
    }
    Ok(output::print_table(&mut io::stdout(), &rows)?)
}

pub(super) fn route_object(route: &Route) -> Value {
    let targets = route.targets.iter().map(|target| {
        json!({"service": target.service, "selector": target.to_string(), "weight": target.weight})
    });
    let targets = Value::from_iter(targets);
    json!({"name": route.name, "match": route.describe_match(), "targets": targets})
}

fn version_object(Version { number, applied_at_ms, source, .. }: &Version) -> Value {
    json!({"version": number, "applied_at_ms": applied_at_ms, "source": source})
}

async fn store(kv: &Remote, text: String, source: String) -> Outcome {
    let applied_at_ms = synod_client::system_time_ms();
    let version = Version { number: 0, applied_at_ms, source, text };
    let (number, has_changed) = match RouteStore::new(kv).apply(version).await {
        Err(StoreError::Client(error))
            if error.to_string().contains(&PermissionDenied.to_string()) =>
        {
            return Err(Failure::Failed(DENIED.into()));
        }
        applied => applied?,
    };
    let users = match wait_for_gateways(kv, number).await? {
        0 => "no gateway is running".into(),
        1 => "1 gateway uses it".into(),
        count => format!("{count} gateways use it"),
    };
    let verb = if has_changed { "applied" } else { "unchanged" };
    Ok(writeln!(io::stdout(), "version {number} {verb}; {users}")?)
}

async fn wait_for_gateways(kv: &Remote, number: u64) -> Result<usize, Failure> {
    let stored_but = |what: String| {
        Failure::Failed(format!("version {number} is stored, but {}", output::plain(&what)))
    };
    let started = Instant::now();
    loop {
        let gateways = GatewayStatus::list(kv).await;
        let gateways = gateways
            .map_err(|error| stored_but(format!("the gateways cannot be listed: {error}")))?;
        let Some(late) = gateways.iter().find(|one| one.version < number) else {
            return Ok(gateways.len());
        };
        if started.elapsed() > ROLLOUT_TIMEOUT {
            let reason = late.error.as_deref().unwrap_or("it does not respond");
            return Err(stored_but(format!("gateway {} does not use it: {reason}", late.name)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the file as UTF-8 with LF line ends, and its routes.
fn read(file: &Path) -> Result<(String, RouteTable), Failure> {
    let invalid =
        |reason: String| Failure::Failed(output::plain(&format!("{}: {reason}", file.display())));
    let (mut bytes, mut text) = (Vec::new(), String::new());
    let read = match file == Path::new("-") {
        true => io::stdin().take(MAX_ENCODED_BYTES).read_to_end(&mut bytes),
        false => {
            File::open(file).and_then(|file| file.take(MAX_ENCODED_BYTES).read_to_end(&mut bytes))
        }
    };
    read.map_err(|error| invalid(error.to_string()))?;
    let decoded = Decoder::new(&bytes, None, true)
        .and_then(|mut decoder| decoder.decode(&bytes, true, &mut text));
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    if text.len() > MAX_FILE_BYTES {
        return Err(invalid(StoreError::TooLarge.to_string()));
    }
    decoded.map_err(|_| invalid("not text in a known encoding; save it as UTF-8".into()))?;
    let table = RouteTable::parse(&text).map_err(|error| invalid(error.to_string()))?;
    for warning in table.unguarded_hosts() {
        eprintln!("synod: warning: {}", output::plain(&warning));
    }
    Ok((text, table))
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Client(error) => error.into(),
            error => Failure::Failed(output::plain(&error.to_string())),
        }
    }
}

const DENIED: &str = "permission denied: changing routes needs readwrite on the prefix \
                      synod/gateway/, and read on each gateway-secret of a new or changed route";
/// Exceeds the limit on the text in any encoding.
const MAX_ENCODED_BYTES: u64 = 16 * MAX_FILE_BYTES as u64;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Longer than it takes the status of a crashed gateway to expire.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(30);
