//! The names of the properties that Synod acts on. All came with format 5.

/// The canned ACL of a public object or bucket. A private one lacks this property.
pub const ACL: &str = "x-amz-acl";
/// The tags of an object or a bucket, encoded as a URL's query.
pub const TAGS: &str = "x-amz-tagging";
/// A bucket's policy, as JSON.
pub const POLICY: &str = "policy";
/// A bucket's expiry rules, as XML.
pub const LIFECYCLE: &str = "lifecycle";
