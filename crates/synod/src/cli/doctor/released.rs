//! Nodes of 761868b declare no checks, so their findings are derived from their status. A new protocol
//! needs nothing here.

use serde_json::from_value;
use synod_console::Check;
use {synod_mysql_server as sql, synod_sites_server as sites};

use super::checks::Decode;

pub(super) fn checks() -> Vec<(Check, String, Decode)> {
    let of_sql: Decode = |status| from_value(status).map(sql::doctor::findings);
    let of_sites: Decode = |report| from_value(report).map(sites::doctor::findings);
    vec![
        (sql::doctor::check(), sql::API_PATH.into(), of_sql),
        (sites::doctor::check(), sites::API_PATH.into(), of_sites),
    ]
}
