//! Canned ACLs. Each is given as its name, or as `None` if it is private.
//!
//! The cluster owns all objects, so an ACL can only make something public. Users get their rights from roles.

use hyper::header::HeaderName;
use synod_request::objects::property::ACL;

use crate::xml::{Document, Element};
use crate::{Code, Request, Result, S3Error};

/// The ACL in the header `x-amz-acl`. Fails if the request has grants.
pub fn of_request(request: &Request) -> Result<Option<String>> {
    if request.headers.iter().any(|(name, value)| is_grant(name) && !value.is_empty()) {
        return Err(unsupported());
    }
    match request.header(ACL).unwrap_or_default() {
        "" | "private" | "bucket-owner-read" | "bucket-owner-full-control" => Ok(None),
        name @ (PUBLIC_READ | PUBLIC_READ_WRITE) => Ok(Some(name.into())),
        _ => Err(unsupported()),
    }
}

/// Whether the request's headers have a canned ACL or a grant.
pub fn is_in(request: &Request) -> bool {
    request.headers.keys().any(|name| name == ACL || is_grant(name))
}

/// Removes those headers. The request's signature must have been verified.
pub fn remove_from(request: &mut Request) {
    let names = request.headers.keys().filter(|name| *name == ACL || is_grant(name));
    for name in Vec::from_iter(names.cloned()) {
        request.headers.remove(name);
    }
}

fn is_grant(name: &HeaderName) -> bool {
    name.as_str().starts_with("x-amz-grant-")
}

/// The canned ACL that an `AccessControlPolicy` is equal to.
pub fn parse(xml: &[u8]) -> Result<Option<String>> {
    let (root, mut granted) = (Element::parse(xml, ROOT)?, [false; 2]);
    for grant in root.all("AccessControlList").flat_map(|list| &list.children) {
        let grantee = |name: &str| grant.all("Grantee").next()?.text_of(name);
        match (grantee("ID"), grantee("URI"), grant.text_of("Permission")) {
            (Some(OWNER), None, Some("FULL_CONTROL")) => {}
            (None, Some(ALL_USERS), Some("READ")) => granted[0] = true,
            (None, Some(ALL_USERS), Some("WRITE")) => granted[1] = true,
            _ => return Err(unsupported()),
        }
    }
    match granted {
        [false, false] => Ok(None),
        [true, false] => Ok(Some(PUBLIC_READ.into())),
        [true, true] => Ok(Some(PUBLIC_READ_WRITE.into())),
        _ => Err(unsupported()),
    }
}

/// The response to GetBucketAcl and GetObjectAcl.
pub fn document(acl: Option<&str>) -> Document {
    let owner = |xml: &mut Document| _ = xml.text("ID", OWNER).text("DisplayName", OWNER);
    let public = [acl.and(Some("READ")), (acl == Some(PUBLIC_READ_WRITE)).then_some("WRITE")];
    let mut xml = Document::new(ROOT);
    xml.element("Owner", owner).element("AccessControlList", |xml| {
        for permission in public.into_iter().flatten() {
            xml.element("Grant", |xml| {
                xml.typed("Grantee", "Group", |xml| _ = xml.text("URI", ALL_USERS));
                xml.text("Permission", permission);
            });
        }
        xml.element("Grant", |xml| {
            xml.typed("Grantee", "CanonicalUser", owner).text("Permission", "FULL_CONTROL");
        });
    });
    xml
}

fn unsupported() -> S3Error {
    Code::NotImplemented.because(
        "Synod supports only the ACLs private, public-read and public-read-write; give rights to users \
         with `synod roles grant`",
    )
}

pub(crate) const PUBLIC_READ_WRITE: &str = "public-read-write";
const PUBLIC_READ: &str = "public-read";
const ROOT: &str = "AccessControlPolicy";
const OWNER: &str = "synod";
const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
