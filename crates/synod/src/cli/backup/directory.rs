//! `synod backups restore --directory`: copies files into a draft, which becomes the directory in one step.
//!
//! A restore first removes all other drafts of its target. So a repetition cleans up after a killed command,
//! and of two at once the earlier fails.

use std::hash::{BuildHasher, RandomState};
use std::io::Write;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_base::readable::counted;
use synod_client::system_time_ms;
use synod_files::objects::property::{
    ACL, LIFECYCLE, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK, TAGS,
};
use synod_files::objects::{
    Attributes, Bucket, Draft, Expect, MAX_DRAFT_FILES, Objects, Part, Properties, Publication,
};
use synod_files::{
    FileError, FileInfo, Files, List, Version, check_prefix, directory_prefix, path_of_url,
};
use synod_server::{ExtractError, ExtractedDirectory};

use super::copy::PartCopy;
use super::draft::{BELOW_FORMAT_6, Names, has_drafts};
use crate::cli::Outcome;
use crate::cli::connect::block_on;
use crate::cli::failure::Failure;
use crate::cli::output::plain;

pub fn restore_directory(copy: &PartCopy<'_>, names: Names<'_>) -> Outcome {
    let (source, target) = (&prefix_of(names.source)?, &prefix_of(names.target)?);
    let names = Names { source, target, ..names };
    if names.replace && target.is_empty() {
        return Err(Failure::WrongUse("--replace needs a directory other than the root".into()));
    }
    let directory =
        copy.extract(|into| ExtractedDirectory::load(&|| copy.reader(), source, into))?;
    let count = count_files(&directory)?;
    let kept_in = block_on(async {
        let remote = copy.cluster.connect()?;
        let files = Files::new(remote.clone());
        if !names.replace && has_files(&files, target).await? {
            return Err(exists(target));
        }
        let why = match has_drafts(&remote).await? {
            true if count <= MAX_DRAFT_FILES => {
                return copy_through_draft(&files, &directory, names, count).await;
            }
            true => &format!("at most {MAX_DRAFT_FILES} files can be restored out of sight"),
            false => BELOW_FORMAT_6,
        };
        names.allow_visible_copy(why)?;
        // Other clients may have written there meanwhile, so nothing is removed.
        copy_directly(&files, &directory, [source, target]).await.map(|()| None).inspect_err(|_| {
            eprintln!("synod: directory /{target} is incomplete; remove it before you try again");
        })
    })?;
    let mut out = std::io::stdout();
    writeln!(out, "restored {} to /{target}", counted(count, "file"))?;
    if let Some(kept) = kept_in {
        writeln!(out, "the replaced files are in /{kept}")?;
        writeln!(out, "any of them that has a public ACL is still public there")?;
    }
    Ok(())
}

/// Returns the directory with the replaced files, if there were any.
async fn copy_through_draft(
    files: &Files,
    directory: &ExtractedDirectory,
    Names { source, target, replace, .. }: Names<'_>,
    count: usize,
) -> Result<Option<String>, Failure> {
    let draft = Draft { target: target.into(), token: RandomState::new().hash_one(()) };
    let keep_as = format!("{}.replaced-{}/", target.trim_end_matches('/'), system_time_ms());
    remove_all(files, &draft.common_prefix()).await?;
    let published = async {
        files.put(&draft.anchor(), "").await?;
        copy_files(files, directory, [source, target], &draft.prefix()).await?;
        let buckets = prepare_buckets(&files.objects(), directory, [source, target]).await?;
        let (draft, kept) = (draft.clone(), replace.then(|| keep_as.clone()));
        let publication = Publication { draft, file_count: count as u64, keep_as: kept, buckets };
        files.objects().publish(publication).await.map_err(|error| match error {
            FileError::Exists(path) if path == target => exists(target),
            FileError::NotFound(_) => Failure::Failed(format!(
                "nothing was restored, because another restore to /{target} has begun meanwhile"
            )),
            FileError::Unknown(_) if replace => {
                Failure::Failed(format!("{error}; if it was, the replaced files are in /{keep_as}"))
            }
            error => error.into(),
        })
    };
    if let Err(failure) = published.await {
        if let Err(error) = remove_all(files, &draft.anchor()).await {
            let path = draft.prefix();
            eprintln!("synod: /{path} stays until this restore is repeated: {error}");
        }
        return Err(failure);
    }
    // A user who may not list it is told where to look anyway.
    Ok((replace && has_files(files, &keep_as).await.unwrap_or(true)).then_some(keep_as))
}

async fn copy_directly(files: &Files, directory: &ExtractedDirectory, names: [&str; 2]) -> Outcome {
    let buckets = prepare_buckets(&files.objects(), directory, names).await?;
    copy_files(files, directory, names, names[1]).await?;
    copy_buckets(&files.objects(), buckets).await
}

fn count_files(directory: &ExtractedDirectory) -> Result<usize, ExtractError> {
    let (mut next, mut count) = (Some(String::new()), 0);
    while let Some(after) = next {
        let page = directory.page(after)?;
        (next, count) = (page.next, count + page.files.len());
    }
    Ok(count)
}

async fn has_files(files: &Files, directory: &str) -> Result<bool, FileError> {
    Ok(!files.list(List { limit: 1, ..List::below(directory) }).await?.files.is_empty())
}

/// Removes the files and markers whose paths start with this text.
async fn remove_all(files: &Files, prefix: &str) -> Result<(), FileError> {
    let mut next = Some(String::new());
    while let Some(after) = next {
        let list = List { prefix: prefix.into(), after, ..List::below("") };
        let page = files.list_with_markers(list).await?;
        files.remove_versions(&page.files).await?;
        next = page.next;
    }
    Ok(())
}

fn exists(target: &str) -> Failure {
    if target.is_empty() {
        let why = "the cluster has files, and was not changed; choose a directory with --as";
        return Failure::Failed(why.into());
    }
    Failure::Failed(format!(
        "directory /{target} already exists, and was not changed; choose another name with --as, or \
         use --replace, which keeps its files under another name"
    ))
}

/// Writes the files below `prefix`, which is the target or its draft.
async fn copy_files(
    files: &Files,
    directory: &ExtractedDirectory,
    [source, target]: [&str; 2],
    prefix: &str,
) -> Outcome {
    let copy = async |file: FileInfo| {
        let path = format!("{prefix}{}", &file.path[source.len()..]);
        if let Some(mut attributes) = directory.attributes(&file)? {
            if attributes.properties.contains_key(ACL)
                && (source != target || is_ignored(ACL, &directory.bucket_properties(&file)?))
            {
                attributes.properties.remove(ACL);
            }
            return copy_object(files, directory, &file, &path, attributes).await;
        }
        let mut upload = files.create(&path).await?;
        for chunk in directory.chunks(&file) {
            upload.write(&chunk?).await?;
        }
        upload.finish().await?;
        Ok::<_, Failure>(())
    };
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = directory.page(after)?;
        next = page.next;
        stream::iter(page.files)
            .map(&copy)
            .buffer_unordered(MAX_UPLOADS)
            .try_collect::<()>()
            .await?;
    }
    Ok(())
}

/// Returns the buckets in the target, with their new names and the properties that they get. If the target
/// lies in a lost bucket, it creates that one now, so that no file is there before the bucket's protections.
async fn prepare_buckets(
    objects: &Objects,
    directory: &ExtractedDirectory,
    [source, target]: [&str; 2],
) -> Result<Vec<Bucket>, Failure> {
    let mut all = Vec::new();
    for bucket in directory.buckets()? {
        // Such a directory of plain files needs no record.
        if bucket.created_ms == 0 && bucket.properties.is_empty() {
            continue;
        }
        let prefix = directory_prefix(&bucket.name);
        let below_source = prefix.strip_prefix(source);
        let new_prefix = format!("{target}{}", below_source.unwrap_or_default());
        let Some((name, below_bucket)) = new_prefix.split_once('/') else { continue };
        let is_whole = below_source.is_some() && below_bucket.is_empty();
        let current = match objects.bucket(name).await {
            Err(FileError::NoBucket(_)) => None,
            found => Some(found?.properties),
        };
        let has_old_name = name == bucket.name;
        if !is_whole && !has_old_name && current.is_some() {
            continue;
        }
        let mut properties = Properties::new();
        for (key, value) in &bucket.properties {
            let is_wanted = match current {
                // Its owner may have removed the property on purpose.
                Some(_) => false,
                None if source == target => !is_ignored(key, &bucket.properties),
                // The files have other paths, so a policy, an ACL or an expiry rule could cover other files.
                None if has_old_name => {
                    matches!(key.as_str(), CORS | TAGS | OWNERSHIP | PUBLIC_ACCESS_BLOCK)
                }
                None => is_whole && suits_a_copy(key, &bucket.properties),
            };
            if is_wanted {
                properties.insert(key.clone(), value.clone());
            } else if current.as_ref().and_then(|current| current.get(key)) != Some(value) {
                let known = SETTINGS.iter().find(|(known, _)| known == key);
                let what = known.map_or(key.as_str(), |(_, what)| what);
                let why = match current {
                    Some(_) => "an existing bucket keeps its settings",
                    None if source == target => "another of its settings disabled that one",
                    None => "the files get other paths",
                };
                eprintln!(
                    "synod: warning: bucket {name} does not get the {what} that {} has in the backup, \
                     because {why}",
                    bucket.name
                );
            }
        }
        let restored = Bucket { name: name.into(), properties, ..bucket };
        if is_whole {
            all.push(restored);
        } else if !restored.properties.is_empty() {
            bring_back(objects, restored).await.inspect_err(|_| {
                eprintln!("synod: cannot bring back the bucket {name}, so no file was restored");
            })?;
        }
    }
    Ok(all)
}

/// Whether a new bucket with another name gets this property of its original.
fn suits_a_copy(key: &str, original: &Properties) -> bool {
    matches!(key, CORS | TAGS) || (key == OWNERSHIP && is_enforced(original))
}

/// Whether a bucket with these properties gives no effect to ACLs, or to its policy. A restore leaves those
/// out, because the protection may be missing in the target, or arrive there later than they do.
fn is_ignored(key: &str, bucket: &Properties) -> bool {
    let blocks =
        |option| bucket.get(PUBLIC_ACCESS_BLOCK).is_some_and(|block| block.contains(option));
    match key {
        ACL => blocks("IgnorePublicAcls") || is_enforced(bucket),
        POLICY => blocks("RestrictPublicBuckets"),
        _ => false,
    }
}

fn is_enforced(bucket: &Properties) -> bool {
    bucket.get(OWNERSHIP).is_some_and(|name| name == "BucketOwnerEnforced")
}

/// Creates a lost bucket with its properties. After a failure it deletes the bucket, because the next restore
/// would give no properties to one that exists.
async fn bring_back(objects: &Objects, bucket: Bucket) -> Outcome {
    let name = bucket.name.clone();
    objects.create_bucket(&name).await?;
    let copied = copy_buckets(objects, vec![bucket]).await;
    if copied.is_err()
        && let Err(error) = objects.delete_bucket(&name).await
    {
        eprintln!("synod: bucket {name} lacks settings; delete it before you try again: {error}");
    }
    copied
}

/// Keeps the properties that a target already has.
async fn copy_buckets(objects: &Objects, buckets: Vec<Bucket>) -> Outcome {
    for bucket in buckets {
        let name = &bucket.name;
        ensure_bucket(objects, name).await?;
        // A public access block sorts after the policy and the ACL, which it would refuse.
        for (key, value) in bucket.properties {
            if !objects.bucket(name).await?.properties.contains_key(&key) {
                objects.set_bucket_property(name, &key, Some(value)).await?;
            }
        }
    }
    Ok(())
}

async fn ensure_bucket(objects: &Objects, name: &str) -> Outcome {
    if let Err(FileError::NoBucket(_)) = objects.bucket(name).await {
        match objects.create_bucket(name).await {
            Ok(()) | Err(FileError::Exists(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Keeps the ETag, the metadata and the parts, and creates the bucket if necessary.
async fn copy_object(
    files: &Files,
    directory: &ExtractedDirectory,
    file: &FileInfo,
    path: &str,
    attributes: Attributes,
) -> Outcome {
    let (objects, (bucket, key)) = (files.objects(), path.split_once('/').unwrap_or(("", path)));
    ensure_bucket(&objects, bucket).await?;
    // The bucket stands for the marker of the directory that has become it.
    if key.is_empty() && file.size_bytes == 0 {
        return Ok(());
    }
    let parts = directory.parts(file)?;
    if !parts.is_empty() {
        let upload = objects.create_multipart(path, Properties::new()).await?;
        let copied = copy_parts(&objects, &upload, parts, directory.chunks(file), attributes).await;
        if copied.is_err() {
            // If this fails too, the upload expires.
            let _ = objects.abort_multipart(&upload).await;
        }
        return copied;
    }
    let mut writer = objects.writer(path);
    for chunk in directory.chunks(file) {
        writer.write(&chunk?).await?;
    }
    Ok(writer.finish(attributes, Expect::Anything).await.map(drop)?)
}

/// Cuts the chunks into the original parts, and completes the upload.
async fn copy_parts(
    objects: &Objects,
    upload: &Version,
    parts: Vec<Part>,
    mut chunks: impl Iterator<Item = Result<Bytes, ExtractError>>,
    attributes: Attributes,
) -> Outcome {
    let (mut rest, mut copies) = (Bytes::new(), Vec::<Part>::new());
    for part in parts {
        let (mut writer, mut missing_bytes) = (objects.writer(&upload.path), part.size_bytes);
        while missing_bytes > 0 {
            if rest.is_empty() {
                let damaged = || ExtractError::Damaged(format!("file {}", upload.path));
                rest = chunks.next().ok_or_else(damaged)??;
            }
            let length = missing_bytes.min(rest.len() as u64);
            writer.write(&rest.split_to(length as usize)).await?;
            missing_bytes -= length;
        }
        copies.push(writer.finish_part(upload.id, part.number, part.attributes).await?);
    }
    objects.complete(upload, &copies, attributes, Expect::Anything).await?;
    Ok(())
}

fn prefix_of(word: &str) -> Result<String, Failure> {
    let prefix = directory_prefix(path_of_url(word).or(word.strip_prefix('/')).unwrap_or(word));
    check_prefix(&prefix).map_err(|error| Failure::WrongUse(plain(&error.to_string())))?;
    Ok(prefix)
}

const CORS: &str = "cors";
/// The properties of buckets, with their names in a warning.
const SETTINGS: [(&str, &str); 7] = [
    (CORS, "CORS rules"),
    (TAGS, "tags"),
    (OWNERSHIP, "ownership"),
    (POLICY, "policy"),
    (ACL, "ACL"),
    (LIFECYCLE, "expiry rules"),
    (PUBLIC_ACCESS_BLOCK, "public access block"),
];
const MAX_UPLOADS: usize = 16;
