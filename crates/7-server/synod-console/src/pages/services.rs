//! Services and their instances, from the node's own copy of the registry; what is not well comes first.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::http::StatusCode;
use synod_client::Embedded;
use synod_net::html;
use synod_net::html::{Html, Section};
use synod_registry::{InstanceRecord, Registry, Service, Status, View, keys};

use super::instance;
use super::summary::{Finding, Summary};
use crate::fields::Link;
use crate::frame::Page;
use crate::refused::Refused;
use crate::visit::Visit;
use crate::widgets::{
    ROWS, Tone, card, code, cut, hidden, input, link, next_page, search, several, table, text,
};

pub(crate) const VIEW: &str = "/console/services/view";

pub(super) fn page_of(service: &str) -> Link {
    Link::to(VIEW).with("service", service)
}

/// The instances of a service, counted; each counts once.
#[derive(Default)]
struct Tally {
    passing: usize,
    warning: usize,
    critical: usize,
    draining: usize,
}

impl Tally {
    fn of(service: &Service) -> Tally {
        let mut tally = Tally::default();
        for listed in service.instances.values() {
            match listed.status() {
                _ if listed.draining.is_some() => tally.draining += 1,
                Status::Passing => tally.passing += 1,
                Status::Warning => tally.warning += 1,
                Status::Critical => tally.critical += 1,
            }
        }
        tally
    }

    fn routable(&self) -> usize {
        self.passing + self.warning
    }

    fn trouble(&self) -> Option<(Tone, String)> {
        match (self.routable(), self.critical, self.warning) {
            (0, ..) => Some((Tone::Bad, "no available instances".into())),
            (_, 0, 0) => None,
            (_, 0, some) => Some((Tone::Warn, several(some, "instance") + " with a warning")),
            (_, some, _) => Some((Tone::Warn, several(some, "critical instance"))),
        }
    }

    fn chips(&self) -> Html {
        let all = [
            (Tone::Bad, self.critical, "critical"),
            (Tone::Warn, self.warning, "warning"),
            (Tone::Plain, self.draining, "draining"),
            (Tone::Good, self.passing, "passing"),
        ];
        let some = all.into_iter().filter(|(_, number, _)| *number > 0);
        some.map(|(tone, number, word)| tone.chip(format!("{number} {word}"))).collect()
    }
}

pub(super) async fn summary(visit: &Visit) -> Result<Summary, Refused> {
    let all = readable(visit).await?;
    let (mut findings, mut instances, mut taking) = (Vec::new(), 0, 0);
    for (name, service, tally) in &all {
        instances += service.instances.len();
        taking += tally.routable();
        findings.extend(tally.trouble().map(|(tone, what)| Finding {
            tone,
            what: format!("Service {name} has {what}"),
            page: page_of(name),
        }));
    }
    for (router, complaint) in complaints(visit).await? {
        let what = format!("{router}: {complaint}");
        findings.push(Finding { tone: Tone::Warn, what, page: Section::Services.into() });
    }
    let detail = format!("{}, {taking} available", several(instances, "instance"));
    Ok(Summary { figure: several(all.len(), "service"), detail, findings })
}

pub(crate) async fn list(visit: &Visit) -> Result<Page, Refused> {
    let wanted = visit.fields.text("find");
    let mut all = readable(visit).await?;
    all.retain(|(name, service, _)| name.contains(wanted) || service.tags.contains_key(wanted));
    all.sort_by_cached_key(|(.., tally)| Reverse(tally.trouble().map(|(tone, _)| tone)));
    let (shown, next) = visit.fields.page_of(&all)?;
    let rows = shown.iter().map(|(name, service, tally)| {
        let tags: Vec<_> =
            service.tags.keys().take(TAG_CHARS).map(|tag| cut(tag, TAG_CHARS)).collect();
        [
            link(page_of(name), name),
            html!("{} of {}", tally.routable(), service.instances.len()),
            tally.chips(),
            text(cut(&tags.join(", "), TAG_CHARS)),
        ]
    });
    let none = html!("No services found. Register one with <code>synod services register</code>.");
    let mut list = table(["Service", "Available", "Instances", "Tags"], rows, none);
    list += next_page(Link::from(Section::Services).with("find", wanted), next);
    let complaints = complaints(visit).await?;
    let rows = complaints.iter().map(|(router, complaint)| [text(router), text(complaint)]);
    let mut body = card("Rejected by xDS clients", table(["Reported by", "Error"], rows, ""))
        .only_if(!complaints.is_empty());
    body += search(Section::Services.into(), input("Name or tag", "find", wanted));
    body += card("", list);
    Ok(Page::new("Services", body))
}

pub(crate) async fn show(visit: &Visit) -> Result<Page, Refused> {
    let (name, wanted) = (visit.fields.given("service")?, visit.fields.text("find"));
    let service = one(visit, name).await?;
    let may_change = visit.may_change(keys::of_service(name)).await;
    let is_wanted = |listed: &&Arc<InstanceRecord>| {
        listed.instance.id.contains(wanted) || listed.instance.address().contains(wanted)
    };
    let mut all: Vec<_> = service.instances.values().filter(is_wanted).collect();
    all.sort_by_cached_key(|listed| Reverse((listed.status(), listed.draining.is_some())));
    let (shown, next) = visit.fields.page_of(&all)?;
    let rows = shown.iter().map(|listed| {
        let one = &listed.instance;
        [
            link(instance::about(instance::VIEW, name, &one.id), &one.id),
            instance::state(listed),
            code(one.address()),
            text(cut(&one.zone, TAG_CHARS)),
            text(one.weight),
            instance::offers(listed).only_if(may_change),
        ]
    });
    let headings = ["Instance", "State", "Address", "Zone", "Weight", ""];
    let mut list = table(headings, rows, "No instances found.");
    list += next_page(page_of(name).with("find", wanted), next);
    let inputs = html!("{}{}", hidden("service", name), input("ID or address", "find", wanted));
    let (chips, form) = (Tally::of(&service).chips(), search(Link::to(VIEW), inputs));
    Ok(Page::new(format!("Service {name}"), html!("<p>{}</p>{}{}", chips, form, card("", list))))
}

/// A service, if the visitor may read it.
pub(super) async fn one(visit: &Visit, name: &str) -> Result<Arc<Service>, Refused> {
    if !visit.rights.cover(keys::of_service(name)).await {
        return Err(Refused::denied());
    }
    Ok(view(visit).await?.read(|catalog| catalog.service(name)))
}

/// All that the visitor may read.
async fn readable(visit: &Visit) -> Result<Vec<(String, Arc<Service>, Tally)>, Refused> {
    visit.rights.within(keys::all()).await?;
    let mut all = Vec::new();
    for (name, service) in view(visit).await?.read(|catalog| catalog.services().clone()) {
        if visit.rights.cover(keys::of_service(&name)).await {
            let tally = Tally::of(&service);
            all.push((name, service, tally));
        }
    }
    Ok(all)
}

/// With what the visitor has just done in it.
async fn view(visit: &Visit) -> Result<&View, Refused> {
    let view = &visit.console.services;
    match visit.is_current {
        true => view.catch_up(&Embedded::new(visit.console.node.clone())).await?,
        false => view.loaded().await?,
    }
    Ok(view)
}

/// Who complains, and of what; none for a visitor who may not read that.
async fn complaints(visit: &Visit) -> Result<Vec<(String, String)>, Refused> {
    let notes = match Registry::new(&visit.store).routers(None).await.map_err(Refused::from) {
        Err(refused) if refused.status == StatusCode::FORBIDDEN => Vec::new(),
        notes => notes?,
    };
    let all = notes.iter().flat_map(|note| {
        note.complaints.iter().map(|one| (cut(&note.name, TAG_CHARS), cut(one, COMPLAINT_CHARS)))
    });
    Ok(all.take(ROWS).collect())
}

const TAG_CHARS: usize = 100;
const COMPLAINT_CHARS: usize = 1_000;
