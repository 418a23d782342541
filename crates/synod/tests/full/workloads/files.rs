//! Files over HTTP, objects through the S3 port, and jobs that read and write files.

use std::ops::Range;

use super::target::{array, read_each, text};
use super::{Failure, Result, Target, Workload};

#[derive(Default)]
pub struct Uploads<const IS_S3: bool>;

pub type Files = Uploads<false>;
pub type Objects = Uploads<true>;

impl<const IS_S3: bool> Uploads<IS_S3> {
    fn send(to: &Target, method: &str, number: usize, body: &str) -> Result<Option<String>> {
        match IS_S3 {
            true => to.address.s3_request(
                method,
                &format!("/{}/{}", to.address.own("bucket"), to.key(number)),
                body,
            ),
            false => to.address.request(method, &format!("files/{}", to.key(number)), body),
        }
    }
}

impl<const IS_S3: bool> Workload for Uploads<IS_S3> {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        Self::send(to, "PUT", number, &contents(to, number))?.expect("the bucket exists");
        Ok(())
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        read_each(numbers, |number| {
            let Some(found) = Self::send(from, "GET", number, "")? else { return Ok(0) };
            assert!(found == contents(from, number), "wrong answer: {}", from.key(number));
            Ok(1)
        })
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| Self::send(from, "DELETE", number, "").map(drop))
    }
}

/// Without padding, most are a few bytes, and some are tens of kilobytes.
fn contents(target: &Target, number: usize) -> String {
    let is_repeated = target.padding == 0 && number.is_multiple_of(4);
    target.value(number).repeat(if is_repeated { 4000 } else { 1 })
}

/// A bucket for each write, with a policy, an expiry rule, and an object with tags and an ACL.
#[derive(Default)]
pub struct BucketSettings;

impl Workload for BucketSettings {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let bucket = to.key(number);
        let put = |target: &str, body: &str| {
            to.address.s3_request("PUT", &format!("/{bucket}{target}"), body)
        };
        for (target, body) in [
            ("", ""),
            ("/due?x-amz-tagging=state%3Ddue", "x"),
            ("/kept?x-amz-tagging=state%3Ddue&x-amz-acl=public-read", "x"),
            ("/kept?tagging", KEPT_TAGS),
            ("?lifecycle", RULES),
        ] {
            put(target, body).map_err(Failure::rejected)?.expect("its target exists");
        }
        put("?policy", POLICY)?.expect("the bucket exists");
        Ok(())
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        read_each(numbers, |number| {
            let bucket = from.key(number);
            let get =
                |target: &str| from.address.s3_request("GET", &format!("/{bucket}{target}"), "");
            let Some(policy) = get("?policy")? else { return Ok(0) };
            assert_eq!(policy, POLICY, "wrong answer: the policy of {bucket}");
            for (target, part) in
                [("?lifecycle", ">due<"), ("/kept?tagging", ">kept<"), ("/kept?acl", "AllUsers")]
            {
                let found = get(target)?.unwrap_or_default();
                assert!(found.contains(part), "wrong answer: {bucket}{target} is {found:?}");
            }
            Ok(1)
        })
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        for bucket in numbers.map(|number| from.key(number)) {
            for target in ["?policy", "/due", "/kept", ""] {
                from.address.s3_request("DELETE", &format!("/{bucket}{target}"), "")?;
            }
        }
        Ok(())
    }
}

const POLICY: &str = r#"{"Statement": {"Effect": "Allow", "Principal": "*",
    "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*/public/*"}}"#;
const KEPT_TAGS: &str =
    "<Tagging><TagSet><Tag><Key>state</Key><Value>kept</Value></Tag></TagSet></Tagging>";
const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
    <Filter><Tag><Key>state</Key><Value>due</Value></Tag></Filter>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";

/// Counts the words of a new file, on the cluster.
#[derive(Default)]
pub struct Jobs;

impl Workload for Jobs {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let key = to.key(number);
        let input = to.address.call("PUT", &format!("files/{key}/in"), "word word");
        input.map_err(Failure::rejected)?;
        let job = format!("wordcount synod://{key}/in --output synod://{key}/out --reduces 1");
        to.address.try_cli(&format!("run {job} --quiet")).map(drop)
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        read_each(numbers, |number| {
            let path = format!("files/{}/out/part-00000", from.key(number));
            let Some(counts) = from.address.request("GET", &path, "")? else { return Ok(0) };
            assert_eq!(counts, "word\t2\n", "wrong answer: {path}");
            Ok(1)
        })
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        for key in numbers.map(|number| from.key(number)) {
            for file in
                array(from.address.get(&format!("files/{key}/?recursive=true"))?["files"].take())
            {
                from.address.delete(&format!("files/{}", text(&file, "path")))?;
            }
        }
        Ok(())
    }
}
