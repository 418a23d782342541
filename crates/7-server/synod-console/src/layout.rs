//! The layout of every page: head, menu and banners.

use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use synod_net::auth::pages::CHALLENGE;
use synod_net::html;
use synod_net::html::Html;
use synod_net::response::respond;

use super::request::PageRequest;
use super::widgets::card;

/// What a GET gives.
#[non_exhaustive]
pub enum Page {
    #[non_exhaustive]
    Shown { status: StatusCode, title: String, body: Html },
    /// To be saved, never shown.
    Download(Bytes),
}

impl Page {
    /// A page that the console wraps in its header and menu.
    pub fn new(title: impl Into<String>, body: Html) -> Page {
        Page::Shown { status: StatusCode::OK, title: title.into(), body }
    }

    /// A page that only says why there is nothing to show.
    pub fn notice(title: &str, why: impl html::ToHtml) -> Page {
        Page::new(title, card("", html!("<p class='empty'>{}</p>", why)))
    }
}

/// Without a request, the user is not authenticated, and the page reveals nothing about the node.
pub(super) fn render(page: Page, menu: &Html, request: Option<&PageRequest>) -> Response {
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
        *menu,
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
    if let Some(done) = request.console.done_messages.get(request.fields.text("done")) {
        banners += html!("<p class='banner good' role='status'>{}</p>", done);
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
