//! The names of the properties that Synod acts on. Unless noted, they came with format 5.

/// The canned ACL of a public object or bucket. A private one lacks this property.
pub const ACL: &str = "x-amz-acl";
/// The tags of an object or a bucket, encoded as a URL's query.
pub const TAGS: &str = "x-amz-tagging";
/// A bucket's policy, as JSON.
pub const POLICY: &str = "policy";
/// A bucket's expiry rules, as XML.
pub const LIFECYCLE: &str = "lifecycle";
/// A bucket's object ownership, as S3 names it. A value that enables ACLs needs format 6.
pub const OWNERSHIP: &str = "x-amz-object-ownership";
/// The enabled options of a bucket's public access block, separated by commas. It needs format 6.
pub const PUBLIC_ACCESS_BLOCK: &str = "x-amz-public-access-block";
