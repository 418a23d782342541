//! One instance of a service: its checks, who still routes there; draining, resuming, deregistering.

use std::sync::Arc;

use synod_api::consul::services::NODES;
use synod_base::LeaseId;
use synod_net::html;
use synod_net::html::Html;
use synod_registry::{InstanceRecord, Probe, Registry, Status, keys};

use super::services;
use crate::fields::Link;
use crate::frame::Page;
use crate::refused::Refused;
use crate::visit::Visit;
use crate::widgets::{
    Tone, actions, button, card, code, confirmation, cut, facts, input, link, offer, table, text,
};

pub(crate) const VIEW: &str = "/console/services/instance";
pub(crate) const DRAIN: &str = "/console/services/drain";
pub(crate) const RESUME: &str = "/console/services/resume";
pub(crate) const DEREGISTER: &str = "/console/services/deregister";

pub(super) fn about(path: &'static str, service: &str, id: &str) -> Link {
    Link::to(path).with("service", service).with("id", id)
}

pub(super) fn state(listed: &InstanceRecord) -> Html {
    let draining = Tone::Plain.chip("draining").only_if(listed.draining.is_some());
    html!("{}{}", chip(listed.status()), draining)
}

fn chip(status: Status) -> Html {
    let tone = match status {
        Status::Passing => Tone::Good,
        Status::Warning => Tone::Warn,
        Status::Critical => Tone::Bad,
    };
    tone.chip(status.as_str())
}

pub(super) fn offers(listed: &InstanceRecord) -> Html {
    let to = |path| about(path, &listed.instance.service, &listed.instance.id);
    let first = match listed.draining {
        Some(_) => button(to(RESUME), "Resume"),
        None => offer(to(DRAIN), "Drain"),
    };
    actions([first, offer(to(DEREGISTER), "Deregister").only_if(listed.instance.service != NODES)])
}

pub(crate) async fn show(visit: &Visit) -> Result<Page, Refused> {
    let (listed, _) = chosen(visit).await?;
    let one = &listed.instance;
    let pair = |(name, value)| html!("<div><code>{} = {}</code></div>", name, value);
    let mut said = facts([
        ("Service", link(services::page_of(&one.service), &one.service)),
        ("State", state(&listed)),
        ("Address", code(one.address())),
        ("Zone", text(&one.zone)),
        ("Weight", text(one.weight)),
        ("Capacity", text(one.capacity).only_if(one.capacity > 0)),
        ("Tags", text(one.tags.join(", "))),
        ("Metadata", one.metadata.iter().map(pair).collect()),
        ("Lease", code(listed.lease).only_if(listed.lease != LeaseId::NONE)),
    ]);
    said += offers(&listed).only_if(visit.may_change(keys::of_service(&one.service)).await);
    let mut body = card("", said);
    if let Some(reason) = &listed.draining {
        let (reason, users) = (text(cut(reason, MOST_CHARS)), users(visit, &listed).await);
        body += card("Drain", facts([("Reason", reason), ("Still used by", users)]));
    }
    let rows = one.checks.iter().map(|check| {
        let (status, output) = listed.state_of(check);
        [text(&check.id), chip(status), text(how(&check.probe)), text(cut(output, MOST_CHARS))]
    });
    let none = "This instance has no health checks, so it counts as passing.";
    body += card("Checks", table(["Check", "State", "Probe", "Output"], rows, none));
    Ok(Page::new(format!("Instance {}", one.id), body))
}

async fn users(visit: &Visit, listed: &InstanceRecord) -> Html {
    let one = &listed.instance;
    match Registry::new(&visit.store).users_of(&one.service, &one.id).await {
        Ok(users) if !users.is_empty() => text(cut(&users.join(", "), MOST_CHARS)),
        Ok(_) if visit.is_current && !visit.store.was_cut() => {
            text("No clients. The instance can be stopped.")
        }
        Ok(_) => text("Currently unknown."),
        Err(error) => html!("Unknown. {}", Refused::from(error).reason),
    }
}

/// Without passwords, headers and bodies, where secrets tend to be.
fn how(probe: &Probe) -> String {
    match probe {
        Probe::Http { method, url, .. } => format!("{method} {}", redacted(url)),
        Probe::Tcp { address } => format!("TCP {address}"),
        Probe::Grpc { address, service, .. } => format!("gRPC {address} {service}"),
        Probe::Exec { command } => format!("Command: {}", command.join(" ")),
        Probe::Ttl { seconds } => format!("TTL {seconds} s"),
        Probe::Told => "Last reported status".to_owned(),
    }
}

pub(crate) async fn ask_drain(visit: &Visit) -> Result<Page, Refused> {
    let what = "will receive no new requests until it is resumed.";
    ask(visit, DRAIN, "Drain instance", what, input("Reason (optional)", "reason", "")).await
}

pub(crate) async fn drain(visit: &Visit) -> Result<Link, Refused> {
    let (service, id) = named(visit)?;
    Registry::new(&visit.kv).drain(service, id, visit.fields.text("reason")).await?;
    Ok(about(VIEW, service, id))
}

pub(crate) async fn resume(visit: &Visit) -> Result<Link, Refused> {
    let (service, id) = named(visit)?;
    Registry::new(&visit.kv).resume(service, id).await?;
    Ok(about(VIEW, service, id))
}

pub(crate) async fn ask_deregister(visit: &Visit) -> Result<Page, Refused> {
    removable(visit)?;
    let what = "will be removed immediately. If it is still running, it may register again; in \
        that case, drain it instead.";
    ask(visit, DEREGISTER, "Deregister instance", what, Html::default()).await
}

pub(crate) async fn deregister(visit: &Visit) -> Result<Link, Refused> {
    let (service, id) = removable(visit)?;
    match Registry::new(&visit.kv).deregister(service, id).await? {
        true => Ok(services::page_of(service)),
        false => Err(Refused::absent(ABSENT)),
    }
}

async fn ask(
    visit: &Visit,
    path: &'static str,
    verb: &str,
    what: &str,
    inputs: Html,
) -> Result<Page, Refused> {
    let ((service, id), (_, is_last)) = (named(visit)?, chosen(visit).await?);
    let last = html!("<p class='banner warn'>This is the last instance that accepts requests.</p>");
    let what =
        html!("<p><b>{}</b> of {} {}</p>{}{}", id, service, what, last.only_if(is_last), inputs);
    Ok(confirmation(verb, what, about(path, service, id), about(VIEW, service, id)))
}

/// A node of Consul's would leave its instances behind.
fn removable(visit: &Visit) -> Result<(&str, &str), Refused> {
    match named(visit)? {
        (NODES, _) => {
            Err(Refused::conflict("To remove a node, use the Consul API: /v1/catalog/deregister."))
        }
        named => Ok(named),
    }
}

fn named(visit: &Visit) -> Result<(&str, &str), Refused> {
    Ok((visit.fields.given("service")?, visit.fields.given("id")?))
}

/// The instance, and whether it alone takes the calls of its service.
async fn chosen(visit: &Visit) -> Result<(Arc<InstanceRecord>, bool), Refused> {
    let (service, id) = named(visit)?;
    let service = services::one(visit, service).await?;
    let listed = service.instances.get(id).ok_or_else(|| Refused::absent(ABSENT))?;
    Ok((listed.clone(), service.routable().eq([listed])))
}

const ABSENT: &str = "Instance not found.";
const MOST_CHARS: usize = 4_096;

/// The URL with `***` for its name and password.
fn redacted(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    match rest.split(['/', '?', '#']).next().and_then(|authority| authority.rfind('@')) {
        Some(at) => format!("{scheme}://***{}", &rest[at..]),
        None => url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_not_shown() {
        assert_eq!(redacted("http://u:p@x@h/a@b"), "http://***@h/a@b");
        assert_eq!(redacted("http://h/a@b"), "http://h/a@b");
    }
}
