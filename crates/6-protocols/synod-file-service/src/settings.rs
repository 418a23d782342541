//! Checks the properties that Synod acts on before they are stored, and reports them to operators.

use std::collections::BTreeMap;

use synod_base::FormatVersion;
use synod_file_store::{BucketReport, IndexQuery, top_directory};
use synod_files::FileError;
use synod_files::objects::property::{
    ACL, LIFECYCLE, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK, TAGS,
};
use synod_files::objects::{Bucket, DRAFT_PREFIX, Object, ObjectChange, ObjectQuery, Publication};
use synod_request::files::Rename;
use synod_s3::{Lifecycle, Policy, PublicAccessBlock, ownership};

use crate::FileService;
use crate::partitions::{Partitions, to_file_error};

impl FileService {
    pub(crate) async fn check_settings(
        &self,
        all: &Partitions,
        change: &ObjectChange,
    ) -> Result<(), FileError> {
        if let ObjectChange::SetBucketProperty { name, key, value: Some(text) } = change {
            check_bucket_property(name, key, text)?;
        }
        if let ObjectChange::Publish(publication) = change {
            Box::pin(self.check_publication(all, publication)).await?;
        }
        if let ObjectChange::Move { rename, .. } = change {
            Box::pin(self.check_move(all, rename)).await?;
        }
        if matches!(change, ObjectChange::SetProperty { .. })
            || [ACL, TAGS, POLICY, LIFECYCLE].iter().any(|name| change.sets(name))
        {
            let feature = "policies, ACLs, tags and expiry rules";
            self.router.require_format(FormatVersion::V5, feature).await.map_err(to_file_error)?;
        }
        if let ObjectChange::SetBucketProperty { name, key, value: Some(text) } = change {
            Box::pin(self.check_protection(all, name, key, text)).await?;
        }
        if (change.sets(ACL) || change.sets(POLICY))
            && let Some(name) = bucket_of(change)
        {
            let query = IndexQuery::Objects(ObjectQuery::Bucket(name.into()));
            check_opening(&Box::pin(all.read_index::<Bucket>(query)).await?, change)?;
        }
        Ok(())
    }

    /// Checks a bucket's new ownership or public access block.
    async fn check_protection(
        &self,
        all: &Partitions,
        bucket: &str,
        key: &str,
        text: &str,
    ) -> Result<(), FileError> {
        // An older node would ignore the block, and takes every ownership for the enforced one.
        if key == PUBLIC_ACCESS_BLOCK || (key == OWNERSHIP && ownership::enables_acls(text)) {
            let feature = "public access blocks and ownerships that enable ACLs";
            self.router.require_format(FormatVersion::V6, feature).await.map_err(to_file_error)?;
        } else if key == OWNERSHIP
            && self.router.has_format(FormatVersion::V5).await
            && all.read_index::<bool>(IndexQuery::HasAcls(bucket.into())).await?
        {
            let why = "the bucket or one of its objects has a public ACL: make it private first, or \
                use a public access block";
            return Err(FileError::Invalid(why.into()));
        }
        Ok(())
    }

    /// Refuses to move a public object into a bucket without ACLs. Its ACL would be hidden there, and apply
    /// again after the next move.
    pub(crate) async fn check_move(
        &self,
        all: &Partitions,
        rename: &Rename,
    ) -> Result<(), FileError> {
        let mut sources: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for [from, to] in rename.paths() {
            if let Some(name) =
                top_directory(&to).filter(|name| Some(*name) != top_directory(&from))
            {
                sources.entry(name.into()).or_default().push(from);
            }
        }
        if sources.is_empty() || !self.router.has_format(FormatVersion::V5).await {
            return Ok(());
        }
        for (name, paths) in sources {
            match all.read_index::<Bucket>(IndexQuery::Objects(ObjectQuery::Bucket(name))).await {
                Ok(bucket) if ownership::is_enforced(&bucket.properties) => {}
                Ok(_) | Err(FileError::NoBucket(_) | FileError::Invalid(_)) => continue,
                Err(error) => return Err(error),
            }
            for path in paths {
                let query = IndexQuery::Objects(ObjectQuery::Head(path.clone()));
                match all.read_index::<Object>(query).await {
                    Ok(object) if object.attributes.properties.contains_key(ACL) => {
                        let why = format!("{ACLS_DISABLED}: make {path} private first");
                        return Err(FileError::Invalid(why));
                    }
                    // The move reports a missing file.
                    Ok(_) | Err(FileError::NotFound(_) | FileError::NoBucket(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    async fn check_publication(
        &self,
        all: &Partitions,
        Publication { draft, buckets, .. }: &Publication,
    ) -> Result<(), FileError> {
        let feature = "drafts of directories";
        self.router.require_format(FormatVersion::V6, feature).await.map_err(to_file_error)?;
        for Bucket { name, properties, .. } in buckets {
            properties.iter().try_for_each(|(key, text)| check_bucket_property(name, key, text))?;
        }
        let Some(name) = top_directory(&draft.target) else { return Ok(()) };
        let query = IndexQuery::Objects(ObjectQuery::Bucket(name.into()));
        let bucket = match all.read_index::<Bucket>(query).await {
            Err(FileError::NoBucket(_)) => return Ok(()),
            found => found?,
        };
        if ownership::is_enforced(&bucket.properties)
            && all.read_index::<bool>(IndexQuery::HasAcls(format!("{DRAFT_PREFIX}{name}"))).await?
        {
            return Err(FileError::Invalid(ACLS_DISABLED.into()));
        }
        Ok(())
    }

    /// The next reports, by the bucket's directory with its slash. Empty after the last one.
    pub async fn bucket_reports(
        &self,
        after: String,
    ) -> Result<BTreeMap<String, BucketReport>, FileError> {
        if self.router.has_format(FormatVersion::V5).await
            && let Some(all) = self.partitions().await?
        {
            return all.read_index(IndexQuery::Reports(after)).await;
        }
        Ok(BTreeMap::new())
    }
}

fn check_bucket_property(bucket: &str, key: &str, text: &str) -> Result<(), FileError> {
    let checked = match key {
        POLICY => Policy::parse(bucket, text.as_bytes()).map(drop),
        LIFECYCLE => Lifecycle::parse(text.as_bytes()).map(drop),
        _ => Ok(()),
    };
    checked.map_err(|error| FileError::Invalid(error.message))
}

/// Refuses a public ACL or policy that the bucket does not accept.
fn check_opening(bucket: &Bucket, change: &ObjectChange) -> Result<(), FileError> {
    let block = PublicAccessBlock::of(&bucket.properties);
    let is_blocked = match change {
        _ if change.sets(ACL) && ownership::is_enforced(&bucket.properties) => {
            return Err(FileError::Invalid(ACLS_DISABLED.into()));
        }
        _ if change.sets(ACL) => block.refuses_acls,
        ObjectChange::SetBucketProperty { name, value: Some(json), .. } => {
            block.refuses_policies
                && Policy::parse(name, json.as_bytes()).is_ok_and(|policy| policy.is_public())
        }
        _ => false,
    };
    match is_blocked {
        true => Err(FileError::Forbidden(BLOCKED.into())),
        false => Ok(()),
    }
}

/// For a change that can set a property.
fn bucket_of(change: &ObjectChange) -> Option<&str> {
    use ObjectChange::{Complete, CreateMultipart, Put, SetBucketProperty, SetProperty};
    match change {
        SetBucketProperty { name, .. } => Some(name.as_str()),
        Put { path, .. } | CreateMultipart { path, .. } | SetProperty { path, .. } => {
            top_directory(path)
        }
        Complete { upload, .. } => top_directory(&upload.path),
        _ => None,
    }
}

const ACLS_DISABLED: &str = "the bucket has the ownership BucketOwnerEnforced, which disables ACLs";
const BLOCKED: &str = "the bucket's public access block refuses this public ACL or policy";
