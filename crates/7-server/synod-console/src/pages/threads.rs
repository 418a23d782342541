//! How busy each member's threads are, for the page of the nodes. It takes a second, so it runs on
//! request.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use synod_alerts::doctor::{StageLoad, stage_loads};
use synod_net::html;
use synod_net::html::Html;
use synod_node::Member;
use tokio::time::sleep;

use super::nodes::{PATH, name};
use crate::peers::scrape;
use crate::widgets::{Severity, actions, aside, offer, table, text};
use crate::{Link, PageRequest};

pub(super) async fn usage(request: &PageRequest) -> Html {
    let measure = actions([offer(Link::to(PATH).with(FIELD, "measure"), "Measure for a second")]);
    if request.fields.text(FIELD).is_empty() {
        return measure;
    }
    let rows = request.members.iter().map(async |member| {
        let node = name(member);
        match loads(request, member).await {
            Ok(loads) => row(&node, &loads),
            Err(error) => [text(node), aside(error.to_string()), Html::default()],
        }
    });
    let headings = ["Member", "Busiest thread of each kind", "Saturated"];
    html!("{}{}", table(headings, join_all(rows).await, "There are no members."), measure)
}

async fn loads(request: &PageRequest, member: &Member) -> io::Result<Vec<StageLoad>> {
    let earlier = scrape(request, member).await?;
    sleep(PERIOD).await;
    let loads = stage_loads(&[earlier, scrape(request, member).await?]);
    loads.ok_or_else(|| io::Error::other("its version or its system does not measure threads"))
}

fn row(node: &str, loads: &[StageLoad]) -> [Html; 3] {
    let shares = loads.iter().map(|load| format!("{} {:.0} %", load.kind, load.busy[0] * 100.0));
    let findings = loads.iter().filter_map(|load| {
        let finding = load.finding(node)?;
        Some(html!("{}{}", Severity::Warn.chip(load.kind), aside(finding.advice)))
    });
    [text(node), text(Vec::from_iter(shares).join(", ")), findings.collect()]
}

const FIELD: &str = "threads";
const PERIOD: Duration = Duration::from_secs(1);
