//! Files over HTTP, objects through the S3 port, and jobs that read and write files.

use std::ops::Range;

use super::address::request;
use super::target::{array, read_each, text};
use super::{Failure, Result, Target, Workload};

#[derive(Default)]
pub struct Uploads<const IS_S3: bool>;

pub type Files = Uploads<false>;
pub type Objects = Uploads<true>;

impl<const IS_S3: bool> Uploads<IS_S3> {
    fn send(to: &Target, method: &str, number: usize, body: &str) -> Result<Option<String>> {
        match IS_S3 {
            true => request(&to.address.s3, method, &format!("/bucket/{}", to.key(number)), body),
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
