//! Reads of the catalog: the scope that each depends on, and the rows that it returns.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

use serde::Serialize;
use serde_json::json;
use synod_registry::{Catalog, InstanceRecord, Status};

use super::rows::{CheckRow, FlatRow, HealthRow, NodeRow, ServiceRow};
use super::{
    AGENT, CatalogScope, CatalogSnapshot, IsTeam, SERF_HEALTH, instance_on, is_consul_instance,
    node_of, prometheus,
};
use crate::consul::filter::Filter;
use crate::consul::{ApiError, Query, Reply};

/// A read of the registry, with the name or ID from its path.
#[derive(Clone, Debug)]
pub enum CatalogQuery {
    /// `catalog/services`.
    Services,
    /// `catalog/service`.
    Instances(String),
    /// `catalog/nodes`.
    Nodes,
    /// `catalog/node`.
    Node(String),
    /// `catalog/node-services`.
    NodeServices(String),
    /// `health/service`.
    Health(String),
    /// `health/checks`.
    ChecksOf(String),
    /// `health/node`.
    ChecksOn(String),
    /// `health/state`, with a status or `any`.
    ChecksIn(String),
    /// `agent/services`.
    AgentServices,
    /// `agent/service`.
    AgentService(String),
    /// `agent/checks`.
    AgentChecks,
    /// `agent/health/service/name`.
    AgentHealth(String),
    /// `agent/health/service/id`.
    AgentHealthById(String),
    /// For Prometheus' `http_sd`.
    Targets,
}

impl CatalogQuery {
    /// The part of the catalog that the response depends on.
    pub fn scope(
        &self,
        catalog: &Catalog,
        query: &Query,
        is_team: IsTeam<'_>,
    ) -> Result<CatalogScope, ApiError> {
        let is_narrowed = query.all("filter").chain(query.all("node-meta")).next().is_some();
        Ok(match self {
            CatalogQuery::Services if !is_narrowed => CatalogScope::Names,
            CatalogQuery::Nodes => CatalogScope::Nodes,
            CatalogQuery::Instances(name)
            | CatalogQuery::Health(name)
            | CatalogQuery::ChecksOf(name)
            | CatalogQuery::AgentHealth(name) => CatalogScope::Service(name.clone()),
            CatalogQuery::AgentService(id) | CatalogQuery::AgentHealthById(id) => {
                let found = instance_on(catalog, AGENT, id, is_team)?;
                CatalogScope::Service(found.instance.service.clone())
            }
            CatalogQuery::Targets => match query.all("service").collect::<Vec<_>>()[..] {
                [name] => CatalogScope::Service(name.to_owned()),
                _ => CatalogScope::All,
            },
            _ => CatalogScope::All,
        })
    }

    /// The hash on which `agent/service` blocks instead of an index. `None` for other queries, or if the
    /// instance does not exist.
    #[must_use]
    pub fn content_hash(&self, snapshot: &CatalogSnapshot) -> Option<String> {
        let CatalogQuery::AgentService(id) = self else { return None };
        let record = with_id(snapshot, id).ok()?;
        let mut hasher = DefaultHasher::new();
        hasher.write(&Reply::json(&ServiceRow::of_agent(record, snapshot)).body);
        Some(format!("{:016x}", hasher.finish()))
    }

    /// Builds the response from a snapshot of the query's scope.
    pub fn answer(&self, snapshot: &CatalogSnapshot, query: &Query) -> Result<Reply, ApiError> {
        // Draining gives the sample a check, so that filters can select check fields.
        let mut sample = InstanceRecord::default();
        sample.draining = Some(String::new());
        // On no node, so that the maps of its node are empty, too.
        sample.instance.foreign = json!({ "node": "" });
        let selection = Selection { snapshot, query, sample: &sample };
        let (instances, nodes) = (selection.instances(), selection.nodes());
        Ok(match self {
            CatalogQuery::Services => Reply::json(&selection.names()?),
            CatalogQuery::Instances(_) => Reply::json(&selection.rows(instances, FlatRow::of)?),
            CatalogQuery::Nodes => Reply::json(&selection.rows(nodes, NodeRow::of)?),
            CatalogQuery::Node(name) | CatalogQuery::NodeServices(name) => {
                let rows = selection.rows(instances.filter(on(name)), ServiceRow::of)?;
                let rows = match self {
                    CatalogQuery::Node(_) => json!(by_id(rows)),
                    _ => json!(rows),
                };
                Reply::json(&match (snapshot.node(name), self) {
                    (Some(node), _) => {
                        json!({ "Node": NodeRow::of(node, snapshot), "Services": rows })
                    }
                    (None, CatalogQuery::Node(_)) => json!(null),
                    (None, _) => json!({ "Node": null, "Services": null }),
                })
            }
            CatalogQuery::Health(_) => {
                Reply::json(&selection.rows(selection.healthy()?, HealthRow::of)?)
            }
            CatalogQuery::ChecksOf(_) => Reply::json(&selection.checks(instances)?),
            CatalogQuery::ChecksOn(name) => {
                Reply::json(&selection.checks(nodes.chain(instances).filter(on(name)))?)
            }
            CatalogQuery::ChecksIn(wanted) => {
                let mut rows = selection.checks(nodes.chain(instances))?;
                rows.retain(|row| wanted == "any" || row.status.as_str() == wanted);
                Reply::json(&rows)
            }
            CatalogQuery::AgentServices => {
                let own = instances.filter(on(AGENT)).filter(is_registered);
                Reply::json(&by_id(selection.rows(own, ServiceRow::of_agent)?))
            }
            CatalogQuery::AgentService(id) => {
                let record = with_id(snapshot, id)?;
                let mut row = ServiceRow::of_agent(record, snapshot);
                row.content_hash = self.content_hash(snapshot);
                Reply::json(&row)
            }
            CatalogQuery::AgentChecks => {
                let rows = selection.checks(nodes.chain(instances).filter(on(AGENT)))?;
                let own = rows.iter().filter(|row| row.id != SERF_HEALTH);
                Reply::json(&own.map(|row| (&row.id, row)).collect::<BTreeMap<_, _>>())
            }
            CatalogQuery::AgentHealth(name) => {
                let summary = |record| Summary::of(snapshot, record);
                let rows: Vec<_> = instances.filter(on(AGENT)).map(summary).collect();
                let unknown = || ApiError::new(404, format!("ServiceName {name} Not Found"));
                rows.iter().max_by_key(|row| row.rank).ok_or_else(unknown)?.reply(query, &rows)
            }
            CatalogQuery::AgentHealthById(id) => {
                let summary = Summary::of(snapshot, with_id(snapshot, id)?);
                summary.reply(query, &summary)
            }
            CatalogQuery::Targets => selection.targets()?,
        })
    }
}

/// A snapshot with a query's filters applied.
#[derive(Clone, Copy)]
struct Selection<'a> {
    snapshot: &'a CatalogSnapshot,
    query: &'a Query,
    sample: &'a InstanceRecord,
}

impl<'a> Selection<'a> {
    fn nodes(self) -> impl Iterator<Item = &'a InstanceRecord> {
        self.snapshot.nodes().filter(move |node| self.has_meta(node))
    }

    fn instances(self) -> impl Iterator<Item = &'a InstanceRecord> {
        self.snapshot.instances().filter(move |record| {
            let has = |tag| record.instance.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
            self.query.all("tag").all(has) && self.has_meta(self.snapshot.node_for(record))
        })
    }

    fn healthy(self) -> Result<impl Iterator<Item = &'a InstanceRecord>, ApiError> {
        let any = !self.query.flag("passing")?;
        Ok(self.instances().filter(move |one| any || self.snapshot.status(one) == Status::Passing))
    }

    fn has_meta(self, node: &InstanceRecord) -> bool {
        self.query.all("node-meta").all(|pair| {
            let (key, value) = pair.split_once(':').unwrap_or((pair, ""));
            node.instance.metadata.get(key).is_some_and(|own| own == value)
        })
    }

    fn filter(self, sample: &impl Serialize) -> Result<Filter, ApiError> {
        Filter::parse(self.query.text("filter"), sample)
    }

    fn rows<R: Serialize>(
        self,
        from: impl Iterator<Item = &'a InstanceRecord>,
        row: impl Fn(&'a InstanceRecord, &'a CatalogSnapshot) -> R,
    ) -> Result<Vec<R>, ApiError> {
        let filter = self.filter(&row(self.sample, self.snapshot))?;
        let rows = from.map(|record| row(record, self.snapshot));
        Ok(rows.filter(|row| filter.matches(row)).collect())
    }

    fn checks(
        self,
        of: impl Iterator<Item = &'a InstanceRecord>,
    ) -> Result<Vec<CheckRow<'a>>, ApiError> {
        let filter = self.filter(&CheckRow::blank(self.sample))?;
        Ok(of.flat_map(CheckRow::all_of).filter(|row| filter.matches(row)).collect())
    }

    fn names(self) -> Result<BTreeMap<&'a str, BTreeSet<&'a String>>, ApiError> {
        let mut names = BTreeMap::<_, BTreeSet<_>>::new();
        let chosen =
            self.snapshot.instances().filter(|one| self.has_meta(self.snapshot.node_for(one)));
        for row in self.rows(chosen, FlatRow::of)? {
            names.entry(row.service_name).or_default().extend(row.service_tags);
        }
        Ok(names)
    }

    fn targets(self) -> Result<Reply, ApiError> {
        let filter = self.filter(&HealthRow::of(self.sample, self.snapshot))?;
        let names: BTreeSet<_> = self.query.all("service").collect();
        let chosen = self.healthy()?.filter(is_registered).filter(|record| {
            record.instance.port != 0
                && (names.is_empty() || names.contains(record.instance.service.as_str()))
                && filter.matches(&HealthRow::of(record, self.snapshot))
        });
        let group = |record| prometheus::group(record, self.snapshot.status(record));
        Ok(Reply::json(&chosen.map(group).collect::<Vec<_>>()))
    }
}

/// An instance's aggregated health, for load balancers that use the HTTP status.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Summary<'a> {
    aggregated_status: &'static str,
    service: ServiceRow<'a>,
    checks: Vec<CheckRow<'a>>,
    /// Maintenance is the worst.
    #[serde(skip)]
    rank: (Status, bool),
}

impl<'a> Summary<'a> {
    fn of(snapshot: &'a CatalogSnapshot, record: &'a InstanceRecord) -> Self {
        let (node, status) = (snapshot.node_for(record), snapshot.status(record));
        let in_maintenance = record.draining.is_some()
            || node.draining.is_some() && is_consul_instance(&record.instance);
        let mut checks = CheckRow::all_of(record);
        if is_consul_instance(&record.instance) {
            checks.extend(CheckRow::all_of(node).into_iter().filter(|row| row.id != SERF_HEALTH));
        }
        Summary {
            aggregated_status: if in_maintenance { "maintenance" } else { status.as_str() },
            service: ServiceRow::of_agent(record, snapshot),
            checks,
            rank: (status, in_maintenance),
        }
    }

    fn reply(&self, query: &Query, body: &impl Serialize) -> Reply {
        let status = match self.rank.0 {
            Status::Passing => 200,
            Status::Warning => 429,
            Status::Critical => 503,
        };
        match query.text("format") {
            "text" => Reply::text(status, self.aggregated_status),
            _ => Reply { status, ..Reply::json(body) },
        }
    }
}

fn with_id<'a>(snapshot: &'a CatalogSnapshot, id: &str) -> Result<&'a InstanceRecord, ApiError> {
    let found = snapshot.services.iter().find_map(|service| service.instances.get(id));
    found.map(AsRef::as_ref).ok_or_else(|| ApiError::unknown("service", id))
}

fn on(node: &str) -> impl Fn(&&InstanceRecord) -> bool {
    move |record| node_of(&record.instance) == node
}

/// False for the synthetic instances that represent cluster members.
fn is_registered(record: &&InstanceRecord) -> bool {
    record.created.0 > 0
}

fn by_id(rows: Vec<ServiceRow<'_>>) -> BTreeMap<&str, ServiceRow<'_>> {
    rows.into_iter().map(|row| (row.id, row)).collect()
}
