//! Users and roles. As in etcd's API, root sees all of them, and other users see themselves and their own
//! roles. Of a password, the pages show only whether there is one.

use synod_base::readable::{count, counted};
use synod_net::auth::AuthSnapshot;
use synod_net::html;
use synod_net::html::Html;
use synod_state::auth::{Access, Permission, ROOT};
use synod_state::kv::KeyRange;

use crate::key_text::{MAX_KEY_BYTES, escape};
use crate::widgets::{
    ROWS, actions, aside, card, code, cut, input, link, next_page, offer, search, table, text,
};
use crate::{Link, Page, PageError, PageRequest, Summary};

pub(crate) const PATH: &str = "/console/users";
pub(crate) const ROLES: &str = "/console/users/roles";
pub(crate) const ROLE: &str = "/console/users/role";

pub(crate) async fn summary(request: &PageRequest) -> Result<Option<Summary>, PageError> {
    let is_root = request.is_root().await;
    let known = request.console.users.borrow();
    let state = if known.enabled { "enabled" } else { "disabled" };
    let detail = format!("{}; authentication is {state}", counted(known.roles.len(), "role"));
    Ok((is_root && !known.users.is_empty())
        .then(|| Summary::new(counted(known.users.len(), "user"), detail)))
}

pub(crate) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let (known, filter) = (visible(request).await, request.fields.text("filter"));
    let users = Vec::from_iter(known.users.iter().filter(|(name, _)| name.contains(filter)));
    let (users, next) = request.fields.page_of(&users)?;
    let rows = users.iter().map(|(name, user)| {
        let login = if user.password.is_some() { "password or certificate" } else { "certificate" };
        [
            text(cut(name, MAX_CHARS)),
            joined(user.roles.iter().map(|role| role_link(role))),
            text(login),
        ]
    });
    let notice =
        html!("<p class='banner plain'>Authentication is disabled, so clients need no user.</p>");
    let mut body = notice.only_if(!known.enabled);
    let form = search(Link::to(PATH), input("Name contains", "filter", filter));
    body += html!("<div class='bar'>{}{}</div>", form, offer(Link::to(ROLES), "Roles"));
    body += card("", table(["User", "Roles", "Login"], rows, "No users found."));
    body += next_page(Link::to(PATH).with("filter", filter), next);
    Ok(Page::new("Users", body))
}

pub(crate) async fn list_roles(request: &PageRequest) -> Result<Page, PageError> {
    let (known, filter) = (visible(request).await, request.fields.text("filter"));
    let roles = Vec::from_iter(known.roles.iter().filter(|(name, _)| name.contains(filter)));
    let (roles, next) = request.fields.page_of(&roles)?;
    let rows = roles.iter().map(|(name, granted)| {
        let users = known.users.iter().filter(|(_, user)| user.roles.contains(*name));
        let permissions =
            if *name == ROOT { text("all") } else { text(count(granted.len() as u64)) };
        [role_link(name), permissions, joined(users.map(|(name, _)| text(cut(name, MAX_CHARS))))]
    });
    let mut body = search(Link::to(ROLES), input("Name contains", "filter", filter));
    body += card("", table(["Role", "Permissions", "Users"], rows, "No roles found."));
    body += next_page(Link::to(ROLES).with("filter", filter), next);
    Ok(Page::new("Roles", body))
}

pub(crate) async fn show_role(request: &PageRequest) -> Result<Page, PageError> {
    let (known, name) = (visible(request).await, request.fields.given("name")?);
    let title = format!("Role {}", cut(name, MAX_CHARS));
    let granted = match known.roles.get(name) {
        _ if name == ROOT => return Ok(Page::notice(&title, "This role may do everything.")),
        Some(granted) => granted,
        None if request.is_root().await => return Err(PageError::absent("Role not found.")),
        None => return Err(PageError::denied()),
    };
    let (granted, next) = request.fields.page_of(granted)?;
    let mut body = actions([offer(Link::to(ROLES), "All roles")]);
    body += card(
        "",
        table(
            ["Keys", "Applies to", "Access"],
            granted.iter().map(permission_row),
            "No permissions.",
        ),
    );
    body += next_page(Link::to(ROLE).with("name", name), next);
    Ok(Page::new(title, body))
}

async fn visible(request: &PageRequest) -> AuthSnapshot {
    let mut known = request.console.users.borrow().clone();
    if !request.is_root().await {
        known.users.retain(|name, _| request.user() == Some(name.as_str()));
        known.roles.retain(|role, _| known.users.values().any(|user| user.roles.contains(role)));
    }
    known
}

fn permission_row(Permission { access, range }: &Permission) -> [Html; 3] {
    let [from, to] = [&range.key, &range.range_end].map(|key| code(cut(&escape(key), MAX_CHARS)));
    let subject = SUBJECTS.iter().find(|(prefix, _)| range.key.starts_with(prefix.as_bytes()));
    let subject = subject.map_or("keys", |(_, subject)| subject);
    let (keys, subject) = match (&range.key[..], &range.range_end[..]) {
        (_, []) => (from, subject),
        // The end of this range has password hashes.
        (key, _) if key.starts_with(b"synod/redis-acl/") => (from, subject),
        ([] | [0], [0]) => (text("all keys"), "all data"),
        _ if *range == KeyRange::prefix(range.key.clone()) => (html!("prefix {}", from), subject),
        (_, [0]) => (html!("from {}", from), "a range of keys"),
        _ => (html!("from {}, below {}", from, to), "a range of keys"),
    };
    let access = match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::ReadWrite => "read and write",
    };
    [keys, text(subject), text(access)]
}

fn role_link(name: &str) -> Html {
    match name.len() <= MAX_KEY_BYTES {
        true => link(Link::to(ROLE).with("name", name), cut(name, MAX_CHARS)),
        false => text(cut(name, MAX_CHARS)),
    }
}

fn joined(mut names: impl Iterator<Item = Html>) -> Html {
    let first = names.by_ref().take(ROWS).reduce(|all, name| html!("{}, {}", all, name));
    let more = names.count();
    html!("{}{}", first.unwrap_or_default(), aside(format!("and {more} more")).only_if(more > 0))
}

/// What permissions on the keys with a prefix stand for.
const SUBJECTS: [(&str, &str); 10] = [
    ("synod/rows/", "table rows"),
    ("synod/topics/", "topics"),
    ("synod/topic-groups/", "consumer groups"),
    ("synod/redis/", "Redis keys and channels"),
    ("synod/redis-commands/", "Redis commands"),
    ("synod/redis-acl/", "Redis ACL rules"),
    ("synod/fs/", "files"),
    ("synod/new-files/", "adding files"),
    ("synod/tasks/", "task queues"),
    ("synod/services/", "services"),
];
const MAX_CHARS: usize = 255;
