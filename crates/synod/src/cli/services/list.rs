//! `synod services list` and `watch`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use clap::Args;
use serde_json::{Value, json};
use synod::registry::{Catalog, Instance, InstanceRecord, Registry, Status, View};

use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::signals::StopSignals;
use crate::cli::{Outcome, output};

#[derive(Args, Debug)]
pub struct InstanceFilter {
    /// Show only this service
    service: Option<String>,
    /// Show only instances with this tag; may be repeated
    #[arg(long)]
    tag: Vec<String>,
    /// Show only instances that can receive requests
    #[arg(long)]
    healthy: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// By service and id.
type Instances = BTreeMap<(String, String), Arc<InstanceRecord>>;

impl InstanceFilter {
    pub async fn list(self) -> Outcome {
        let all = self.view().await?.read(|all| self.of(all));
        let heading = ["SERVICE", "ID", "ADDRESS", "STATE", "ZONE", "WEIGHT", "TAGS", "WHY"];
        self.print(Some(heading), all.values().map(|listed| (&**listed, state(listed))))
    }

    pub async fn watch(self) -> Outcome {
        let view = self.view().await?;
        let mut stop = StopSignals::listen()?;
        let (mut before, mut seen) = (Instances::new(), None);
        loop {
            let changed = |all: &Catalog| {
                (seen.replace(all.index()) != Some(all.index())).then(|| self.of(all))
            };
            let now = tokio::select! {
                now = view.wait_for(changed) => now,
                () = stop.next() => return Ok(()),
            };
            let new = now.iter().filter(|(which, listed)| before.get(*which) != Some(listed));
            let gone = before.iter().filter(|(which, _)| !now.contains_key(*which));
            let new = new.map(|(_, listed)| (&**listed, state(listed)));
            self.print(None, new.chain(gone.map(|(_, listed)| (&**listed, "gone"))))?;
            before = now;
        }
    }

    async fn view(&self) -> Result<View, Failure> {
        let remote = self.cluster.connect()?;
        if let Some(service) = &self.service {
            return Ok(Registry::new(&remote).view_of(service).await?);
        }
        super::view_of_all(&self.cluster, &remote).await
    }

    fn of(&self, all: &Catalog) -> Instances {
        all.instances()
            .filter(|listed| listed.is_routable() || !self.healthy)
            .filter(|listed| self.tag.iter().all(|tag| listed.instance.tags.contains(tag)))
            .map(|one| ((one.instance.service.clone(), one.instance.id.clone()), one.clone()))
            .collect()
    }

    fn print<'a>(
        &self,
        heading: Option<[&str; 8]>,
        mut all: impl Iterator<Item = (&'a InstanceRecord, &'static str)>,
    ) -> Outcome {
        let mut out = io::BufWriter::new(io::stdout().lock());
        if self.json {
            all.try_for_each(|(listed, state)| writeln!(out, "{}", object(listed, state)))?;
        } else {
            let heading = heading.map(|words| words.map(str::to_owned).to_vec());
            let rows = heading.into_iter().chain(all.map(|(listed, state)| row(listed, state)));
            output::print_table(&mut out, &rows.collect::<Vec<_>>())?;
        }
        Ok(out.flush()?)
    }
}

fn state(listed: &InstanceRecord) -> &'static str {
    if listed.draining.is_some() { "draining" } else { listed.status().as_str() }
}

fn row(listed: &InstanceRecord, state: &str) -> Vec<String> {
    let Instance { service, id, zone, weight, tags, checks, .. } = &listed.instance;
    let failing = checks.iter().find_map(|check| match listed.state_of(check) {
        (Status::Passing, _) => None,
        (_, "") => Some(format!("{}: has not passed", check.id)),
        (_, output) => Some(format!("{}: {output:.200}", check.id)),
    });
    let why = listed.draining.clone().or(failing).unwrap_or_default();
    let (address, weight, tags) = (listed.instance.address(), weight.to_string(), tags.join(","));
    [service, id, &address, state, zone, &weight, &tags, &why].map(output::plain).to_vec()
}

fn object(listed: &InstanceRecord, state: &str) -> Value {
    let one = &listed.instance;
    let checks = one.checks.iter().map(|check| {
        let (status, output) = listed.state_of(check);
        json!({ "id": check.id, "status": status, "output": output })
    });
    json!({
        "service": one.service, "id": one.id, "address": one.address(), "state": state,
        "zone": one.zone, "weight": one.weight, "capacity": one.capacity, "tags": one.tags,
        "metadata": one.metadata, "draining": listed.draining, "checks": checks.collect::<Value>(),
    })
}
