//! A bucket's public access block. Two options refuse new public ACLs and policies, and two take the effect
//! from those that exist.

use synod_request::objects::property::PUBLIC_ACCESS_BLOCK;

use crate::Result;
use crate::metadata::Properties;
use crate::xml::{Document, Element, malformed};

/// The default blocks nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PublicAccessBlock {
    pub refuses_acls: bool,
    pub ignores_acls: bool,
    pub refuses_policies: bool,
    pub ignores_policies: bool,
}

impl PublicAccessBlock {
    /// From the properties of a bucket.
    pub fn of(bucket: &Properties) -> Self {
        let stored = bucket.get(PUBLIC_ACCESS_BLOCK).map_or("", String::as_str);
        Self::from_options(NAMES.map(|name| stored.split(',').any(|option| option == name)))
    }

    /// Reads the body of PutPublicAccessBlock. An unknown option is refused: it may be meant to block more.
    pub fn parse(xml: &[u8]) -> Result<Self> {
        let mut options = [None; 4];
        for Element { name, text, .. } in Element::parse(xml, ROOT)?.children {
            let index = NAMES.iter().position(|known| *known == name);
            match (index, text.trim().to_ascii_lowercase().parse::<bool>()) {
                (Some(index), Ok(value)) if options[index].is_none() => {
                    options[index] = Some(value);
                }
                _ => {
                    return Err(malformed(format!("{name} is unknown, repeated or not a boolean")));
                }
            }
        }
        Ok(Self::from_options(options.map(|value| value == Some(true))))
    }

    /// The value of the bucket's property.
    pub fn stored(self) -> String {
        let enabled = self.options().filter_map(|(name, is_on)| is_on.then_some(name));
        Vec::from_iter(enabled).join(",")
    }

    /// The response to GetPublicAccessBlock.
    pub fn document(self) -> Document {
        let mut xml = Document::new(ROOT);
        for (name, is_on) in self.options() {
            xml.text(name, is_on);
        }
        xml
    }

    fn from_options(options: [bool; 4]) -> Self {
        let [refuses_acls, ignores_acls, refuses_policies, ignores_policies] = options;
        PublicAccessBlock { refuses_acls, ignores_acls, refuses_policies, ignores_policies }
    }

    fn options(self) -> impl Iterator<Item = (&'static str, bool)> {
        let values =
            [self.refuses_acls, self.ignores_acls, self.refuses_policies, self.ignores_policies];
        NAMES.into_iter().zip(values)
    }
}

/// In the order of the fields.
const NAMES: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
const ROOT: &str = "PublicAccessBlockConfiguration";
