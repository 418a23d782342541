//! Reads XML into a tree of limited size. Document types, and so custom entities, are refused.

use std::fmt::Display;

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

use crate::{Code, Result, S3Error};

/// Enough for 10,000 parts with checksums, or 1,000 long keys.
pub const MAX_BYTES: usize = 4 << 20;

/// An element, without its namespace and attributes. Its text is not trimmed: keys can end in spaces.
#[derive(Debug, Default)]
pub struct Element {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) children: Vec<Element>,
}

impl Element {
    /// Returns the root, whose name must start with `root`: some clients append `Request`.
    pub fn parse(bytes: &[u8], root: &str) -> Result<Element> {
        let mut reader = Reader::from_str(str::from_utf8(bytes).map_err(malformed)?);
        reader.config_mut().expand_empty_elements = true;
        let (mut current, mut parents, mut count) = (Element::default(), Vec::new(), 0);
        loop {
            match reader.read_event().map_err(malformed)? {
                Event::Start(_) if parents.len() == MAX_DEPTH || count == MAX_ELEMENTS => {
                    return Err(malformed("it has too many elements, or nests too deeply"));
                }
                Event::Start(start) => {
                    let name = start.local_name().as_ref().to_owned();
                    parents.push(std::mem::replace(
                        &mut current,
                        Element { name, ..Element::default() },
                    ));
                    count += 1;
                }
                Event::End(_) => {
                    let parent =
                        parents.pop().ok_or_else(|| malformed("a start tag is missing"))?;
                    let child = std::mem::replace(&mut current, parent);
                    current.children.push(child);
                }
                Event::Text(text) => current.text += &text,
                Event::CData(text) => current.text += &text,
                Event::GeneralRef(name) => {
                    current.text += &unescape(&format!("&{};", &*name)).map_err(malformed)?
                }
                Event::DocType(_) => return Err(malformed("it has a document type")),
                Event::Eof => break,
                _ => {}
            }
        }
        match <[Element; 1]>::try_from(current.children) {
            Ok([only]) if parents.is_empty() && only.name.starts_with(root) => Ok(only),
            _ => Err(malformed(format!("expected one complete element {root}"))),
        }
    }

    /// The children with this name.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The text of the first child with this name.
    pub fn text_of(&self, name: &str) -> Option<&str> {
        self.children.iter().find(|child| child.name == name).map(|child| child.text.as_str())
    }
}

/// The error for a document that cannot be used.
pub fn malformed(why: impl Display) -> S3Error {
    Code::MalformedXML.because(format!("the XML is invalid: {:.200}", why.to_string()))
}

const MAX_DEPTH: usize = 8;
const MAX_ELEMENTS: usize = 100_000;
