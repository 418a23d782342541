//! The HTTP handlers for secondary indexes.

use axum::http::Uri;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_request::rows::IndexDefinition;
use synod_tables::{Ask, Index, IndexCall, IndexScan, Reply};

use super::scan_parameters::ScanParameters;
use super::{Answer, ApiError, Call, ParsedRequest, encoding, to_response};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wanted {
    fields: Vec<String>,
}

/// It responds before the build has ended, which may take longer than any client waits.
pub(super) async fn create(
    ParsedRequest(call, Wanted { fields }): ParsedRequest<Wanted>,
) -> Answer {
    let create = IndexCall::Create(IndexDefinition { name: call.index.clone(), fields });
    Ok(to_response(&to_json(&Index::from_reply(ask(&call, create).await?, &call.index)?)))
}

pub(super) async fn describe(ParsedRequest(call, _): ParsedRequest) -> Answer {
    let index = Index::from_reply(ask(&call, IndexCall::List).await?, &call.index)?;
    Ok(to_response(&to_json(&index)))
}

pub(super) async fn list(ParsedRequest(call, _): ParsedRequest) -> Answer {
    let Reply::Indexes(all) = ask(&call, IndexCall::List).await? else {
        unreachable!("the router answers with the indexes");
    };
    Ok(to_response(&json!({ "indexes": Vec::from_iter(all.iter().map(to_json)) })))
}

pub(super) async fn remove(ParsedRequest(call, _): ParsedRequest) -> Answer {
    ask(&call, IndexCall::Delete(call.index.clone())).await?;
    Ok(to_response(&json!({})))
}

pub(super) async fn scan(uri: Uri, ParsedRequest(call, _): ParsedRequest) -> Answer {
    let scan = parse_scan(&call.index, uri.query().unwrap_or_default())?;
    let Reply::IndexPage(page) = ask(&call, IndexCall::Scan(Box::new(scan))).await? else {
        unreachable!("the router answers with a page");
    };
    let rows = Vec::from_iter(page.rows.iter().map(|(key, value)| encoding::row(key, value)));
    Ok(call.format.respond(&json!({ "rows": rows, "next": page.next })))
}

fn parse_scan(index: &str, query: &str) -> Result<IndexScan, ApiError> {
    let given = ScanParameters::parse(query, &SCAN_PARAMETERS)?;
    let equal = given.all("equal").map(String::from).collect();
    let [from, to] = ["from", "to"].map(|bound| given.get(bound).map(String::from));
    let mut scan = IndexScan::of_json(index, equal, from, to);
    if given.is_reverse()? {
        scan = scan.reverse();
    }
    if let Some(cursor) = given.get("cursor") {
        scan = scan.cursor(cursor);
    }
    Ok(scan.prefix(given.text("prefix")).limit(given.limit()?))
}

async fn ask(call: &Call, request: IndexCall) -> Result<Reply, ApiError> {
    call.ask(Ask::Index { table: call.table.clone(), call: request }).await
}

fn to_json(Index { name, fields, is_ready, obstacle, .. }: &Index) -> Value {
    json!({ "name": name, "fields": fields, "ready": is_ready, "obstacle": obstacle })
}

const SCAN_PARAMETERS: [&str; 8] =
    ["equal", "from", "to", "prefix", "reverse", "cursor", "limit", "format"];
