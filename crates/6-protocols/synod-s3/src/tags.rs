//! The tags of objects and buckets. They are stored in the encoding of the header `x-amz-tagging`.

use std::collections::BTreeMap;

use synod_request::objects::property::TAGS;

use crate::encoding::{decode, encode_component};
use crate::metadata::Properties;
use crate::xml::{Document, Element, malformed};
use crate::{Code, Request, Result};

/// Valid tags, by key.
#[derive(Debug, Default)]
pub struct Tags(BTreeMap<String, String>);

impl Tags {
    /// The most tags that S3 allows on an object.
    pub const MAX_OF_OBJECT: usize = 10;
    /// The most tags that S3 allows on a bucket.
    pub const MAX_OF_BUCKET: usize = 50;

    /// Those of a stored object or bucket.
    pub fn of(properties: &Properties) -> Result<Self> {
        Self::from_query(properties.get(TAGS).map_or("", String::as_str), Self::MAX_OF_BUCKET)
    }

    pub(crate) fn of_request(request: &Request) -> Result<Self> {
        Self::from_query(request.header(TAGS).unwrap_or_default(), Self::MAX_OF_OBJECT)
    }

    fn from_query(query: &str, max_count: usize) -> Result<Self> {
        let mut tags = Tags::default();
        for pair in query.replace('+', " ").split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            tags.add(&decode(key)?, &decode(value)?, max_count)?;
        }
        Ok(tags)
    }

    /// Reads a `Tagging` document.
    pub fn parse(xml: &[u8], max_count: usize) -> Result<Self> {
        let (root, mut tags) = (Element::parse(xml, "Tagging")?, Tags::default());
        let set = root.all("TagSet").next().ok_or_else(|| malformed("it has no TagSet"))?;
        set.children.iter().try_for_each(|tag| tags.add_element(tag, max_count))?;
        Ok(tags)
    }

    /// The tags in a `CreateBucketConfiguration`.
    pub fn of_new_bucket(configuration: &Element) -> Result<Self> {
        let mut tags = Tags::default();
        for tag in configuration.all("Tags").flat_map(|list| &list.children) {
            tags.add_element(tag, Self::MAX_OF_BUCKET)?;
        }
        Ok(tags)
    }

    pub(crate) fn add_element(&mut self, tag: &Element, max_count: usize) -> Result<()> {
        let key = tag.text_of("Key").filter(|_| tag.children.len() <= 2);
        let key = key.ok_or_else(|| malformed("a Tag needs one Key and its Value"))?;
        self.add(key, tag.text_of("Value").unwrap_or_default(), max_count)
    }

    fn add(&mut self, key: &str, value: &str, max_count: usize) -> Result<()> {
        let problem = if !(1..=128).contains(&key.chars().count()) || value.chars().count() > 256 {
            "a tag has a key of 1 to 128 characters, and a value of at most 256".to_owned()
        } else if key.contains(char::is_control) || value.contains(char::is_control) {
            "a tag cannot have control characters".to_owned()
        } else if self.0.insert(key.into(), value.into()).is_some() {
            format!("the tag {key:?} is repeated")
        } else if self.0.len() > max_count {
            format!("at most {max_count} tags are allowed")
        } else {
            return Ok(());
        };
        Err(Code::InvalidTag.because(problem))
    }

    pub(crate) fn contains(&self, others: &Tags) -> bool {
        others.0.iter().all(|(key, value)| self.0.get(key) == Some(value))
    }

    /// The value of the property. `None` if there are no tags.
    pub fn stored(&self) -> Option<String> {
        let pairs = self
            .0
            .iter()
            .map(|(key, value)| encode_component(key) + "=" + encode_component(value).as_str());
        (!self.0.is_empty()).then(|| Vec::from_iter(pairs).join("&"))
    }

    /// The response to GetObjectTagging and GetBucketTagging.
    pub fn document(&self) -> Document {
        let mut xml = Document::new("Tagging");
        xml.element("TagSet", |xml| {
            for (key, value) in &self.0 {
                xml.element("Tag", |xml| _ = xml.text("Key", key).text("Value", value));
            }
        });
        xml
    }
}
