//! The first page: whether all is well, and if not, what is not. What could not be read is never called well.

use std::cmp::Reverse;

use axum::http::StatusCode;
use synod_net::html;
use synod_net::html::{Html, Section};

use super::summary::{Finding, Summary};
use super::{alerts, jobs, keys, nodes, services, tasks};
use crate::frame::Page;
use crate::refused::Refused;
use crate::visit::Visit;
use crate::widgets::{Tone, aside, card, cut, link, several};

pub(crate) async fn show(visit: &Visit) -> Result<Page, Refused> {
    let parts = [
        (Section::Nodes, Ok(nodes::summary(visit).await)),
        (Section::Services, services::summary(visit).await),
        (Section::Alerts, alerts::summary(visit).await),
        (Section::Keys, Ok(keys::summary(visit))),
        (Section::Tasks, tasks::summary(visit).await),
        (Section::Jobs, jobs::summary(visit).await),
    ];
    let (mut tiles, mut findings, mut sees_all) = (Html::default(), Vec::new(), true);
    for (section, summary) in parts {
        match summary {
            Ok(Summary { figure, detail, findings: own }) => {
                let tone = own.iter().map(|finding| finding.tone).max().unwrap_or(Tone::Good);
                tiles += tile(section, tone, &figure, &detail);
                findings.extend(own);
            }
            Err(refused) if refused.status == StatusCode::FORBIDDEN => {
                sees_all = false;
                tiles += tile(section, Tone::Plain, "–", "permission denied");
            }
            Err(Refused { reason, .. }) => {
                tiles += tile(section, Tone::Warn, "–", "currently unavailable");
                findings.push(Finding { tone: Tone::Warn, what: reason, page: section.into() });
            }
        }
    }
    let title = match findings.len() {
        0 if visit.store.was_cut() => "No problems found in the data that was read".to_owned(),
        0 if sees_all => "No problems found".to_owned(),
        0 => "No problems found in the data you can access".to_owned(),
        1 => "1 problem needs attention".to_owned(),
        many => format!("{} need attention", several(many, "problem")),
    };
    Ok(Page::new(title, html!("{}<div class='tiles'>{}</div>", worst_first(findings), tiles)))
}

fn tile(section: Section, tone: Tone, figure: &str, detail: &str) -> Html {
    let (name, path) = section.name_and_path();
    let words = html!("<h2>{}</h2><strong>{}</strong>{}", name, figure, aside(detail));
    html!("<a class='card tile {}' href='{}'>{}</a>", tone.class(), path, words)
}

fn worst_first(mut findings: Vec<Finding>) -> Html {
    findings.sort_by_key(|finding| Reverse(finding.tone));
    let left_out = findings.len().saturating_sub(MOST_FINDINGS);
    let item = |Finding { tone, what, page }| {
        let word = if tone == Tone::Bad { "critical" } else { "warning" };
        html!("<li>{}{}</li>", tone.chip(word), link(page, cut(&what, MOST_CHARS)))
    };
    let items: Html = findings.into_iter().take(MOST_FINDINGS).map(item).collect();
    let more = aside(format!("and {left_out} more")).only_if(left_out > 0);
    card("", html!("<ul class='findings'>{}</ul>{}", items, more)).only_if(!items.is_empty())
}

const MOST_FINDINGS: usize = 12;
const MOST_CHARS: usize = 140;
