//! The rules for a route's actions that types cannot express.

use hyper::header::HOST;
use hyper::http::uri::PathAndQuery;

use super::{StaticFiles, Template};
use crate::route::Route;
use crate::validation::{Checked, ensure};

pub(crate) fn validate(route: &mut Route) -> Checked {
    if let Some(cors) = &mut route.cors {
        cors.validate()?;
    }
    if let Some(auth) = &mut route.forward_auth {
        auth.validate(&route.name)?;
    }
    let realm =
        route.basic_auth.as_ref().and_then(|auth| auth.realm.as_deref()).unwrap_or_default();
    ensure(
        !realm.contains(|one: char| one.is_control() || "\"\\".contains(one)),
        "`realm` must be one line, without quotes or backslashes",
    )?;
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|one| one.is_alphanumeric() || "-_.".contains(one))
    };
    ensure(
        route.secrets().all(is_name),
        "expected the name of a secret: letters, digits, `-`, `_` and `.`",
    )?;
    let edits = &route.request_headers;
    let copied = route.forward_auth.iter().flat_map(|auth| &auth.copy_headers);
    ensure(
        edits.add.keys().chain(&edits.remove).chain(copied).all(|name| name.0 != HOST),
        "`Host` can be changed only with `request_headers.set`",
    )?;
    ensure(
        !route.prefix_redirects || route.strip_prefix,
        "`prefix_redirects` requires `strip_prefix`",
    )?;
    validate_templates(route)?;
    validate_responses(route)
}

fn validate_templates(route: &Route) -> Checked {
    let login = route.forward_auth.as_ref().and_then(|auth| auth.login.as_ref());
    ensure(
        login.is_none_or(|url| has_fixed_host(&url.outline())),
        "`login` must start with `/` or `https://HOST/`, so that the request's path cannot choose the host",
    )?;
    let urls = route.rewrite.iter().chain(route.redirect.iter().map(|redirect| &redirect.to));
    let visible: Vec<_> = urls.chain(login).chain(route.response_headers.templates()).collect();
    ensure(
        visible.iter().all(|template| template.secrets().next().is_none()),
        "a secret can be used only in `request_headers`",
    )?;
    let mut all = visible.into_iter().chain(route.request_headers.templates());
    ensure(
        all.all(|template| template.fits(route.path_regex.as_ref())),
        "a variable such as `$1` needs a group in `path_regex`",
    )?;
    let Some(outline) = route.rewrite.as_ref().map(Template::outline) else { return Ok(()) };
    ensure(!route.strip_prefix, "use `rewrite` or `strip_prefix`, not both")?;
    ensure(
        outline.starts_with('/') && outline.parse::<PathAndQuery>().is_ok(),
        "`rewrite` must start with `/` or `$path`, and be percent-encoded",
    )
}

fn validate_responses(route: &Route) -> Checked {
    if let Some(redirect) = &route.redirect {
        ensure(
            matches!(redirect.status, 301..=303 | 307 | 308),
            "a redirect's status is 301, 302, 303, 307 or 308",
        )?;
        ensure(
            route.rewrite.is_none() && !route.strip_prefix,
            "a redirect changes the path with `path_regex` and `$1`, not `rewrite` or `strip_prefix`",
        )?;
        ensure(
            has_fixed_host(&redirect.to.outline()),
            "`to` must start with `/` or `https://HOST/`, so that the request's path cannot choose the host",
        )?;
    }
    if let Some(response) = &route.respond {
        ensure((200..600).contains(&response.status), "`status` must be between 200 and 599")?;
        ensure(
            response.body.is_empty() || !matches!(response.status, 204 | 205 | 304),
            "a response with this status has no `body`",
        )?;
    }
    for page in &route.error_pages {
        ensure(
            page.file.is_some() != page.body.is_some(),
            "an error page needs either `file` or `body`",
        )?;
        ensure(
            page.status.iter().all(|status| (400..600).contains(status)),
            "an error page's `status` lists codes between 400 and 599",
        )?;
    }
    ensure(
        route.files.as_ref().is_none_or(StaticFiles::is_valid),
        "`index` and `fallback` must name files below `root`",
    )
}

fn has_fixed_host(outline: &str) -> bool {
    if let Some(path) = outline.strip_prefix('/') {
        return !path.starts_with('/');
    }
    let (scheme, rest) = outline.split_once("://").unwrap_or_default();
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    !host.is_empty() && !host.contains('$') && !scheme.contains('$')
}
