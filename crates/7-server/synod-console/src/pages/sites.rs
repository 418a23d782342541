//! This site's merging prefixes, and its links to other sites.

use std::time::Duration;

use axum::http::StatusCode;
use synod_base::readable::{count, duration};
use synod_net::auth::pages::authorize;
use synod_net::html;
use synod_net::html::{Html, Section};
use synod_protocol::sites::{LinkReport, SITE_KEY};
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;

use crate::error::PageError;
use crate::layout::Page;
use crate::request::PageRequest;
use crate::widgets::{Severity, aside, card, code, facts, next_page, table, text};

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let needs = Permission { access: Access::Read, range: KeyRange::one(SITE_KEY) };
    authorize(&request.node, needs).await?;
    let notice =
        |words: Html| Ok(Page::new("Sites", card("", html!("<p class='empty'>{}</p>", words))));
    let Some(source) = request.console.sites.get() else {
        return notice(text("This node runs without links between sites."));
    };
    if !request.is_current {
        return notice(text("Links cannot be shown while this node has no leader."));
    }
    let site = source.report().await.map_err(|error| {
        PageError::new(StatusCode::SERVICE_UNAVAILABLE, format!("Node error: {}.", error.reason))
    })?;
    if site.name.is_empty() {
        return notice(html!("This cluster is not a site. See <code>synod site init</code>."));
    }
    let mut about = vec![
        ("This site", text(&site.name)),
        ("Merging prefixes", site.prefixes.iter().map(|own| html!("{} ", code(own))).collect()),
        ("Partitions", text(site.partitions)),
        ("Tombstones", text(count(site.tombstones))),
    ];
    if !site.lost_links.is_empty() {
        about.push(("No longer linked", text(site.lost_links.join(", "))));
    }
    let mut body = card("", facts(about));
    let (links, next) = request.fields.page_of(&site.links)?;
    let headings = ["Site", "State", "Lag", "Unsent", "Held tombstones", "Clock offset"];
    let none = html!("There are no links. Add one with <code>synod site link</code>.");
    body += card("Links", table(headings, links.iter().map(link_row), none));
    body += next_page(Section::Sites.into(), next);
    Ok(Page::new("Sites", body))
}

fn link_row(link: &LinkReport) -> [Html; 6] {
    let (severity, error) = match &link.error {
        Some(error) => (Severity::Bad, aside(text(error))),
        None if link.is_lagging() => (Severity::Warn, Html::default()),
        None => (Severity::Good, Html::default()),
    };
    [
        html!("{}{}", text(&link.name), aside(link.address())),
        html!("{}{}", severity.chip(link.state()), error),
        text(duration(Duration::from_millis(link.lag_ms))),
        text(count(link.unsent)),
        text(count(link.held_tombstones)),
        text(format!("{:+} ms", link.clock_offset_ms)),
    ]
}
