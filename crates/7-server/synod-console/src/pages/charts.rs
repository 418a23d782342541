//! Requests, errors, latency, disk usage and leader changes over time, from the history of every member.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use synod_base::readable::{count, size};
use synod_base::request_stats::RequestStats;
use synod_net::html;
use synod_net::html::Html;

use super::nodes::name;
use crate::chart::{Chart, Line, Unit};
use crate::history::{Interval, Period};
use crate::peers;
use crate::widgets::{aside, hidden, search, select};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const PATH: &str = "/console/charts";

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let view = View::read(request)?;
    let period = view.period;
    let mut members = Vec::from_iter(request.members.iter().map(|member| (name(member), member)));
    members.sort_by(|a, b| a.0.cmp(&b.0));
    let chosen = members.iter().filter(|(name, _)| view.node.is_none_or(|node| node == name));
    let reports =
        chosen.map(async |(name, member)| (name, peers::history(request, member, period).await));
    let reports = join_all(reports).await;
    if reports.is_empty() && view.node.is_some() {
        return Err(PageError::absent("Member not found."));
    }

    let (now_ms, mut nodes, mut body) =
        (synod_client::system_time_ms(), Vec::new(), Html::default());
    for (name, report) in reports {
        match report {
            Ok(report) => nodes.push(Node { name, steps: report.aligned(period, now_ms) }),
            Err(error) => {
                body += html!("<p class='banner warn'>The charts lack {}: {}.</p>", name, error)
            }
        }
    }
    let intervals = nodes.iter().flat_map(|node| node.steps.iter().flatten());
    let active = BTreeSet::from_iter(intervals.flat_map(Interval::active_apis));
    let mut apis: BTreeSet<&str> = request.console.sampler.apis.read().into_keys().collect();
    apis.extend(active.iter().copied().chain(view.api));
    body += view.controls(members.iter().map(|(name, _)| name.as_str()), apis);

    let traffic = view.traffic(&nodes, active);
    let chart = |id, title, unit, lines| Chart { id, title, unit, period, now_ms, lines }.render();
    let rates = |counter| traffic.iter().map(|own| own.rate(counter)).collect();
    let latency = |quantile| traffic.iter().map(|own| own.latency(quantile)).collect();
    let charts = [
        chart("requests", "Requests per second", Unit::Number, rates(|stats| stats.requests)),
        chart("errors", "Errors per second", Unit::Number, rates(|stats| stats.errors)),
        chart("median", "Latency, median", Unit::Seconds, latency(0.5)),
        chart("p99", "Latency, 99th percentile", Unit::Seconds, latency(0.99)),
        chart("disk", "Disk usage", Unit::Bytes, nodes.iter().map(Node::disk).collect()),
        chart(
            "leaders",
            "Leader changes seen",
            Unit::Number,
            nodes.iter().map(Node::leader_changes).collect(),
        ),
    ];
    body += html!("<div class='two'>{}</div>", Html::from_iter(charts));
    body += aside("Each node keeps its history in memory, so its lines begin at its last start.");
    Ok(Page::new("Charts", body))
}

/// What the user has chosen to see.
#[derive(Clone, Copy)]
struct View<'a> {
    period: Period,
    by_api: bool,
    node: Option<&'a str>,
    api: Option<&'a str>,
}

impl<'a> View<'a> {
    fn read(request: &'a PageRequest) -> Result<Self, PageError> {
        let field = |name| Some(request.fields.text(name)).filter(|text| !text.is_empty());
        let period = match field("period") {
            None | Some("hour") => Period::Hour,
            Some("day") => Period::Day,
            _ => return Err(PageError::invalid("The field “period” must be “hour” or “day”.")),
        };
        let by_api = match field("by") {
            None | Some("node") => false,
            Some("api") => true,
            _ => return Err(PageError::invalid("The field “by” must be “node” or “api”.")),
        };
        Ok(View { period, by_api, node: field("node"), api: field("api") })
    }

    fn traffic(self, nodes: &'a [Node<'a>], apis: BTreeSet<&'a str>) -> Vec<Traffic<'a>> {
        if self.by_api {
            let chosen = apis.into_iter().filter(|name| self.api.is_none_or(|api| api == *name));
            return chosen.map(|name| Traffic { name, nodes, api: Some(name) }).collect();
        }
        nodes.chunks(1).map(|nodes| Traffic { name: nodes[0].name, nodes, api: self.api }).collect()
    }

    fn controls(self, nodes: impl Iterator<Item = &'a str>, apis: BTreeSet<&'a str>) -> Html {
        let tab = |label: &str, period, by_api| {
            let is_current = (period, by_api) == (self.period, self.by_api);
            let current = html!(" aria-current='true'").only_if(is_current);
            html!(
                "<a class='button' href='{}'{}>{}</a>",
                View { period, by_api, ..self }.link(),
                current,
                label
            )
        };
        let tabs = [
            tab("Last hour", Period::Hour, self.by_api),
            tab("Last day", Period::Day, self.by_api),
            tab("By node", self.period, false),
            tab("By API", self.period, true),
        ];
        let filter = |label, field, names: Vec<&str>, chosen: Option<&str>| {
            let options = [("", "All")].into_iter().chain(names.iter().map(|name| (*name, *name)));
            select(label, field, &Vec::from_iter(options), chosen.unwrap_or_default())
        };
        let inputs = [
            hidden("period", self.period.name()),
            hidden("by", self.grouping()),
            filter("Node", "node", nodes.collect(), self.node),
            filter("API", "api", apis.into_iter().collect(), self.api),
        ];
        html!(
            "<div class='controls'><nav class='tabs' aria-label='View'>{}</nav>{}</div>",
            Html::from_iter(tabs),
            search(Link::to(PATH), Html::from_iter(inputs))
        )
    }

    fn link(self) -> Link {
        let link = Link::to(PATH).with("period", self.period.name());
        let link = link.with("by", self.grouping()).with("node", self.node.unwrap_or_default());
        link.with("api", self.api.unwrap_or_default())
    }

    fn grouping(self) -> &'static str {
        if self.by_api { "api" } else { "node" }
    }
}

struct Node<'a> {
    name: &'a str,
    steps: Vec<Option<Interval>>,
}

impl Node<'_> {
    fn disk(&self) -> Line {
        let latest = self.steps.iter().flatten().rev().find_map(|own| own.disk_bytes);
        self.line(latest.map_or("–".into(), size), |own| own.disk_bytes)
    }

    fn leader_changes(&self) -> Line {
        let changes = self.steps.iter().flatten().map(|own| own.leader_changes);
        self.line(in_total(changes.fold(0, u64::saturating_add)), |own| Some(own.leader_changes))
    }

    fn line(&self, summary: String, value: fn(&Interval) -> Option<u64>) -> Line {
        let values = self.steps.iter().map(|step| Some(value(step.as_ref()?)? as f64)).collect();
        Line { name: self.name.into(), summary, values }
    }
}

/// The requests that one line shows: those of one API or of all, on at least one node.
struct Traffic<'a> {
    name: &'a str,
    nodes: &'a [Node<'a>],
    api: Option<&'a str>,
}

impl Traffic<'_> {
    fn rate(&self, counter: fn(&RequestStats) -> u64) -> Line {
        let rate = |own: &Interval| {
            1000.0 * counter(&own.stats(self.api)) as f64 / own.length_ms.max(MIN_RATE_MS) as f64
        };
        let values = self.steps().map(|step| step.map(rate).reduce(|a, b| a + b)).collect();
        let summary = in_total(counter(&self.sum(self.steps().flatten())));
        Line { name: self.name.into(), summary, values }
    }

    fn latency(&self, quantile: f64) -> Line {
        let values = self.steps().map(|step| self.sum(step).quantile_seconds(quantile)).collect();
        let overall = self.sum(self.steps().flatten()).quantile_seconds(quantile);
        let summary = overall.map_or("–".into(), |seconds| Unit::Seconds.format(seconds));
        Line { name: self.name.into(), summary, values }
    }

    /// For each step, the intervals of the nodes that were running.
    fn steps(&self) -> impl Iterator<Item = impl Iterator<Item = &Interval>> {
        let at = |step: usize| self.nodes.iter().filter_map(move |node| node.steps[step].as_ref());
        (0..self.nodes[0].steps.len()).map(at)
    }

    fn sum<'a>(&self, intervals: impl Iterator<Item = &'a Interval>) -> RequestStats {
        intervals.fold(RequestStats::default(), |sum, own| sum.plus(&own.stats(self.api)))
    }
}

fn in_total(number: u64) -> String {
    format!("{} in total", count(number))
}

/// Keeps one request in an interval that has just begun from appearing as a high rate.
const MIN_RATE_MS: u64 = 1000;
