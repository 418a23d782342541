//! The buckets of `--s3-buckets`. Each is a name, and optionally one of the policies of `mc anonymous`.

use serde_json::json;
use synod_files::FileError;
use synod_files::objects::Objects;
use synod_files::objects::property::POLICY;
use synod_s3::{PublicAccessBlock, check_bucket_name};

pub(crate) struct FirstBucket {
    pub name: String,
    /// As JSON.
    policy: Option<String>,
}

impl FirstBucket {
    pub fn parse_all(list: &str) -> Result<Vec<Self>, String> {
        list.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(Self::parse).collect()
    }

    fn parse(entry: &str) -> Result<Self, String> {
        let (name, access) = entry.split_once(':').unwrap_or((entry, "none"));
        check_bucket_name(name).map_err(|error| format!("{name:?}: {}", error.message))?;
        let actions = match access {
            "none" | "private" => return Ok(FirstBucket { name: name.into(), policy: None }),
            "download" => DOWNLOAD.to_vec(),
            "upload" => UPLOAD.to_vec(),
            "public" => [DOWNLOAD, UPLOAD].concat(),
            _ => return Err(format!("{entry:?}: expected none, download, upload or public")),
        };
        let bucket = format!("arn:aws:s3:::{name}");
        let statement = |resource: &str, is_bucket: bool| {
            let all = actions.iter().chain(&["s3:GetBucketLocation"]);
            let own = Vec::from_iter(all.filter(|action| action.contains("Bucket") == is_bucket));
            json!({
                "Effect": "Allow", "Principal": { "AWS": ["*"] },
                "Action": own, "Resource": [resource],
            })
        };
        let statements = [statement(&bucket, true), statement(&format!("{bucket}/*"), false)];
        let policy = json!({ "Version": "2012-10-17", "Statement": statements });
        Ok(FirstBucket { name: name.into(), policy: Some(policy.to_string()) })
    }

    /// Writes only what is missing. It never replaces a policy, and sets none that the bucket blocks.
    pub async fn create(&self, objects: &Objects) -> Result<(), FileError> {
        let takes_policy = match objects.bucket(&self.name).await {
            Err(FileError::NoBucket(_)) => match objects.create_bucket(&self.name).await {
                Ok(()) | Err(FileError::Exists(_)) => true,
                Err(error) => return Err(error),
            },
            found => {
                let own = found?.properties;
                !own.contains_key(POLICY) && !PublicAccessBlock::of(&own).refuses_policies
            }
        };
        if self.policy.is_some() && takes_policy {
            objects.set_bucket_property(&self.name, POLICY, self.policy.clone()).await?;
        }
        Ok(())
    }
}

const DOWNLOAD: &[&str] = &["s3:ListBucket", "s3:GetObject"];
const UPLOAD: &[&str] = &[
    "s3:ListBucketMultipartUploads",
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
];
