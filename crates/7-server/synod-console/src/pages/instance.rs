//! One service instance: its checks and the routers that still use it; draining, resuming, deregistering.

use std::sync::Arc;

use synod_api::consul::services::NODES;
use synod_base::LeaseId;
use synod_net::html;
use synod_net::html::Html;
use synod_registry::{InstanceRecord, Probe, Registry, Status, keys};

use super::services;
use crate::widgets::{
    Severity, actions, button, card, code, confirmation, cut, facts, input, link, offer, table,
    text,
};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const VIEW: &str = "/console/services/instance";
pub(crate) const DRAIN: &str = "/console/services/drain";
pub(crate) const RESUME: &str = "/console/services/resume";
pub(crate) const DEREGISTER: &str = "/console/services/deregister";

pub(super) fn about(path: &'static str, service: &str, id: &str) -> Link {
    Link::to(path).with("service", service).with("id", id)
}

pub(super) fn state(listed: &InstanceRecord) -> Html {
    let draining = Severity::Plain.chip("draining").only_if(listed.draining.is_some());
    html!("{}{}", chip(listed.status()), draining)
}

fn chip(status: Status) -> Html {
    let severity = match status {
        Status::Passing => Severity::Good,
        Status::Warning => Severity::Warn,
        Status::Critical => Severity::Bad,
    };
    severity.chip(status.as_str())
}

pub(super) fn offers(listed: &InstanceRecord) -> Html {
    let to = |path| about(path, &listed.instance.service, &listed.instance.id);
    let first = match listed.draining {
        Some(_) => button(to(RESUME), "Resume"),
        None => offer(to(DRAIN), "Drain"),
    };
    actions([first, offer(to(DEREGISTER), "Deregister").only_if(listed.instance.service != NODES)])
}

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let (listed, _) = chosen(request).await?;
    let one = &listed.instance;
    let pair = |(name, value)| html!("<div><code>{} = {}</code></div>", name, value);
    let mut details = facts([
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
    details += offers(&listed).only_if(request.may_change(keys::of_service(&one.service)).await);
    let mut body = card("", details);
    if let Some(reason) = &listed.draining {
        let (reason, users) = (text(cut(reason, MAX_CHARS)), users(request, &listed).await);
        body += card("Drain", facts([("Reason", reason), ("Still used by", users)]));
    }
    let rows = one.checks.iter().map(|check| {
        let (status, output) = listed.state_of(check);
        [text(&check.id), chip(status), text(how(&check.probe)), text(cut(output, MAX_CHARS))]
    });
    let none = "This instance has no health checks, so it counts as passing.";
    body += card("Checks", table(["Check", "State", "Probe", "Output"], rows, none));
    Ok(Page::new(format!("Instance {}", one.id), body))
}

async fn users(request: &PageRequest, listed: &InstanceRecord) -> Html {
    let one = &listed.instance;
    match Registry::new(&request.store).users_of(&one.service, &one.id).await {
        Ok(users) if !users.is_empty() => text(cut(&users.join(", "), MAX_CHARS)),
        Ok(_) if request.is_current && !request.store.was_truncated() => {
            text("No clients. The instance can be stopped.")
        }
        Ok(_) => text("Currently unknown."),
        Err(error) => html!("Unknown. {}", PageError::from(error).reason),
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

pub(crate) async fn confirm_drain(request: &PageRequest) -> Result<Page, PageError> {
    let what = "will receive no new requests until it is resumed.";
    ask(request, DRAIN, "Drain instance", what, input("Reason (optional)", "reason", "")).await
}

pub(crate) async fn drain(request: &PageRequest) -> Result<Link, PageError> {
    let (service, id) = named(request)?;
    Registry::new(&request.kv).drain(service, id, request.fields.text("reason")).await?;
    Ok(about(VIEW, service, id))
}

pub(crate) async fn resume(request: &PageRequest) -> Result<Link, PageError> {
    let (service, id) = named(request)?;
    Registry::new(&request.kv).resume(service, id).await?;
    Ok(about(VIEW, service, id))
}

pub(crate) async fn confirm_deregister(request: &PageRequest) -> Result<Page, PageError> {
    removable(request)?;
    let what = "will be removed immediately. If it is still running, it may register again; in \
        that case, drain it instead.";
    ask(request, DEREGISTER, "Deregister instance", what, Html::default()).await
}

pub(crate) async fn deregister(request: &PageRequest) -> Result<Link, PageError> {
    let (service, id) = removable(request)?;
    match Registry::new(&request.kv).deregister(service, id).await? {
        true => Ok(services::page_of(service)),
        false => Err(PageError::absent(ABSENT)),
    }
}

async fn ask(
    request: &PageRequest,
    path: &'static str,
    verb: &str,
    what: &str,
    inputs: Html,
) -> Result<Page, PageError> {
    let ((service, id), (_, is_last)) = (named(request)?, chosen(request).await?);
    let last = html!("<p class='banner warn'>This is the last instance that accepts requests.</p>");
    let what =
        html!("<p><b>{}</b> of {} {}</p>{}{}", id, service, what, last.only_if(is_last), inputs);
    Ok(confirmation(verb, what, about(path, service, id), about(VIEW, service, id)))
}

/// A node of Consul's would leave its instances behind.
fn removable(request: &PageRequest) -> Result<(&str, &str), PageError> {
    match named(request)? {
        (NODES, _) => Err(PageError::conflict(
            "To remove a node, use the Consul API: /v1/catalog/deregister.",
        )),
        named => Ok(named),
    }
}

fn named(request: &PageRequest) -> Result<(&str, &str), PageError> {
    Ok((request.fields.given("service")?, request.fields.given("id")?))
}

/// The instance, and whether it alone takes the calls of its service.
async fn chosen(request: &PageRequest) -> Result<(Arc<InstanceRecord>, bool), PageError> {
    let (service, id) = named(request)?;
    let service = services::one(request, service).await?;
    let listed = service.instances.get(id).ok_or_else(|| PageError::absent(ABSENT))?;
    Ok((listed.clone(), service.routable().eq([listed])))
}

const ABSENT: &str = "Instance not found.";
const MAX_CHARS: usize = 4_096;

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
