//! What stands behind the `?`: flags, numbers, and what all reads have in common.

use std::time::Duration;

use super::body::duration;
use super::{Datacenter, Failure};

/// The parameters of a request, decoded.
#[derive(Clone, Debug)]
pub struct Query(Vec<(String, String)>);

/// How new an answer must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Freshness {
    /// What this node has.
    Stale,
    /// Nothing was said.
    Default,
    /// With every write that was acknowledged before.
    Consistent,
}

impl Query {
    /// Refuses one that asks for another place than this.
    pub fn parse(text: &str, datacenter: &Datacenter) -> Result<Query, Failure> {
        let decoded = |text: &str| utf8(unescaped(&text.replace('+', " "))?);
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decoded(name)?, decoded(value)?))
        };
        let pairs = text.split('&').filter(|pair| !pair.is_empty());
        if pairs.clone().count() > MOST_PARAMETERS {
            return Err(Failure::bad(format!(
                "Request exceeds the limit of {MOST_PARAMETERS} parameters"
            )));
        }
        let query = Query(pairs.map(pair).collect::<Result<_, Failure>>()?);
        datacenter.check(query.text("dc"))?;
        demand_default(&["ns", "partition", "peer"].map(|name| query.text(name)))?;
        Ok(query)
    }

    /// The first of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|pair| pair.0 == name).map(|pair| pair.1.as_str())
    }

    /// Empty if it is not there.
    #[must_use]
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Whether it is there, whatever it says.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Those of this name that are not empty.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |pair| pair.0 == name && !pair.1.is_empty());
        named.map(|pair| pair.1.as_str())
    }

    /// True by being there, unless it says otherwise.
    pub fn flag(&self, name: &str) -> Result<bool, Failure> {
        match self.get(name).map(str::to_ascii_lowercase).as_deref() {
            None | Some("0" | "f" | "false") => Ok(false),
            Some("" | "1" | "t" | "true") => Ok(true),
            Some(other) => Err(Failure::bad(format!("Invalid value for {name}: {other:?}"))),
        }
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Failure> {
        let number = self.get(name).map(str::parse).transpose();
        number.map_err(|_| Failure::bad(format!("Invalid {name}")))
    }

    /// The index that the asker has seen; 0: it does not wait.
    pub fn index(&self) -> Result<u64, Failure> {
        if self.text("index").is_empty() {
            return Ok(0);
        }
        Ok(self.number("index")?.unwrap_or_default())
    }

    /// How long it waits for another.
    pub fn wait(&self) -> Result<Duration, Failure> {
        match self.all("wait").next().map(duration) {
            None | Some(Some(Duration::ZERO)) => Ok(USUAL_WAIT),
            Some(Some(wait)) => Ok(wait.min(LONGEST_WAIT)),
            Some(None) => Err(Failure::bad("Invalid wait time")),
        }
    }

    /// How new the answer must be.
    pub fn freshness(&self) -> Result<Freshness, Failure> {
        match (self.has("stale"), self.has("consistent")) {
            (true, true) => Err(Failure::bad("Cannot specify ?stale with ?consistent")),
            (true, false) => Ok(Freshness::Stale),
            (false, true) => Ok(Freshness::Consistent),
            (false, false) => Ok(Freshness::Default),
        }
    }

    /// The same for all queries that get the same body at one index.
    #[must_use]
    pub fn essence(&self) -> String {
        let beside = ["index", "wait", "hash", "stale", "consistent", "token"];
        let pairs = self.0.iter().filter(|pair| !beside.contains(&pair.0.as_str()));
        format!("{:?}", pairs.collect::<Vec<_>>())
    }
}

pub(super) fn demand_default(places: &[&str]) -> Result<(), Failure> {
    match places.iter().all(|place| matches!(*place, "" | "default")) {
        true => Ok(()),
        false => Err(Failure::unsupported("namespaces, partitions or peers")),
    }
}

/// With a byte for each `%XX`.
pub(super) fn unescaped(text: &str) -> Result<Vec<u8>, Failure> {
    let (mut bytes, mut plain) = (text.bytes(), Vec::with_capacity(text.len()));
    while let Some(mut byte) = bytes.next() {
        if byte == b'%' {
            let mut digit = || char::from(bytes.next()?).to_digit(16);
            let digits = digit().zip(digit()).ok_or_else(|| Failure::bad("Invalid URL escape"))?;
            byte = (digits.0 * 16 + digits.1) as u8;
        }
        plain.push(byte);
    }
    Ok(plain)
}

pub(super) fn utf8(bytes: Vec<u8>) -> Result<String, Failure> {
    String::from_utf8(bytes).map_err(|_| Failure::bad("Invalid URL: a name is not UTF-8"))
}

const USUAL_WAIT: Duration = Duration::from_mins(5);
const LONGEST_WAIT: Duration = Duration::from_mins(10);
const MOST_PARAMETERS: usize = 256;
