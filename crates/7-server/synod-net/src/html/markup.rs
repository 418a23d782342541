//! HTML that is safe by construction: tags come from string literals, and everything else is escaped.

use std::borrow::Cow;
use std::fmt::{Arguments, Display};
use std::ops::AddAssign;

/// A piece of a page, made by [`html!`].
#[derive(Clone, Debug, Default)]
pub struct Html(String);

/// As `format!`, but each argument that is not [`Html`] is escaped. It may stand between tags, or in an
/// attribute within quotes.
#[macro_export]
macro_rules! html {
    ($markup:literal $(, $part:expr)* $(,)?) => {
        // Behind `concat!` a `{name}` does not compile: it would get by unescaped.
        $crate::html::Html::of_macro(format_args!(
            concat!($markup) $(, $crate::html::ToHtml::to_html(&$part))*
        ))
    };
}

// Lets a crate re-export the macro without the module of the same name.
pub use html;

impl Html {
    /// For [`html!`] alone.
    #[doc(hidden)]
    pub fn of_macro(markup: Arguments<'_>) -> Html {
        Html(markup.to_string())
    }

    /// Itself if that holds, else nothing.
    pub fn only_if(self, holds: bool) -> Html {
        if holds { self } else { Html::default() }
    }

    /// The markup, which is safe to send as it is.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it renders nothing.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl AddAssign for Html {
    fn add_assign(&mut self, more: Html) {
        self.0.push_str(&more.0);
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(pieces: I) -> Html {
        Html(pieces.into_iter().map(|piece| piece.0).collect())
    }
}

/// What can stand in a page.
pub trait ToHtml {
    fn to_html(&self) -> Cow<'_, str>;
}

impl ToHtml for Html {
    fn to_html(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.0)
    }
}

impl<T: Display> ToHtml for T {
    fn to_html(&self) -> Cow<'_, str> {
        let mut markup = String::new();
        escape(&self.to_string(), &mut markup);
        Cow::Owned(markup)
    }
}

/// Appends a text of anybody's.
pub fn escape(text: &str, markup: &mut String) {
    for c in text.chars() {
        match c {
            '&' => markup.push_str("&amp;"),
            '<' => markup.push_str("&lt;"),
            '>' => markup.push_str("&gt;"),
            '"' => markup.push_str("&quot;"),
            '\'' => markup.push_str("&#39;"),
            // What no browser shows.
            c if c.is_control() && c != '\n' && c != '\t' => markup.push('\u{fffd}'),
            c => markup.push(c),
        }
    }
}
