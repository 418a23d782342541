//! A bucket's object ownership. The cluster owns all objects, so this only decides whether ACLs count.

use synod_request::objects::property::OWNERSHIP;

use crate::metadata::Properties;
use crate::xml::{Document, Element, malformed};
use crate::{Code, Request, Result};

/// The ownership that disables ACLs.
pub const ENFORCED: &str = "BucketOwnerEnforced";

/// The ownership that CreateBucket asks for.
pub fn of_request(request: &Request) -> Result<Option<&'static str>> {
    let invalid = || Code::InvalidArgument.because(format!("{OWNERSHIP} must be {CHOICES}"));
    let name = request.header(OWNERSHIP).filter(|name| !name.is_empty());
    name.map(|name| find(name).ok_or_else(invalid)).transpose()
}

/// The ownership in the body of PutBucketOwnershipControls.
pub fn parse(xml: &[u8]) -> Result<&'static str> {
    let name = match &Element::parse(xml, ROOT)?.children[..] {
        [rule] if rule.name == "Rule" => rule.text_of("ObjectOwnership").and_then(find),
        _ => None,
    };
    name.ok_or_else(|| malformed(format!("expected one rule with the ownership {CHOICES}")))
}

/// The response to GetBucketOwnershipControls.
pub fn document(ownership: &str) -> Document {
    let mut xml = Document::new(ROOT);
    xml.element("Rule", |xml| _ = xml.text("ObjectOwnership", ownership));
    xml
}

/// Whether a bucket with this ownership has ACLs.
pub fn enables_acls(ownership: &str) -> bool {
    WITH_ACLS.contains(&ownership)
}

/// Whether the bucket with these properties has an ownership that disables ACLs.
pub fn is_enforced(bucket: &Properties) -> bool {
    bucket.get(OWNERSHIP).is_some_and(|ownership| !enables_acls(ownership))
}

fn find(name: &str) -> Option<&'static str> {
    WITH_ACLS.into_iter().chain([ENFORCED]).find(|known| *known == name.trim())
}

const WITH_ACLS: [&str; 2] = ["BucketOwnerPreferred", "ObjectWriter"];
const CHOICES: &str = "BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter";
const ROOT: &str = "OwnershipControls";
