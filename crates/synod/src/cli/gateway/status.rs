//! `synod gateway status`.

use std::io::{self, Write};

use synod_routing::status::{GatewayStatus, ROUTE_COLUMNS, route_rows};
use synod_routing::store::{RouteStore, StoreError};
use synod_routing::table::RouteTable;

use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::output::{plain, print_table};

pub(super) async fn show(cluster: &Cluster) -> Outcome {
    let (kv, out) = (cluster.connect()?, &mut io::stdout());
    let gateways = GatewayStatus::list(&kv).await?;
    let mut rows = vec![["GATEWAY", "ADDRESSES", "VERSION"].map(String::from).to_vec()];
    for GatewayStatus { name, addresses, version, error, .. } in &gateways {
        let error = error.as_ref().map(|error| format!(" ({})", plain(error))).unwrap_or_default();
        rows.push(vec![plain(name), plain(&addresses.join(",")), format!("{version}{error}")]);
    }
    match gateways.is_empty() {
        true => writeln!(out, "no gateway is running")?,
        false => print_table(out, &rows)?,
    }

    let current = RouteStore::new(&kv).current().await?;
    let table = RouteTable::parse(&current.text).map_err(StoreError::from)?;
    let mut rows = vec![ROUTE_COLUMNS.map(str::to_uppercase).to_vec()];
    rows.extend(
        route_rows(&table, &gateways).into_iter().map(|row| row.map(|cell| plain(&cell)).to_vec()),
    );
    writeln!(out)?;
    Ok(print_table(out, &rows)?)
}
