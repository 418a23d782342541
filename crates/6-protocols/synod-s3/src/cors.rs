//! A bucket's rules for requests from web pages of other origins.

use crate::xml::{Document, Element, malformed};
use crate::{Code, Result};

/// A valid `CORSConfiguration`.
#[derive(Debug)]
pub struct CorsRules(Vec<Element>);

impl CorsRules {
    /// Allows every origin, method and header, but no cookies or client certificates.
    pub fn permissive() -> Self {
        let mut rule = Element::default();
        let methods = ["GET", "HEAD", "PUT", "POST", "DELETE"].map(|method| (METHOD, method));
        let others =
            [(ORIGIN, "*"), (HEADER, "*"), ("ExposeHeader", "ETag"), ("ExposeHeader", "*")];
        for (name, text) in methods.into_iter().chain(others) {
            rule.children.push(Element {
                name: name.into(),
                text: text.into(),
                children: Vec::new(),
            });
        }
        CorsRules(vec![rule])
    }

    /// Reads and validates the document.
    pub fn parse(xml: &[u8]) -> Result<Self> {
        if xml.len() > MAX_BYTES {
            return Err(Code::MaxMessageLengthExceeded
                .because(format!("CORS rules have at most {MAX_BYTES} bytes")));
        }
        let rules = Element::parse(xml, ROOT)?.children;
        if !(1..=MAX_RULES).contains(&rules.len()) {
            return Err(malformed(format!("expected 1 to {MAX_RULES} rules")));
        }
        for rule in &rules {
            if rule.name != "CORSRule" || rule.text_of(ORIGIN).and(rule.text_of(METHOD)).is_none() {
                return Err(malformed("a CORSRule needs an AllowedOrigin and an AllowedMethod"));
            }
            rule.children.iter().try_for_each(check_field)?;
        }
        Ok(CorsRules(rules))
    }

    /// The response to GetBucketCors.
    pub fn document(&self) -> Document {
        let mut xml = Document::new(ROOT);
        for rule in &self.0 {
            xml.element("CORSRule", |xml| {
                for field in &rule.children {
                    xml.text(&field.name, field.text.trim());
                }
            });
        }
        xml
    }

    /// The response headers of the first rule that allows a request. `headers` are separated by commas.
    pub fn allow(
        &self,
        origin: &str,
        method: &str,
        headers: &str,
    ) -> Option<Vec<(&'static str, String)>> {
        let rule = self.0.iter().find(|rule| {
            let allows = |field, value: &str| values(rule, field).any(|own| matches(own, value));
            let mut names = headers.split(',').map(str::trim).filter(|name| !name.is_empty());
            allows(ORIGIN, origin)
                && allows(METHOD, method)
                && names.by_ref().take(MAX_HEADERS).all(|name| allows(HEADER, name))
                && names.next().is_none()
        })?;
        let is_public = values(rule, ORIGIN).any(|own| own == "*");
        let list = |field| Vec::from_iter(values(rule, field)).join(", ");
        let mut all = vec![
            ("access-control-allow-origin", if is_public { "*" } else { origin }.to_owned()),
            ("access-control-allow-credentials", if is_public { "" } else { "true" }.to_owned()),
            ("access-control-allow-methods", list(METHOD)),
            ("access-control-allow-headers", headers.to_owned()),
            ("access-control-expose-headers", list("ExposeHeader")),
            ("access-control-max-age", list("MaxAgeSeconds")),
        ];
        all.retain(|(_, value)| !value.is_empty());
        Some(all)
    }
}

fn check_field(Element { name, text, .. }: &Element) -> Result<()> {
    let text = text.trim();
    let is_valid = match name.as_str() {
        ORIGIN | HEADER | "ExposeHeader" => {
            text.matches('*').count() <= 1 && text.bytes().all(|byte| byte.is_ascii_graphic())
        }
        METHOD => matches!(text, "GET" | "HEAD" | "PUT" | "POST" | "DELETE"),
        "MaxAgeSeconds" => text.parse::<u32>().is_ok(),
        other => other == "ID",
    };
    is_valid.then_some(()).ok_or_else(|| {
        Code::InvalidRequest.because(format!("a CORS rule cannot have the {name} {text:?}"))
    })
}

fn values<'a>(rule: &'a Element, field: &'a str) -> impl Iterator<Item = &'a str> {
    rule.all(field).map(|own| own.text.trim())
}

/// A pattern has at most one `*`. Case is ignored.
fn matches(pattern: &str, value: &str) -> bool {
    let Some((start, end)) = pattern.split_once('*') else {
        return pattern.eq_ignore_ascii_case(value);
    };
    let value = value.as_bytes();
    value.len() >= start.len() + end.len()
        && value[..start.len()].eq_ignore_ascii_case(start.as_bytes())
        && value[value.len() - end.len()..].eq_ignore_ascii_case(end.as_bytes())
}

const ROOT: &str = "CORSConfiguration";
const ORIGIN: &str = "AllowedOrigin";
const METHOD: &str = "AllowedMethod";
const HEADER: &str = "AllowedHeader";
const MAX_RULES: usize = 100;
const MAX_HEADERS: usize = 100;
const MAX_BYTES: usize = 64 * 1024;
