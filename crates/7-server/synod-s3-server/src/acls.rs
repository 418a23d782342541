//! Decides what becomes of an ACL in a bucket.
//!
//! With `--s3-like-minio`, a bucket without an ownership treats ACLs as MinIO does: an upload's is dropped,
//! and a request that only sets one is refused. A stored ACL has the same effect on every node, and after a
//! restore. The file service enforces what a bucket's own settings say.

use synod_base::FormatVersion;
use synod_files::FileError;
use synod_files::objects::property::OWNERSHIP;
use synod_files::objects::{Objects, Properties};
use synod_s3::{Code, Operation, Policy, Request, Result, acl, ownership};
use synod_tables::Router;

use crate::responses::failed;

pub(crate) struct Acls {
    /// With all permissions, only for reading the settings of buckets.
    pub objects: Objects,
    pub tables: Router,
    pub is_on_by_default: bool,
}

impl Acls {
    /// What the bucket allows to everybody. A missing one allows nothing.
    pub async fn policy(&self, bucket: &str) -> Result<Policy> {
        Policy::of(bucket, &self.properties(bucket).await?)
    }

    /// Removes the ACL from a request that creates something, if its bucket has not asked for ACLs. Fails if
    /// the request keeps one that Synod lacks.
    pub async fn drop_unwanted(&self, operation: Operation, request: &mut Request) -> Result<()> {
        if request.method.is_safe() || !acl::is_in(request) {
            return Ok(());
        }
        let is_wanted = match operation {
            Operation::PutBucketAcl | Operation::PutObjectAcl => true,
            Operation::CreateBucket => ownership::of_request(request)?.is_some(),
            _ => false,
        };
        if !is_wanted && self.is_off(&request.bucket).await? {
            acl::remove_from(request);
        }
        acl::of_request(request).map(drop)
    }

    /// Fails if the bucket has not asked for ACLs.
    pub async fn require(&self, bucket: &str) -> Result<()> {
        match self.is_off(bucket).await? {
            true => Err(Code::NotImplemented.because(OFF)),
            false => Ok(()),
        }
    }

    /// Whether a new bucket needs no record of this ownership: it is the default, and cannot be stored yet.
    pub async fn is_implied(&self, name: &str) -> bool {
        self.is_on_by_default
            && ownership::enables_acls(name)
            && !self.tables.has_format(FormatVersion::V6).await
    }

    /// Whether a bucket with these properties takes new ACLs.
    pub fn is_on(&self, bucket: &Properties) -> bool {
        bucket.get(OWNERSHIP).map_or(self.is_on_by_default, |name| ownership::enables_acls(name))
    }

    async fn is_off(&self, bucket: &str) -> Result<bool> {
        Ok(!self.is_on_by_default && !self.properties(bucket).await?.contains_key(OWNERSHIP))
    }

    async fn properties(&self, bucket: &str) -> Result<Properties> {
        match self.objects.bucket(bucket).await {
            Err(FileError::NoBucket(_) | FileError::Invalid(_)) => Ok(Properties::new()),
            found => Ok(found.map_err(failed)?.properties),
        }
    }
}

const OFF: &str = "as in MinIO, this bucket has no ACLs: use a policy, or give it the ownership \
    BucketOwnerPreferred with `aws s3api put-bucket-ownership-controls`";
