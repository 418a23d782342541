//! What a bucket allows to everybody, by its policy and its ACL, unless its public access block or its
//! ownership takes their effect.
//!
//! A policy with any part that is not understood is refused whole, because an ignored `Deny` or condition
//! would expose data. The types below are the whole grammar; unknown and repeated fields are errors.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use synod_request::objects::property::{ACL, OWNERSHIP, POLICY};

use crate::acl::PUBLIC_READ_WRITE;
use crate::metadata::Properties;
use crate::{Code, Operation, PublicAccessBlock, Result, S3Error, ownership};

/// What a policy can allow, named as there without `s3:`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    GetBucketLocation,
    ListBucket,
    ListBucketVersions,
    ListBucketMultipartUploads,
    GetObject,
    /// No request needs it, because objects have no versions.
    GetObjectVersion,
    GetObjectAcl,
    GetObjectTagging,
    ListMultipartUploadParts,
    PutObject,
    PutObjectAcl,
    PutObjectTagging,
    DeleteObject,
    DeleteObjectTagging,
    AbortMultipartUpload,
}

impl Action {
    /// `None` if the operation is never public. A copy also needs `GetObject` on its source.
    pub fn of(operation: Operation) -> Option<Action> {
        use Operation::*;
        Some(match operation {
            GetBucketLocation => Self::GetBucketLocation,
            HeadBucket | ListObjects | ListObjectsV2 => Self::ListBucket,
            ListObjectVersions => Self::ListBucketVersions,
            ListMultipartUploads => Self::ListBucketMultipartUploads,
            GetObject | HeadObject => Self::GetObject,
            GetObjectAcl => Self::GetObjectAcl,
            GetObjectTagging => Self::GetObjectTagging,
            ListParts => Self::ListMultipartUploadParts,
            PutObject
            | PostObject
            | CopyObject
            | CreateMultipartUpload
            | UploadPart
            | UploadPartCopy
            | CompleteMultipartUpload => Self::PutObject,
            PutObjectAcl => Self::PutObjectAcl,
            PutObjectTagging => Self::PutObjectTagging,
            DeleteObject | DeleteObjects => Self::DeleteObject,
            DeleteObjectTagging => Self::DeleteObjectTagging,
            AbortMultipartUpload => Self::AbortMultipartUpload,
            _ => return None,
        })
    }

    fn is_on_bucket(self) -> bool {
        self == Self::GetBucketLocation || LISTINGS.contains(&self)
    }

    fn is_write(self) -> bool {
        WRITES.contains(&self)
            || matches!(
                self,
                Self::PutObjectAcl | Self::PutObjectTagging | Self::DeleteObjectTagging
            )
    }
}

/// The public rights on one bucket. The default allows nothing.
#[derive(Debug, Default)]
pub struct Policy {
    grants: Vec<Grant>,
    has_write_acl: bool,
    obeys_acls: bool,
}

#[derive(Debug)]
struct Grant {
    actions: Vec<Action>,
    /// Patterns of `BUCKET` or `BUCKET/KEY`.
    resources: Vec<String>,
    condition: Condition,
}

impl Policy {
    /// From the properties of a bucket.
    pub fn of(bucket: &str, properties: &Properties) -> Result<Self> {
        let block = PublicAccessBlock::of(properties);
        let stored = properties.get(POLICY).filter(|_| !block.ignores_policies);
        let stored = stored.map(|json| Policy::parse(bucket, json.as_bytes()));
        let mut policy = stored.transpose()?.unwrap_or_default();
        let has_acls = properties.get(OWNERSHIP).is_none_or(|name| ownership::enables_acls(name));
        policy.obeys_acls = has_acls && !block.ignores_acls;
        let grant = |actions: [Action; 3], resource| Grant {
            actions: actions.into(),
            resources: vec![resource],
            condition: Condition::default(),
        };
        if let Some(acl) = properties.get(ACL).filter(|_| policy.obeys_acls) {
            policy.has_write_acl = acl == PUBLIC_READ_WRITE;
            policy.grants.push(grant(LISTINGS, bucket.to_owned()));
            policy
                .grants
                .extend(policy.has_write_acl.then(|| grant(WRITES, format!("{bucket}/*"))));
        }
        Ok(policy)
    }

    /// Reads and validates the document.
    pub fn parse(bucket: &str, json: &[u8]) -> Result<Self> {
        if json.len() > MAX_BYTES || !json.trim_ascii_start().starts_with(b"{") {
            return Err(Code::MalformedPolicy
                .because(format!("a policy is a JSON object of at most {MAX_BYTES} bytes")));
        }
        // An untagged enum would hide what is wrong with a statement.
        let statements = match read::<Value>(json)? {
            Value::Array(_) => read::<Vec<Statement>>(json)?,
            _ => vec![read::<Statement>(json)?],
        };
        let grants = statements.into_iter().map(|own| own.into_grant(bucket));
        Ok(Policy { grants: grants.collect::<Result<_>>()?, ..Policy::default() })
    }

    /// Whether it allows anything, apart from the ACLs of objects.
    pub fn is_public(&self) -> bool {
        !self.grants.is_empty()
    }

    /// Whether the ACLs of the bucket and of its objects have an effect.
    pub fn obeys_acls(&self) -> bool {
        self.obeys_acls
    }

    /// `path` is `BUCKET/KEY`, or for a listing `BUCKET/PREFIX`.
    pub fn allows(&self, action: Action, path: &str) -> bool {
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let resource = if action.is_on_bucket() { bucket } else { path };
        let prefix = LISTINGS.contains(&action).then_some(key);
        self.grants.iter().any(|grant| {
            grant.actions.contains(&action)
                && grant.resources.iter().any(|pattern| matches(pattern, resource))
                && grant.condition.holds(prefix)
        })
    }

    /// Whether everybody who uploads to this path may give the new object a public ACL.
    pub fn allows_publishing(&self, path: &str) -> bool {
        self.has_write_acl
            || self.allows(Action::GetObject, path)
            || self.allows(Action::PutObjectAcl, path)
    }

    /// Whether the action may be allowed on some path.
    pub fn has(&self, action: Action) -> bool {
        self.grants.iter().any(|grant| grant.actions.contains(&action))
    }

    /// Whether everybody may change something.
    pub fn has_writes(&self) -> bool {
        self.grants.iter().flat_map(|grant| &grant.actions).any(|action| action.is_write())
    }

    /// One phrase for each statement, such as `GetObject on media/*`.
    pub fn describe(&self) -> Vec<String> {
        let describe = |Grant { actions, resources, condition }: &Grant| {
            let actions = Vec::from_iter(actions.iter().map(|action| format!("{action:?}")));
            let mut text = format!("{} on {}", actions.join(", "), resources.join(", "));
            for test in condition.string_equals.iter().chain(&condition.string_like) {
                text.extend([" with the prefix ", test.prefix.all().join(" or ").as_str()]);
            }
            text
        };
        self.grants.iter().map(describe).collect()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Document<T> {
    version: Option<String>,
    #[serde(rename = "Id", alias = "ID")]
    _id: Option<String>,
    statement: T,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Statement {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: String,
    principal: Principal,
    action: OneOrMany,
    resource: OneOrMany,
    #[serde(default)]
    condition: Condition,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = "a principal other than *")]
enum Principal {
    Plain(OneOrMany),
    Aws {
        #[serde(rename = "AWS")]
        names: OneOrMany,
    },
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Condition {
    string_equals: Option<PrefixTest>,
    string_like: Option<PrefixTest>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PrefixTest {
    #[serde(rename = "s3:prefix")]
    prefix: OneOrMany,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a value that is neither a string nor a list of strings")]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl Statement {
    fn into_grant(self, bucket: &str) -> Result<Grant> {
        let Statement { effect, principal, action, resource, condition, .. } = self;
        let (Principal::Plain(names) | Principal::Aws { names }) = principal;
        let tests = condition.string_equals.iter().chain(&condition.string_like);
        let has_variable = tests
            .flat_map(|test| test.prefix.all())
            .chain(resource.all())
            .any(|own| own.contains("${"));
        if effect != "Allow" {
            return Err(unsupported(&format!("the effect {effect}")));
        } else if names.all() != ["*"] {
            return Err(unsupported("a principal other than *"));
        } else if has_variable {
            return Err(unsupported("a variable"));
        }
        let mut grant = Grant { actions: Vec::new(), resources: Vec::new(), condition };
        for name in action.all() {
            let lower = name.to_ascii_lowercase();
            let known = lower
                .strip_prefix("s3:")
                .and_then(|own| serde_json::from_value::<Action>(own.into()).ok());
            grant.actions.push(known.ok_or_else(|| unsupported(&format!("the action {name}")))?);
        }
        for name in resource.all() {
            let pattern = name.strip_prefix("arn:aws:s3:::").unwrap_or_default();
            if !matches(pattern.split('/').next().unwrap_or_default(), bucket) {
                return Err(Code::MalformedPolicy
                    .because(format!("the resource {name} is not in arn:aws:s3:::{bucket}")));
            }
            grant.resources.push(pattern.into());
        }
        if grant.actions.is_empty() || grant.resources.is_empty() {
            return Err(Code::MalformedPolicy.because("a statement needs an action and a resource"));
        }
        Ok(grant)
    }
}

impl Condition {
    /// Only a listing has a prefix.
    fn holds(&self, prefix: Option<&str>) -> bool {
        let passes = |test: &Option<PrefixTest>, compare: fn(&str, &str) -> bool| {
            test.as_ref().is_none_or(|test| {
                prefix
                    .is_some_and(|prefix| test.prefix.all().iter().any(|own| compare(own, prefix)))
            })
        };
        passes(&self.string_equals, |own, prefix| own == prefix)
            && passes(&self.string_like, matches)
    }
}

impl OneOrMany {
    fn all(&self) -> &[String] {
        match self {
            OneOrMany::One(only) => std::slice::from_ref(only),
            OneOrMany::Many(all) => all,
        }
    }
}

/// The field `Statement`.
fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    let document: Document<T> =
        serde_json::from_slice(json).map_err(|error| match error.is_data() {
            true => unsupported(&error.to_string()),
            false => Code::MalformedPolicy.because(format!("the policy is not JSON: {error}")),
        })?;
    match document.version.as_deref() {
        None | Some("2008-10-17" | "2012-10-17") => Ok(document.statement),
        Some(_) => Err(Code::MalformedPolicy.because("the Version must be 2012-10-17")),
    }
}

/// `*` stands for any text, and `?` for one character.
fn matches(pattern: &str, text: &str) -> bool {
    let (mut pattern, mut text) = (pattern.chars(), text.chars());
    let mut after_star = None;
    loop {
        let (wanted, before) = (pattern.next(), text.clone());
        match (wanted, text.next()) {
            (Some('*'), _) => {
                text = before.clone();
                after_star = Some((pattern.clone(), before));
            }
            (_, None) => return wanted.is_none(),
            (_, found) if wanted == found || wanted == Some('?') => {}
            _ => {
                let Some((rest, start)) = &mut after_star else { return false };
                start.next();
                (pattern, text) = (rest.clone(), start.clone());
            }
        }
    }
}

fn unsupported(what: &str) -> S3Error {
    Code::NotImplemented.because(format!(
        "Synod cannot enforce this policy ({what:.200}), and has changed nothing. A policy can only allow \
         named actions to everybody; give rights to users with `synod roles grant`"
    ))
}

const LISTINGS: [Action; 3] =
    [Action::ListBucket, Action::ListBucketVersions, Action::ListBucketMultipartUploads];
const WRITES: [Action; 3] = [Action::PutObject, Action::DeleteObject, Action::AbortMultipartUpload];
const MAX_BYTES: usize = 20 * 1024;
