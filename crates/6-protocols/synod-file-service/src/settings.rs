//! Checks the properties that Synod acts on before they are stored, and reports them to operators.

use std::collections::BTreeMap;

use synod_base::FormatVersion;
use synod_file_store::{BucketReport, IndexQuery};
use synod_files::FileError;
use synod_files::objects::ObjectChange;
use synod_files::objects::property::{ACL, LIFECYCLE, POLICY, TAGS};
use synod_s3::{Lifecycle, Policy};

use crate::FileService;
use crate::partitions::to_file_error;

impl FileService {
    pub(crate) async fn check_settings(&self, change: &ObjectChange) -> Result<(), FileError> {
        if let ObjectChange::SetBucketProperty { name, key, value: Some(text) } = change {
            let checked = match key.as_str() {
                POLICY => Policy::parse(name, text.as_bytes()).map(drop),
                LIFECYCLE => Lifecycle::parse(text.as_bytes()).map(drop),
                _ => Ok(()),
            };
            checked.map_err(|error| FileError::Invalid(error.message))?;
        }
        if matches!(change, ObjectChange::SetProperty { .. })
            || [ACL, TAGS, POLICY, LIFECYCLE].iter().any(|name| change.sets(name))
        {
            let feature = "policies, ACLs, tags and expiry rules";
            self.router.require_format(FormatVersion::V5, feature).await.map_err(to_file_error)?;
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
