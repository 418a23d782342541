//! The start page, which lists current problems. A section that cannot be read is never shown as healthy.

use std::cmp::Reverse;

use axum::http::StatusCode;
use synod_net::html;
use synod_net::html::{Html, Section};

use super::summary::{Finding, Summary};
use super::{alerts, jobs, keys, nodes, services, tables, tasks};
use crate::error::PageError;
use crate::layout::Page;
use crate::request::PageRequest;
use crate::widgets::{Severity, aside, card, cut, link, several};

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let parts = [
        (Section::Nodes, Ok(nodes::summary(request).await)),
        (Section::Services, services::summary(request).await),
        (Section::Alerts, alerts::summary(request).await),
        (Section::Keys, Ok(keys::summary(request))),
        (Section::Tables, tables::summary(request).await),
        (Section::Tasks, tasks::summary(request).await),
        (Section::Jobs, jobs::summary(request).await),
    ];
    let (mut tiles, mut findings, mut sees_all) = (Html::default(), Vec::new(), true);
    for (section, summary) in parts {
        match summary {
            Ok(Summary { figure, detail, findings: own }) => {
                let severity =
                    own.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Good);
                tiles += tile(section, severity, &figure, &detail);
                findings.extend(own);
            }
            Err(failure) if failure.status == StatusCode::FORBIDDEN => {
                sees_all = false;
                tiles += tile(section, Severity::Plain, "–", "permission denied");
            }
            Err(PageError { reason, .. }) => {
                tiles += tile(section, Severity::Warn, "–", "currently unavailable");
                findings.push(Finding {
                    severity: Severity::Warn,
                    what: reason,
                    page: section.into(),
                });
            }
        }
    }
    let title = match findings.len() {
        0 if request.store.was_truncated() => {
            "No problems found in the data that was read".to_owned()
        }
        0 if sees_all => "No problems found".to_owned(),
        0 => "No problems found in the data you can access".to_owned(),
        1 => "1 problem needs attention".to_owned(),
        many => format!("{} need attention", several(many, "problem")),
    };
    Ok(Page::new(title, html!("{}<div class='tiles'>{}</div>", worst_first(findings), tiles)))
}

fn tile(section: Section, severity: Severity, figure: &str, detail: &str) -> Html {
    let (name, path) = section.name_and_path();
    let words = html!("<h2>{}</h2><strong>{}</strong>{}", name, figure, aside(detail));
    html!("<a class='card tile {}' href='{}'>{}</a>", severity.class(), path, words)
}

fn worst_first(mut findings: Vec<Finding>) -> Html {
    findings.sort_by_key(|finding| Reverse(finding.severity));
    let left_out = findings.len().saturating_sub(MAX_FINDINGS);
    let item = |Finding { severity, what, page }| {
        let word = if severity == Severity::Bad { "critical" } else { "warning" };
        html!("<li>{}{}</li>", severity.chip(word), link(page, cut(&what, MAX_CHARS)))
    };
    let items: Html = findings.into_iter().take(MAX_FINDINGS).map(item).collect();
    let more = aside(format!("and {left_out} more")).only_if(left_out > 0);
    card("", html!("<ul class='findings'>{}</ul>{}", items, more)).only_if(!items.is_empty())
}

const MAX_FINDINGS: usize = 12;
const MAX_CHARS: usize = 140;
