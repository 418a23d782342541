//! The start page, which lists current problems. A section that cannot be read is never shown as healthy.

use std::cmp::Reverse;

use axum::http::StatusCode;
use synod_base::readable::counted;
use synod_net::html;
use synod_net::html::Html;

use super::summary::{Finding, Summary};
use super::{alerts, jobs, keys, nodes, services, tables, tasks};
use crate::widgets::{Severity, aside, card, cut, link};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let parts = [
        (("Nodes", nodes::PATH), Ok(nodes::summary(request).await)),
        (("Services", services::PATH), services::summary(request).await),
        (("Alerts", alerts::PATH), alerts::summary(request).await),
        (("Keys", keys::PATH), Ok(keys::summary(request))),
        (("Tables", tables::PATH), tables::summary(request).await),
        (("Tasks", tasks::PATH), tasks::summary(request).await),
        (("Jobs", jobs::PATH), jobs::summary(request).await),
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
                    page: Link::to(section.1),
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
        many => format!("{} need attention", counted(many, "problem")),
    };
    Ok(Page::new(title, html!("{}<div class='tiles'>{}</div>", worst_first(findings), tiles)))
}

fn tile((name, path): (&str, &str), severity: Severity, figure: &str, detail: &str) -> Html {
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
