//! The HTTP handlers that create, alter and remove tables, manage their partitions, and locate keys.

use serde::Deserialize;
use serde_json::{Value, json};
use synod_node::{Request, Response};
use synod_tables::{
    Ask, ConsensusProtocol, Key, Overview, Reply, Scheme, Settings, Splitting, Table, TableChange,
    TableProtocols, Tables,
};

use super::encoding::JsonKey;
use super::{Answer, ApiError, Call, ParsedRequest, to_response};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wanted {
    scheme: Option<String>,
    partitions: Option<u32>,
    replicas: Option<u32>,
    consensus: Option<String>,
    cross_partition: Option<bool>,
    split_bytes: Option<u64>,
    split_rate: Option<u64>,
    merge_after_seconds: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Alteration {
    replicas: Option<u32>,
    consensus: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Border {
    at: JsonKey,
}

impl Wanted {
    fn settings(&self) -> Result<Settings, ApiError> {
        let (usual, splitting) = (Settings::default(), Splitting::default());
        let of_ranges = self.split_bytes.or(self.split_rate).or(self.merge_after_seconds);
        let scheme = match (self.scheme.as_deref().unwrap_or("hash"), self.partitions, of_ranges) {
            ("hash", count, None) => Ok(Scheme::Hash(count.unwrap_or(1))),
            ("modulo", count, None) => Ok(Scheme::Modulo(count.unwrap_or(1))),
            ("slots", count, None) => Ok(Scheme::Slots(count.unwrap_or(1))),
            ("range", None, _) => Ok(Scheme::Range(Splitting {
                bytes: self.split_bytes.unwrap_or(splitting.bytes),
                rate: self.split_rate.unwrap_or(splitting.rate),
                merge_after_seconds: self
                    .merge_after_seconds
                    .unwrap_or(splitting.merge_after_seconds),
            })),
            ("range", ..) => {
                Err("`partitions` cannot be set for a range-partitioned table, which starts with \
                    one partition")
            }
            ("hash" | "modulo" | "slots", ..) => {
                Err("split and merge settings apply only to range-partitioned tables")
            }
            _ => Err("`scheme` must be hash, modulo or range (or slots for the `redis` table)"),
        };
        Ok(Settings {
            scheme: scheme.map_err(ApiError::invalid)?,
            replicas: self.replicas.unwrap_or(usual.replicas),
            cross_partition: self.cross_partition.unwrap_or(usual.cross_partition),
        })
    }
}

pub(super) async fn list(ParsedRequest(call, _): ParsedRequest) -> Answer {
    let Reply::Overview(overview) = call.ask(Ask::VisibleOverview).await? else {
        unreachable!("the router answers with an overview");
    };
    let protocols = protocols(&call).await;
    let tables = overview.catalog.tables.iter().filter(|table| !table.is_internal());
    let tables = tables.map(|table| outline(table, protocols.as_ref()));
    let tables: Vec<_> = tables.collect();
    Ok(to_response(&json!({ "tables": tables })))
}

pub(super) async fn create(ParsedRequest(call, wanted): ParsedRequest<Wanted>) -> Answer {
    let settings = wanted.settings()?;
    let tables = call.allowed(&Ask::Create { table: call.table.clone(), settings }).await?;
    let table = match parse_protocol(wanted.consensus)? {
        Some(protocol) => tables.create_table_with(&call.table, settings, protocol).await?,
        None => tables.create_table(&call.table, settings).await?,
    };
    to_json(&call, &table).await
}

pub(super) async fn alter(ParsedRequest(call, wanted): ParsedRequest<Alteration>) -> Answer {
    let mut change = TableChange::default();
    (change.replicas, change.consensus) = (wanted.replicas, parse_protocol(wanted.consensus)?);
    call.ask(Ask::Alter { table: call.table.clone(), change }).await?;
    Ok(to_response(&json!({})))
}

fn parse_protocol(name: Option<String>) -> Result<Option<ConsensusProtocol>, ApiError> {
    name.map(|name| name.parse().map_err(ApiError::invalid)).transpose()
}

pub(super) async fn describe(ParsedRequest(call, _): ParsedRequest) -> Answer {
    to_json(&call, &described(&call).await?).await
}

pub(super) async fn remove(ParsedRequest(call, _): ParsedRequest) -> Answer {
    call.ask(Ask::Remove { table: call.table.clone() }).await?;
    Ok(to_response(&json!({})))
}

pub(super) async fn split(ParsedRequest(call, Border { at }): ParsedRequest<Border>) -> Answer {
    let tables = call.allowed(&Ask::Split { table: call.table.clone(), at: at.0.clone() }).await?;
    to_json(&call, &tables.split(&call.table, at.0).await?).await
}

pub(super) async fn merge(ParsedRequest(call, Border { at }): ParsedRequest<Border>) -> Answer {
    let tables = call.allowed(&Ask::Merge { table: call.table.clone(), at: at.0.clone() }).await?;
    to_json(&call, &tables.merge(&call.table, at.0).await?).await
}

pub(super) async fn locate(ParsedRequest(call, _): ParsedRequest) -> Answer {
    let table = described(&call).await?;
    if let Some((slot, place)) = table.locate_slot(call.key.to_string().as_bytes()) {
        let mut description = partition(&table, place, &names(&call).await);
        description["slot"] = slot.into();
        return Ok(to_response(&description));
    }
    let place = table.locate(&call.key)?;
    Ok(to_response(&partition(&table, place, &names(&call).await)))
}

async fn described(call: &Call) -> Result<Table, ApiError> {
    let tables = call.allowed(&Ask::Describe { table: call.table.clone() }).await?;
    Ok(tables.describe_table(&call.table).await?)
}

async fn to_json(call: &Call, table: &Table) -> Answer {
    let mut description = outline(table, protocols(call).await.as_ref());
    let names = names(call).await;
    description["map"] =
        (0..table.partitions.len()).map(|place| partition(table, place, &names)).collect();
    Ok(to_response(&description))
}

/// What was done must not be reported as failed for want of names: then ids stand for them.
async fn names(call: &Call) -> Overview {
    match call.api.node.request(Request::MemberList { linearizable: false }).await {
        Ok((_, Response::Members { members, .. })) => Overview { members, ..Overview::default() },
        _ => Overview::default(),
    }
}

/// For the same reason, a protocol that cannot be read is `null`.
async fn protocols(call: &Call) -> Option<TableProtocols> {
    call.api.router.router.table_protocols().await.ok()
}

fn outline(table: &Table, protocols: Option<&TableProtocols>) -> Value {
    let mut description = json!({
        "name": table.name,
        "partitions": table.partitions.len(),
        "replicas": table.settings.replicas,
        "consensus": protocols.map(|protocols| protocols.of(table).name()),
        "cross_partition": table.settings.cross_partition,
        "settled": table.is_settled(),
    });
    description["scheme"] = match table.settings.scheme {
        Scheme::Hash(_) => "hash".into(),
        Scheme::Modulo(_) => "modulo".into(),
        Scheme::Slots(_) => "slots".into(),
        Scheme::Range(Splitting { bytes, rate, merge_after_seconds }) => {
            description["split_bytes"] = bytes.into();
            description["split_rate"] = rate.into();
            description["merge_after_seconds"] = merge_after_seconds.into();
            "range".into()
        }
    };
    description
}

fn partition(table: &Table, place: usize, names: &Overview) -> Value {
    let own = &table.partitions[place];
    let nodes: Vec<_> = own.nodes.iter().map(|node| names.name(*node)).collect();
    let mut description = json!({ "partition": place, "group": own.group.0, "nodes": nodes });
    if let Scheme::Slots(count) = table.settings.scheme {
        let slots = synod_resp::slot::span(place as u32, count);
        description["slots"] = json!([slots.start, slots.end - 1]);
    }
    if let Scheme::Range(_) = table.settings.scheme {
        description["from"] = (place > 0).then(|| own.from.to_string()).into();
        description["to"] = table.span(place).to.as_ref().map(Key::to_string).into();
    }
    description
}
