//! Writes XML. All text is escaped.

use std::fmt::{self, Display, Write};

/// What precedes the root element.
pub const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

/// A root element that is being written.
#[derive(Debug)]
pub struct Document {
    root: &'static str,
    out: String,
}

impl Document {
    /// In S3's namespace.
    pub fn new(root: &'static str) -> Self {
        Document {
            root,
            out: format!("<{root} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"),
        }
    }

    /// For errors and for the response to a form.
    pub fn without_namespace(root: &'static str) -> Self {
        Document { root, out: format!("<{root}>") }
    }

    /// Adds an element that has only text.
    pub fn text(&mut self, name: &str, value: impl Display) -> &mut Self {
        self.element(name, |xml| {
            write!(Escaped(&mut xml.out), "{value}").expect("a string takes any text")
        })
    }

    /// Adds nothing for `None`.
    pub fn optional(&mut self, name: &str, value: Option<impl Display>) -> &mut Self {
        match value {
            Some(value) => self.text(name, value),
            None => self,
        }
    }

    /// Adds an element with the children that `fill` writes.
    pub fn element(&mut self, name: &str, fill: impl FnOnce(&mut Self)) -> &mut Self {
        self.out.extend(["<", name, ">"]);
        fill(self);
        self.out.extend(["</", name, ">"]);
        self
    }

    /// Like [`Document::element`], with the attribute `xsi:type`.
    pub(crate) fn typed(
        &mut self,
        name: &str,
        kind: &str,
        fill: impl FnOnce(&mut Self),
    ) -> &mut Self {
        let namespace = " xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\"";
        self.out.extend(["<", name, namespace, " xsi:type=\"", kind, "\">"]);
        fill(self);
        self.out.extend(["</", name, ">"]);
        self
    }

    /// The text, without the declaration.
    pub fn finish(self) -> String {
        self.out + "</" + self.root + ">"
    }
}

/// For a key that a response only repeats: XML 1.0 cannot express most control characters, and a client that
/// fails to parse the response would never learn the result. Listings have `encoding-type` instead.
pub fn parsable(key: &str) -> String {
    let is_forbidden = |character: char| {
        matches!(character, ..' ' | '\u{fffe}' | '\u{ffff}') && !"\t\n\r".contains(character)
    };
    key.replace(is_forbidden, "\u{fffd}")
}

struct Escaped<'a>(&'a mut String);

impl Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|character| match character {
            '<' => self.0.write_str("&lt;"),
            '>' => self.0.write_str("&gt;"),
            '&' => self.0.write_str("&amp;"),
            '"' => self.0.write_str("&quot;"),
            ..' ' => write!(self.0, "&#{};", u32::from(character)),
            _ => self.0.write_char(character),
        })
    }
}
