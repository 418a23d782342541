//! Refuses MinIO's extensions of S3 that Synod lacks. Each of them is also a valid request of S3 that does
//! something else, so ignoring one would report a success that is not true.

use hyper::Method;

use crate::operation::unsupported;
use crate::{Code, Request, Result};

pub(crate) fn check(request: &Request) -> Result<()> {
    if let Some(call) = admin_call(request) {
        return Err(Code::NotImplemented
            .because(format!("Synod does not have MinIO's admin API: {}", advice(call))));
    } else if request.header(SNOWBALL).is_some_and(|value| value.contains("true")) {
        return unsupported("unpacking an uploaded archive: upload each object on its own");
    }
    let mut names = request.headers.keys().map(|name| name.as_str());
    match names.find(|name| name.starts_with("x-minio-") && !is_harmless(request, name)) {
        Some(name) => unsupported(&format!("what the header {name} asks for")),
        None => Ok(()),
    }
}

/// Whether the request either does what the header asks for, or fails anyway.
fn is_harmless(request: &Request, header: &str) -> bool {
    match (header, request.header(header).unwrap_or_default()) {
        (_, "" | "false") | ("x-minio-force-create", _) => true,
        // A bucket with objects gets BucketNotEmpty. With a key, MinIO deletes all that starts with it.
        ("x-minio-force-delete", _) => request.key.is_empty(),
        // It only matters to a read of a path inside an archive.
        ("x-minio-extract", _) => {
            let path = request.parameter("prefix").filter(|_| request.key.is_empty());
            request.method == Method::PUT || !path.unwrap_or(&request.key).contains(".zip/")
        }
        _ => false,
    }
}

/// The path after the API's version. MinIO has no bucket `minio`, and serves its own APIs there.
fn admin_call(request: &Request) -> Option<&str> {
    if request.bucket != "minio" || request.is_virtual_host {
        return None;
    }
    ["admin/v3/", "admin/v4/", "kms/v1/"].iter().find_map(|api| request.key.strip_prefix(api))
}

fn advice(call: &str) -> &'static str {
    let found = ADVICE.iter().find(|(words, _)| words.iter().any(|word| call.contains(word)));
    found.map_or("see `synod --help` for the commands that manage Synod", |(_, advice)| advice)
}

/// The first entry applies that has a word in the call's path.
const ADVICE: &[(&[&str], &str)] = &[
    (&["service-account", "access-key"], "use `synod access-keys`"),
    (&["polic", "group"], "use `synod roles`, and give a role to a user with `synod users alter`"),
    (&["user"], "use `synod users`, and give a user its key with `synod access-keys import`"),
    (&["quota"], "use `synod quotas`"),
    (&["heal"], "use `synod doctor`"),
    (&["pools", "rebalance"], "use `synod members` and `synod rebalance`"),
    (&["config"], "use the flags of `synod server`"),
    (&["info"], "use `synod status`"),
];
const SNOWBALL: &str = "x-amz-meta-snowball-auto-extract";
