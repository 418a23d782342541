//! The questions about the registry: which part each needs, and which rows it answers with.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

use serde::Serialize;
use serde_json::json;
use synod_registry::{Catalog, Listed, Status};

use super::rows::{CheckRow, FlatRow, HealthRow, NodeRow, ServiceRow};
use super::{AGENT, Part, SERF_HEALTH, Scene, instance_on, is_by_consul, node_of, prometheus};
use crate::consul::filter::Filter;
use crate::consul::{Failure, Query, Reply};

/// A question about the registry, with the name or id from its path.
#[derive(Clone, Debug)]
pub enum Listing {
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

impl Listing {
    /// What its answer depends on.
    pub fn part(&self, catalog: &Catalog, query: &Query) -> Result<Part, Failure> {
        let is_narrowed = query.all("filter").chain(query.all("node-meta")).next().is_some();
        Ok(match self {
            Listing::Services if !is_narrowed => Part::Names,
            Listing::Nodes => Part::Nodes,
            Listing::Instances(name)
            | Listing::Health(name)
            | Listing::ChecksOf(name)
            | Listing::AgentHealth(name) => Part::Service(name.clone()),
            Listing::AgentService(id) | Listing::AgentHealthById(id) => {
                Part::Service(instance_on(catalog, AGENT, id)?.instance.service.clone())
            }
            Listing::Targets => match query.all("service").collect::<Vec<_>>()[..] {
                [name] => Part::Service(name.to_owned()),
                _ => Part::All,
            },
            _ => Part::All,
        })
    }

    /// What `agent/service` waits by in the place of an index; `None` for others, and if it is gone.
    #[must_use]
    pub fn content_hash(&self, scene: &Scene) -> Option<String> {
        let Listing::AgentService(id) = self else { return None };
        let listed = with_id(scene, id).ok()?;
        let mut hasher = DefaultHasher::new();
        hasher.write(&Reply::json(&ServiceRow::of_agent(listed, scene)).body);
        Some(format!("{:016x}", hasher.finish()))
    }

    /// The answer, from a scene of its part.
    pub fn answer(&self, scene: &Scene, query: &Query) -> Result<Reply, Failure> {
        // With a check, so that a filter finds their fields.
        let mut sample = Listed::default();
        sample.draining = Some(String::new());
        // On no node, so that the maps of its node are empty, too.
        sample.instance.foreign = json!({ "node": "" });
        let choice = Choice { scene, query, sample: &sample };
        let (instances, nodes) = (choice.instances(), choice.nodes());
        Ok(match self {
            Listing::Services => Reply::json(&choice.names()?),
            Listing::Instances(_) => Reply::json(&choice.rows(instances, FlatRow::of)?),
            Listing::Nodes => Reply::json(&choice.rows(nodes, NodeRow::of)?),
            Listing::Node(name) | Listing::NodeServices(name) => {
                let rows = choice.rows(instances.filter(on(name)), ServiceRow::of)?;
                let rows = match self {
                    Listing::Node(_) => json!(by_id(rows)),
                    _ => json!(rows),
                };
                Reply::json(&match (scene.node(name), self) {
                    (Some(node), _) => {
                        json!({ "Node": NodeRow::of(node, scene), "Services": rows })
                    }
                    (None, Listing::Node(_)) => json!(null),
                    (None, _) => json!({ "Node": null, "Services": null }),
                })
            }
            Listing::Health(_) => Reply::json(&choice.rows(choice.healthy()?, HealthRow::of)?),
            Listing::ChecksOf(_) => Reply::json(&choice.checks(instances)?),
            Listing::ChecksOn(name) => {
                Reply::json(&choice.checks(nodes.chain(instances).filter(on(name)))?)
            }
            Listing::ChecksIn(wanted) => {
                let mut rows = choice.checks(nodes.chain(instances))?;
                rows.retain(|row| wanted == "any" || row.status.word() == wanted);
                Reply::json(&rows)
            }
            Listing::AgentServices => {
                let own = instances.filter(on(AGENT)).filter(is_registered);
                Reply::json(&by_id(choice.rows(own, ServiceRow::of_agent)?))
            }
            Listing::AgentService(id) => {
                let listed = with_id(scene, id)?;
                let mut row = ServiceRow::of_agent(listed, scene);
                row.content_hash = self.content_hash(scene);
                Reply::json(&row)
            }
            Listing::AgentChecks => {
                let rows = choice.checks(nodes.chain(instances).filter(on(AGENT)))?;
                let own = rows.iter().filter(|row| row.id != SERF_HEALTH);
                Reply::json(&own.map(|row| (&row.id, row)).collect::<BTreeMap<_, _>>())
            }
            Listing::AgentHealth(name) => {
                let summary = |listed| Summary::of(scene, listed);
                let rows: Vec<_> = instances.filter(on(AGENT)).map(summary).collect();
                let unknown = || Failure::new(404, format!("ServiceName {name} Not Found"));
                rows.iter().max_by_key(|row| row.rank).ok_or_else(unknown)?.reply(query, &rows)
            }
            Listing::AgentHealthById(id) => {
                let summary = Summary::of(scene, with_id(scene, id)?);
                summary.reply(query, &summary)
            }
            Listing::Targets => choice.targets()?,
        })
    }
}

/// What a query leaves of a scene.
#[derive(Clone, Copy)]
struct Choice<'a> {
    scene: &'a Scene,
    query: &'a Query,
    sample: &'a Listed,
}

impl<'a> Choice<'a> {
    fn nodes(self) -> impl Iterator<Item = &'a Listed> {
        self.scene.nodes().filter(move |node| self.has_meta(node))
    }

    fn instances(self) -> impl Iterator<Item = &'a Listed> {
        self.scene.instances().filter(move |listed| {
            let has = |tag| listed.instance.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
            self.query.all("tag").all(has) && self.has_meta(self.scene.home(listed))
        })
    }

    fn healthy(self) -> Result<impl Iterator<Item = &'a Listed>, Failure> {
        let any = !self.query.flag("passing")?;
        Ok(self.instances().filter(move |one| any || self.scene.status(one) == Status::Passing))
    }

    fn has_meta(self, node: &Listed) -> bool {
        self.query.all("node-meta").all(|pair| {
            let (key, value) = pair.split_once(':').unwrap_or((pair, ""));
            node.instance.metadata.get(key).is_some_and(|own| own == value)
        })
    }

    fn filter(self, sample: &impl Serialize) -> Result<Filter, Failure> {
        Filter::parse(self.query.text("filter"), sample)
    }

    fn rows<R: Serialize>(
        self,
        from: impl Iterator<Item = &'a Listed>,
        row: impl Fn(&'a Listed, &'a Scene) -> R,
    ) -> Result<Vec<R>, Failure> {
        let filter = self.filter(&row(self.sample, self.scene))?;
        let rows = from.map(|listed| row(listed, self.scene));
        Ok(rows.filter(|row| filter.admits(row)).collect())
    }

    fn checks(self, of: impl Iterator<Item = &'a Listed>) -> Result<Vec<CheckRow<'a>>, Failure> {
        let filter = self.filter(&CheckRow::blank(self.sample))?;
        Ok(of.flat_map(CheckRow::all_of).filter(|row| filter.admits(row)).collect())
    }

    fn names(self) -> Result<BTreeMap<&'a str, BTreeSet<&'a String>>, Failure> {
        let mut names = BTreeMap::<_, BTreeSet<_>>::new();
        let chosen = self.scene.instances().filter(|one| self.has_meta(self.scene.home(one)));
        for row in self.rows(chosen, FlatRow::of)? {
            names.entry(row.service_name).or_default().extend(row.service_tags);
        }
        Ok(names)
    }

    fn targets(self) -> Result<Reply, Failure> {
        let filter = self.filter(&HealthRow::of(self.sample, self.scene))?;
        let names: BTreeSet<_> = self.query.all("service").collect();
        let chosen = self.healthy()?.filter(is_registered).filter(|listed| {
            listed.instance.port != 0
                && (names.is_empty() || names.contains(listed.instance.service.as_str()))
                && filter.admits(&HealthRow::of(listed, self.scene))
        });
        let group = |listed| prometheus::group(listed, self.scene.status(listed));
        Ok(Reply::json(&chosen.map(group).collect::<Vec<_>>()))
    }
}

/// An instance in a word, for load balancers that look at the status of the answer.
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
    fn of(scene: &'a Scene, listed: &'a Listed) -> Self {
        let (node, status) = (scene.home(listed), scene.status(listed));
        let rests =
            listed.draining.is_some() || node.draining.is_some() && is_by_consul(&listed.instance);
        let mut checks = CheckRow::all_of(listed);
        if is_by_consul(&listed.instance) {
            checks.extend(CheckRow::all_of(node).into_iter().filter(|row| row.id != SERF_HEALTH));
        }
        Summary {
            aggregated_status: if rests { "maintenance" } else { status.word() },
            service: ServiceRow::of_agent(listed, scene),
            checks,
            rank: (status, rests),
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

fn with_id<'a>(scene: &'a Scene, id: &str) -> Result<&'a Listed, Failure> {
    let found = scene.services.iter().find_map(|service| service.instances.get(id));
    found.map(AsRef::as_ref).ok_or_else(|| Failure::unknown("service", id))
}

fn on(node: &str) -> impl Fn(&&Listed) -> bool {
    move |listed| node_of(&listed.instance) == node
}

/// The cluster's own members are not.
fn is_registered(listed: &&Listed) -> bool {
    listed.created.0 > 0
}

fn by_id(rows: Vec<ServiceRow<'_>>) -> BTreeMap<&str, ServiceRow<'_>> {
    rows.into_iter().map(|row| (row.id, row)).collect()
}
