//! The HTTP handlers for single rows and ordered scans.

use axum::http::{StatusCode, Uri};
use serde::Deserialize;
use serde_json::json;
use synod_tables::{Ask, Key, Reply, Scan, Span, Tables, Transaction, Txn, TxnResult};

use super::encoding;
use super::scan_parameters::ScanParameters;
use super::txn::keeps_ttl;
use super::{Answer, ApiError, Call, ParsedRequest, to_response};
use crate::protocols::http_api::{JsonValue, Seconds, parameter};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Put {
    value: JsonValue,
    ttl_seconds: Option<Seconds>,
    keep_ttl: Option<bool>,
}

pub(super) async fn get(uri: Uri, ParsedRequest(call, _): ParsedRequest) -> Answer {
    let txn = Txn::default().get(call.key.clone());
    let row = match parameter(&uri, "deadline").as_deref() {
        None | Some("false") => {
            let value = run(&call, txn).await?.values.pop().flatten();
            value.map(|value| encoding::row(&call.key, &value))
        }
        Some("true") => {
            let tables = call.allowed(&Ask::Txn { table: call.table.clone(), txn }).await?;
            tables.get_row_with_deadline(&call.table, call.key.clone()).await?.map(|found| {
                let mut row = encoding::row(&call.key, &found.value);
                row["deadline_ms"] = found.deadline_ms.into();
                row
            })
        }
        Some(_) => return Err(ApiError::invalid("`deadline` must be `true` or `false`")),
    };
    let missing = || ApiError::new(StatusCode::NOT_FOUND, "no_such_row", "row not found");
    Ok(call.format.respond(&row.ok_or_else(missing)?))
}

pub(super) async fn put(ParsedRequest(call, put): ParsedRequest<Put>) -> Answer {
    let txn = Txn::default().put(call.key.clone(), put.value.0.clone());
    if keeps_ttl(put.keep_ttl, put.ttl_seconds.is_none())? {
        let tables = call.allowed(&Ask::Txn { table: call.table.clone(), txn }).await?;
        let txn = Transaction::default().put_keep_ttl(&call.table, call.key.clone(), put.value.0);
        tables.commit_transaction(txn).await?;
    } else if let Some(Seconds(ttl)) = put.ttl_seconds {
        let tables = call.allowed(&Ask::Txn { table: call.table.clone(), txn }).await?;
        tables.put_row_with_ttl(&call.table, call.key.clone(), put.value.0, ttl).await?;
    } else {
        run(&call, txn).await?;
    }
    Ok(to_response(&json!({})))
}

pub(super) async fn delete(ParsedRequest(call, _): ParsedRequest) -> Answer {
    run(&call, Txn::default().delete(call.key.clone())).await?;
    Ok(to_response(&json!({})))
}

pub(super) async fn scan(uri: Uri, ParsedRequest(call, _): ParsedRequest) -> Answer {
    let scan = parse_scan(uri.query().unwrap_or_default())?;
    let any_scan = Ask::Scan { table: call.table.clone(), span: Span::default(), limit: 1 };
    let page = call.allowed(&any_scan).await?.scan_rows(&call.table, &scan).await?;
    let rows: Vec<_> = page.rows.iter().map(|(key, value)| encoding::row(key, value)).collect();
    Ok(call
        .format
        .respond(&json!({ "rows": rows, "next": page.next.as_ref().map(Key::to_string) })))
}

fn parse_scan(query: &str) -> Result<Scan, ApiError> {
    let given = ScanParameters::parse(query, &SCAN_PARAMETERS)?;
    let mut scan = Scan::with_bounds(given.text("bounds"), given.text("from"), given.text("to"))?;
    if given.is_reverse()? {
        scan = scan.reverse();
    }
    if let Some(cursor) = given.get("cursor") {
        scan = scan.cursor(cursor);
    }
    Ok(scan.prefix(given.text("prefix")).limit(given.limit()?))
}

async fn run(call: &Call, txn: Txn) -> Result<TxnResult, ApiError> {
    match call.ask(Ask::Txn { table: call.table.clone(), txn }).await? {
        Reply::Txn(result) => Ok(result),
        _ => unreachable!("a transaction is what was asked for"),
    }
}

const SCAN_PARAMETERS: [&str; 8] =
    ["prefix", "from", "to", "bounds", "reverse", "cursor", "limit", "format"];
