//! Parses the query string, including the blocking and consistency parameters of reads.

use std::time::Duration;

use super::body::duration;
use super::{ApiError, ClusterQuery, Datacenter, Endpoint};

/// The parameters of a request, decoded.
#[derive(Clone, Debug)]
pub struct Query(Vec<(String, String)>);

/// Consul's consistency modes for reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsistencyMode {
    /// Serve this node's local state.
    Stale,
    /// Neither `stale` nor `consistent` was given.
    Default,
    /// Include every write acknowledged before the request.
    Consistent,
}

impl Query {
    /// Parses a query string. Rejects another datacenter, namespace, partition or peer.
    pub fn parse(text: &str, datacenter: &Datacenter) -> Result<Query, ApiError> {
        let decoded = |text: &str| utf8(percent_decode(&text.replace('+', " "))?);
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decoded(name)?, decoded(value)?))
        };
        let pairs = text.split('&').filter(|pair| !pair.is_empty());
        if pairs.clone().count() > MAX_PARAMETERS {
            return Err(ApiError::bad_request(format!(
                "Request exceeds the limit of {MAX_PARAMETERS} parameters"
            )));
        }
        let query = Query(pairs.map(pair).collect::<Result<_, ApiError>>()?);
        datacenter.check(query.text("dc"))?;
        let tenancy = ["ns", "partition", "peer", "sameness-group"];
        ensure_default_tenancy(&tenancy.map(|name| query.text(name)))?;
        Ok(query)
    }

    /// Rejects a condition or a filter that the endpoint would not apply.
    pub fn check_supported_by(&self, endpoint: &Endpoint) -> Result<(), ApiError> {
        if self.has("cas") && !matches!(endpoint, Endpoint::Kv(_)) {
            return Err(ApiError::bad_request("Only /v1/kv accepts the parameter cas"));
        }
        let accepts_filter = match endpoint {
            Endpoint::CatalogQuery(_) => true,
            // The others have no rows to select, and clients reuse their options for them.
            Endpoint::ClusterQuery(query) => *query != ClusterQuery::Members,
            _ => false,
        };
        match accepts_filter || self.text("filter").is_empty() {
            true => Ok(()),
            false => Err(ApiError::bad_request("This endpoint does not accept a filter")),
        }
    }

    /// The first value of a parameter.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|pair| pair.0 == name).map(|pair| pair.1.as_str())
    }

    /// The first value of a parameter, or an empty string.
    #[must_use]
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Whether a parameter is present, with any value.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// All non-empty values of a parameter.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |pair| pair.0 == name && !pair.1.is_empty());
        named.map(|pair| pair.1.as_str())
    }

    /// Parses a boolean parameter. One without a value is true.
    pub fn flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.get(name).map(str::to_ascii_lowercase).as_deref() {
            None | Some("0" | "f" | "false") => Ok(false),
            Some("" | "1" | "t" | "true") => Ok(true),
            Some(other) => {
                Err(ApiError::bad_request(format!("Invalid value for {name}: {other:?}")))
            }
        }
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        let number = self.get(name).map(str::parse).transpose();
        number.map_err(|_| ApiError::bad_request(format!("Invalid {name}")))
    }

    /// The index that the client last saw; 0 for a non-blocking query.
    pub fn index(&self) -> Result<u64, ApiError> {
        if self.text("index").is_empty() {
            return Ok(0);
        }
        Ok(self.number("index")?.unwrap_or_default())
    }

    /// The maximum time that the query blocks.
    pub fn wait(&self) -> Result<Duration, ApiError> {
        match self.all("wait").next().map(duration) {
            None | Some(Some(Duration::ZERO)) => Ok(DEFAULT_WAIT),
            Some(Some(wait)) => Ok(wait.min(MAX_WAIT)),
            Some(None) => Err(ApiError::bad_request("Invalid wait time")),
        }
    }

    /// The mode selected by `stale` or `consistent`.
    pub fn consistency_mode(&self) -> Result<ConsistencyMode, ApiError> {
        match (self.has("stale"), self.has("consistent")) {
            (true, true) => Err(ApiError::bad_request("Cannot specify ?stale with ?consistent")),
            // A current answer is within any limit.
            _ if !self.text("max_stale").is_empty() => Ok(ConsistencyMode::Consistent),
            (true, false) => Ok(ConsistencyMode::Stale),
            (false, true) => Ok(ConsistencyMode::Consistent),
            (false, false) => Ok(ConsistencyMode::Default),
        }
    }

    /// A key that is equal for queries that get the same body at the same index.
    #[must_use]
    pub fn cache_key(&self) -> String {
        let beside = ["index", "wait", "hash", "stale", "consistent", "token"];
        let pairs = self.0.iter().filter(|pair| !beside.contains(&pair.0.as_str()));
        format!("{:?}", pairs.collect::<Vec<_>>())
    }
}

/// Rejects any namespace, partition or peer but the default one.
pub fn ensure_default_tenancy(places: &[&str]) -> Result<(), ApiError> {
    match places.iter().all(|place| matches!(*place, "" | "default")) {
        true => Ok(()),
        false => Err(ApiError::unsupported("namespaces, partitions or peers")),
    }
}

/// Decodes `%XX` escapes. The result need not be UTF-8.
pub(super) fn percent_decode(text: &str) -> Result<Vec<u8>, ApiError> {
    // The library passes a malformed escape through, but Consul rejects it.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(ApiError::bad_request("Invalid URL escape"));
    }
    Ok(percent_encoding::percent_decode_str(text).collect())
}

pub(super) fn utf8(bytes: Vec<u8>) -> Result<String, ApiError> {
    String::from_utf8(bytes).map_err(|_| ApiError::bad_request("Invalid URL: a name is not UTF-8"))
}

const DEFAULT_WAIT: Duration = Duration::from_mins(5);
const MAX_WAIT: Duration = Duration::from_mins(10);
const MAX_PARAMETERS: usize = 256;

#[cfg(test)]
mod tests {
    use super::percent_decode;

    #[test]
    fn escapes_are_decoded_once_and_malformed_ones_are_rejected() {
        assert_eq!(percent_decode("a+%2f%2F%2541%ffé").unwrap(), b"a+//%41\xff\xc3\xa9");
        for text in ["%", "a%4", "%4g", "%%41", "%4%41", "%+1", "%é"] {
            assert_eq!(percent_decode(text).unwrap_err().status, 400, "{text}");
        }
    }
}
