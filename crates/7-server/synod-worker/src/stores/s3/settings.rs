//! Reads the endpoint and credentials from environment variables.
//!
//! The variables are those of the AWS tools, with the same meaning and precedence, plus some of the client's
//! (`AWS_ALLOW_HTTP`). An empty variable counts as unset. AWS configuration files are not read. It is an
//! error if a variable refers to them and no other credentials are given, because falling back to instance
//! credentials would use an unintended identity.

use std::collections::BTreeMap;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

/// The variables by their names.
pub(super) type Variables = BTreeMap<String, String>;

/// Those of this process that a client may heed.
pub(super) fn of_process() -> Variables {
    let variables = std::env::vars_os();
    let text = variables
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    text.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()).collect()
}

/// A client builder for a bucket, without its transport. Fails if the variables are invalid.
pub(super) fn client(variables: &Variables, bucket: &str) -> Result<AmazonS3Builder, String> {
    check_identity(variables)?;
    let mut client = AmazonS3Builder::new();
    for (name, value) in variables {
        match name.to_ascii_lowercase().parse() {
            // The endpoint is selected below.
            Ok(AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint) | Err(_) => {}
            Ok(key) => client = client.with_config(key, value),
        }
    }
    if let Some(token) = variables.get("AWS_SESSION_TOKEN") {
        // The client knows other names for it, too.
        client = client.with_token(token);
    }
    let allows_http = is_true(variables, "AWS_ALLOW_HTTP");
    client = client.with_allow_http(allows_http).with_bucket_name(bucket);
    let Some((name, endpoint)) = endpoint(variables) else {
        return default_endpoint(variables, client, bucket);
    };
    let scheme = endpoint.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    match scheme.as_deref() {
        Some("https") => {}
        Some("http") if allows_http => {}
        Some("http") => {
            return Err(format!(
                "{name} starts with http://: to allow sending credentials and data without TLS, \
                 set AWS_ALLOW_HTTP=true"
            ));
        }
        _ => return Err(format!("{name} is `{endpoint}`: it must start with https:// or http://")),
    }
    Ok(client.with_endpoint(endpoint))
}

/// The variable that says where the store is, and what it says.
fn endpoint(variables: &Variables) -> Option<(&'static str, &str)> {
    if is_true(variables, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") {
        return None;
    }
    // The one for this service before the one for all; the third name is the client's.
    let names = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
    names.into_iter().find_map(|name| Some((name, variables.get(name)?.as_str())))
}

/// Uses the client's default endpoint, except where the AWS tools would choose another.
fn default_endpoint(
    variables: &Variables,
    client: AmazonS3Builder,
    bucket: &str,
) -> Result<AmazonS3Builder, String> {
    let region = client.get_config_value(&AmazonS3ConfigKey::Region);
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    if is_true(variables, "AWS_USE_FIPS_ENDPOINT") {
        return Err(format!(
            "AWS_USE_FIPS_ENDPOINT is set: specify the endpoint with \
             AWS_ENDPOINT_URL_S3=https://s3-fips.{region}.amazonaws.com"
        ));
    }
    if !region.starts_with("cn-") {
        return Ok(client);
    }
    // China's have a domain of their own.
    let host = format!("s3.{region}.amazonaws.com.cn");
    Ok(client.with_endpoint(match is_true(variables, "AWS_VIRTUAL_HOSTED_STYLE_REQUEST") {
        true => format!("https://{bucket}.{host}"),
        false => format!("https://{host}"),
    }))
}

/// Fails if the variables specify only unsupported credential sources.
fn check_identity(variables: &Variables) -> Result<(), String> {
    let has = |name: &str| variables.contains_key(name);
    let is_known = has("AWS_ACCESS_KEY_ID")
        || has("AWS_SECRET_ACCESS_KEY")
        || has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN")
        || has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        || has("AWS_CONTAINER_CREDENTIALS_FULL_URI")
            && has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        || is_true(variables, "AWS_SKIP_SIGNATURE");
    if is_known {
        return Ok(());
    }
    if let Some(name) = ELSEWHERE.into_iter().find(|name| has(name)) {
        return Err(format!(
            "{name} is set, but this credential source is not supported: set AWS_ACCESS_KEY_ID \
             and AWS_SECRET_ACCESS_KEY (`aws configure export-credentials --format env` prints \
             them), or unset it to use this machine's instance role"
        ));
    }
    if is_true(variables, "AWS_EC2_METADATA_DISABLED") {
        let what = "AWS_ACCESS_KEY_ID is not set, and AWS_EC2_METADATA_DISABLED prevents fetching \
                    instance credentials";
        return Err(what.to_owned());
    }
    Ok(())
}

/// Variables for credential sources that the AWS tools support and this client does not.
const ELSEWHERE: [&str; 4] = [
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];

/// Whether a switch is on, in all words that the client takes for it.
fn is_true(variables: &Variables, name: &str) -> bool {
    let value = variables.get(name).map(|value| value.to_ascii_lowercase());
    matches!(value.as_deref(), Some("true" | "1" | "on" | "yes" | "y"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The endpoint that these variables lead to, beside a key.
    fn endpoint_of(variables: &[(&str, &str)]) -> Result<Option<String>, String> {
        let key = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
        let variables = variables.iter().chain(&key);
        let variables = variables.map(|&(name, value)| (name.to_owned(), value.to_owned()));
        let client = client(&variables.collect(), "bucket")?;
        assert_eq!(client.get_config_value(&AmazonS3ConfigKey::S3Endpoint), None);
        Ok(client.get_config_value(&AmazonS3ConfigKey::Endpoint))
    }

    #[test]
    fn the_endpoint_for_s3_comes_before_the_one_for_all_services_and_one_rule_holds_for_both() {
        let (all, s3) = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3");
        let allowed = ("AWS_ALLOW_HTTP", "True");
        let found = |endpoint: &str| Ok(Some(endpoint.to_owned()));
        for name in [all, s3] {
            assert_eq!(endpoint_of(&[(name, "http://a"), allowed]), found("http://a"));
            assert_eq!(endpoint_of(&[(name, "https://a")]), found("https://a"));
            let error = endpoint_of(&[(name, "http://a")]).unwrap_err();
            assert!(error.starts_with(&format!("{name} starts with http://")), "{error}");
            let error = endpoint_of(&[(name, "a:9000"), allowed]).unwrap_err();
            assert!(error.starts_with(name) && error.contains("a:9000"), "{error}");
        }
        // What does not count is not looked at.
        assert_eq!(endpoint_of(&[(all, "http://a"), (s3, "https://b")]), found("https://b"));
        assert!(endpoint_of(&[(all, "https://a"), (s3, "http://b")]).is_err());
        let ignored = ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true");
        assert_eq!(endpoint_of(&[(all, "http://a"), (s3, "http://b"), ignored]), Ok(None));
    }

    #[test]
    fn a_region_of_china_has_its_own_domain_and_a_fips_endpoint_is_not_guessed() {
        let china = ("AWS_REGION", "cn-north-1");
        let host = "s3.cn-north-1.amazonaws.com.cn";
        assert_eq!(endpoint_of(&[china]), Ok(Some(format!("https://{host}"))));
        let hosted = ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true");
        assert_eq!(endpoint_of(&[china, hosted]), Ok(Some(format!("https://bucket.{host}"))));
        let fips = ("AWS_USE_FIPS_ENDPOINT", "true");
        let error = endpoint_of(&[fips, ("AWS_DEFAULT_REGION", "us-west-2")]).unwrap_err();
        assert!(error.contains("https://s3-fips.us-west-2.amazonaws.com"), "{error}");
        assert_eq!(
            endpoint_of(&[fips, ("AWS_ENDPOINT_URL", "https://a")]).unwrap().unwrap(),
            "https://a"
        );
    }

    #[test]
    fn who_is_named_in_a_way_that_is_not_read_is_not_taken_for_the_machine() {
        let client = |variables: &[(&str, &str)]| {
            let variables = variables.iter();
            let variables = variables.map(|&(name, value)| (name.to_owned(), value.to_owned()));
            client(&variables.collect(), "bucket").map(drop)
        };
        for name in ELSEWHERE {
            let error = client(&[(name, "x")]).unwrap_err();
            assert!(error.starts_with(&format!("{name} is set")), "{error}");
            let key = [(name, "x"), ("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
            assert_eq!(client(&key), Ok(()));
        }
        let error = client(&[("AWS_EC2_METADATA_DISABLED", "true")]).unwrap_err();
        assert!(error.contains("AWS_EC2_METADATA_DISABLED prevents"), "{error}");
    }
}
