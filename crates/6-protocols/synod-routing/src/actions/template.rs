//! Path patterns, and texts with variables such as `$1` and `$host`.
//!
//! Patterns see the decoded path, so a group is encoded again: it cannot add a query, a host or a header.

use bytes::Bytes;
use hyper::header::HeaderValue;
use hyper::http::uri::PathAndQuery;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regex::{Regex, RegexBuilder};
use serde::Deserialize;

use crate::route::Scheme;
use crate::table::{normalize_host, normalize_path};

/// A text with variables.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Template(Vec<Part>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    Text(String),
    Group(usize),
    Secret(String),
    Scheme,
    Host,
    Path,
    RequestUri,
    Client,
    RequestId,
}

/// The values for one request, as it arrived.
pub struct Variables<'a> {
    pub scheme: Scheme,
    /// With its port.
    pub host: &'a str,
    pub target: &'a PathAndQuery,
    pub client: HeaderValue,
    pub request_id: HeaderValue,
    pub pattern: Option<&'a Pattern>,
    pub secret: &'a (dyn Fn(&str) -> Option<Bytes> + Sync),
}

/// Why a template has no value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpandError {
    /// The path is not UTF-8, or the result leaves its directory.
    Path,
    /// It is missing, or not one line of text.
    Secret,
}

/// A regular expression, which matches in linear time.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Pattern(pub(crate) Regex);

impl Template {
    pub(super) fn header_value(
        &self,
        variables: &Variables<'_>,
    ) -> Result<HeaderValue, ExpandError> {
        self.expand(variables, false)?.try_into().map_err(|_| ExpandError::Secret)
    }

    /// The path and query of a rewritten request.
    pub fn target(&self, variables: &Variables<'_>) -> Result<PathAndQuery, ExpandError> {
        let target = PathAndQuery::try_from(self.url(variables)?).ok();
        target.filter(|target| normalize_path(target.path()).is_some()).ok_or(ExpandError::Path)
    }

    /// Adds the request's query, unless the template has it already or ends with `?`.
    pub(super) fn url(&self, variables: &Variables<'_>) -> Result<String, ExpandError> {
        let mut url = self.expand(variables, true)?;
        let fragment = url.split_off(url.find('#').unwrap_or(url.len()));
        match variables.target.query() {
            _ if self.0.contains(&Part::RequestUri) => {}
            _ if url.ends_with('?') => _ = url.pop(),
            Some(query) => url.extend([if url.contains('?') { "&" } else { "?" }, query]),
            None => {}
        }
        Ok(url + &fragment)
    }

    pub(super) fn expand(
        &self,
        variables: &Variables<'_>,
        is_url: bool,
    ) -> Result<String, ExpandError> {
        let mut output = String::new();
        for part in &self.0 {
            let is_in_query = is_url && output.contains('?');
            let mut push = |value: &str| match is_in_query {
                true => output.extend(utf8_percent_encode(value, ESCAPED_IN_QUERY)),
                false => output.push_str(value),
            };
            match part {
                Part::Text(text) => output.push_str(text),
                Part::Group(number) => {
                    let escaped = if is_in_query { ESCAPED_IN_QUERY } else { ESCAPED_IN_PATH };
                    output.extend(utf8_percent_encode(&variables.group(*number)?, escaped));
                }
                Part::Secret(name) => {
                    let secret = (variables.secret)(name).ok_or(ExpandError::Secret)?;
                    output.push_str(str::from_utf8(&secret).map_err(|_| ExpandError::Secret)?);
                }
                Part::Scheme => push(variables.scheme.as_str()),
                Part::Host => push(&normalize_host(variables.host)),
                Part::Path => push(variables.target.path()),
                Part::RequestUri => push(variables.target.as_str()),
                Part::Client => push(variables.client.to_str().unwrap_or_default()),
                Part::RequestId if !is_url => {
                    push(variables.request_id.to_str().unwrap_or_default())
                }
                Part::RequestId => {
                    let id = variables.request_id.to_str().unwrap_or_default();
                    output.extend(utf8_percent_encode(id, ESCAPED_IN_QUERY));
                }
            }
        }
        Ok(output)
    }

    pub(crate) fn secrets(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| match part {
            Part::Secret(name) => Some(name.as_str()),
            _ => None,
        })
    }

    pub(super) fn fits(&self, pattern: Option<&Pattern>) -> bool {
        let groups = pattern.map_or(0, |pattern| pattern.0.captures_len());
        !self.0.iter().any(|part| matches!(part, Part::Group(number) if *number >= groups))
    }

    /// A typical value, with `$` wherever a client can choose any text.
    pub(super) fn outline(&self) -> String {
        let parts = self.0.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Scheme => "http",
            Part::Host => "host",
            Part::Path | Part::RequestUri => "/$",
            _ => "$",
        });
        parts.collect()
    }
}

impl Variables<'_> {
    fn group(&self, number: usize) -> Result<String, ExpandError> {
        let path = normalize_path(self.target.path()).ok_or(ExpandError::Path)?;
        let found = self.pattern.and_then(|pattern| pattern.0.captures(&path)?.get(number));
        let text = found.map_or("", |found| found.as_str());
        (!text.contains(char::REPLACEMENT_CHARACTER)).then(|| text.into()).ok_or(ExpandError::Path)
    }
}

impl TryFrom<String> for Template {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.contains(char::is_control) {
            return Err("the text must be one line, without control characters".into());
        }
        let (mut parts, mut rest) = (Vec::new(), text.as_str());
        while let Some((before, after)) = rest.split_once('$') {
            let name;
            (name, rest) = match after.as_bytes().first() {
                Some(b'{') => after[1..].split_once('}').ok_or("`${` lacks its `}`")?,
                Some(b'$' | b'0'..=b'9') => after.split_at(1),
                _ => {
                    let end = after.find(|one: char| !one.is_ascii_alphabetic() && one != '_');
                    after.split_at(end.unwrap_or(after.len()))
                }
            };
            parts.extend([Part::Text(before.into()), variable(name)?]);
        }
        parts.push(Part::Text(rest.into()));
        Ok(Template(parts))
    }
}

fn variable(name: &str) -> Result<Part, String> {
    Ok(match name {
        "$" => Part::Text("$".into()),
        "scheme" => Part::Scheme,
        "host" => Part::Host,
        "path" => Part::Path,
        "request_uri" => Part::RequestUri,
        "client" => Part::Client,
        "request_id" => Part::RequestId,
        _ => match (name.strip_prefix("secret:"), name.parse()) {
            (Some(secret), _) => Part::Secret(secret.into()),
            (_, Ok(number)) => Part::Group(number),
            _ => return Err(format!("unknown variable `${name}`; use {VARIABLES}")),
        },
    })
}

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // `%0A` in a path must not keep `^/admin/.*$` from matching.
        let built = RegexBuilder::new(&text).dot_matches_new_line(true).build();
        built.map(Pattern).map_err(|error| {
            let message = error.to_string();
            format!("regular expression {}", message.lines().last().unwrap_or_default())
        })
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

const VARIABLES: &str =
    "$1, $scheme, $host, $path, $request_uri, $client, $request_id, ${secret:NAME}, or $$ for `$`";
const ESCAPED_IN_QUERY: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/').remove(b':');
pub(super) const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_QUERY
    .remove(b'@')
    .remove(b',')
    .remove(b';')
    .remove(b'=')
    .remove(b'&')
    .remove(b'+')
    .remove(b'$')
    .remove(b'!')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');
