//! [`ScanParameters`]: the query string of a scan by key or by index.

use percent_encoding::percent_decode_str;

use super::ApiError;

/// Names and decoded values, in their order.
pub(super) struct ScanParameters<'a>(Vec<(&'a str, String)>);

impl<'a> ScanParameters<'a> {
    pub fn parse(query: &'a str, known: &[&str]) -> Result<Self, ApiError> {
        let mut given = Vec::new();
        for pair in query.split('&').filter(|pair| !matches!(*pair, "" | "=")) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            if !known.contains(&name) {
                let known = known.join(", ");
                return Err(ApiError::invalid(format!(
                    "a scan accepts only the parameters {known}"
                )));
            }
            let value = value.replace('+', " ");
            let value = percent_decode_str(&value).decode_utf8().map_err(ApiError::invalid)?;
            given.push((name, value.into_owned()));
        }
        Ok(ScanParameters(given))
    }

    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(given, _)| *given == name).map(|(_, value)| value.as_str())
    }

    /// The last value. An empty one counts as absent.
    pub fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).last().filter(|value| !value.is_empty())
    }

    pub fn text(&self, name: &'static str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub fn limit(&self) -> Result<u32, ApiError> {
        let limit = self.all("limit").last().map_or(Ok(DEFAULT_ROWS), str::parse);
        limit.map_err(|_| ApiError::invalid("`limit` must be a number of rows"))
    }

    pub fn is_reverse(&self) -> Result<bool, ApiError> {
        let flag = self.all("reverse").last().map_or(Ok(false), str::parse);
        flag.map_err(|_| ApiError::invalid("`reverse` must be `true` or `false`"))
    }
}

/// Of a page, unless the request says.
const DEFAULT_ROWS: u32 = 100;
