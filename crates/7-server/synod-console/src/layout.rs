//! The layout of every page: head, menu and banners.

use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use synod_net::auth::pages::CHALLENGE;
use synod_net::html;
use synod_net::html::{Html, Section};
use synod_net::response::respond;

use super::request::PageRequest;
use super::routes::ROUTES;

/// What a GET gives.
pub(super) enum Page {
    Shown {
        status: StatusCode,
        title: String,
        body: Html,
    },
    /// To be saved, never shown.
    Download(Bytes),
}

impl Page {
    pub(super) fn new(title: impl Into<String>, body: Html) -> Page {
        Page::Shown { status: StatusCode::OK, title: title.into(), body }
    }
}

/// Without a request, the user is not authenticated, and the page reveals nothing about the node.
pub(super) fn render(page: Page, section: Section, request: Option<&PageRequest>) -> Response {
    let (status, title, body) = match page {
        Page::Shown { status, title, body } => (status, title, body),
        Page::Download(bytes) => {
            let file = respond(StatusCode::OK, "application/octet-stream", bytes);
            return ([(CONTENT_DISPOSITION, "attachment; filename=value")], file).into_response();
        }
    };
    let page = html!(
        "<!DOCTYPE html>\n<html lang='en'><head><meta charset='utf-8'>\
         <meta name='viewport' content='width=device-width, initial-scale=1'>\
         <meta name='color-scheme' content='light dark'><title>{0} · Synod</title>\
         <link rel='icon' href='data:,'><link rel='stylesheet' href='/console/style.css'></head>\
         <body><a class='skip' href='#main'>Skip to content</a><header class='top'>\
         <a class='brand' href='/'>Synod</a> <span>{1}</span> <span class='user'>{2}</span>\
         </header>{3}<main id='main'>{4}<h1>{0}</h1>{5}</main></body></html>\n",
        title,
        request.map_or("", |request| &request.console.name),
        request.and_then(PageRequest::user).unwrap_or_default(),
        section.menu(),
        request.map(banners).unwrap_or_default(),
        body,
    );
    let challenge = (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, CHALLENGE)]);
    let page = respond(status, "text/html; charset=utf-8", page.as_str().to_owned());
    (challenge, page).into_response()
}

fn banners(request: &PageRequest) -> Html {
    let mut banners = Html::default();
    // A link names the action, not the words: nobody can make the console say theirs.
    let done = ROUTES.iter().find(|route| route.path == request.fields.text("done"));
    if let Some(action) = done.and_then(|route| route.action.as_ref()) {
        banners += html!("<p class='banner good' role='status'>{}</p>", action.done);
    }
    if !request.is_current {
        banners += html!(
            "<p class='banner warn'>This node cannot reach a leader. The data shown may be \
             stale.</p>"
        );
    }
    if request.store.was_truncated() {
        banners += html!(
            "<p class='banner warn'>The data exceeds the read limit for one page: counts are lower \
             bounds, and lists may be incomplete.</p>"
        );
    }
    banners
}
