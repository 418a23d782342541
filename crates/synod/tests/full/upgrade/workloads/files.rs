//! Uploads of files over HTTP, and of objects through the S3 port.

use std::process::Command;

use super::{Outcome, Target, Workload};
use crate::upgrade::cluster::Address;

pub struct Files;

impl Workload for Files {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        Outcome::of(to.send("PUT", &format!("files/{}", to.key(number)), &contents(to, number)))
    }

    fn read(&self, from: &Target, writes: usize) -> Vec<usize> {
        let get = |number| from.ask("GET", &format!("/synod/v1/files/{}", from.key(number)), "");
        stored(from, (0..writes).map(get).collect())
    }
}

pub struct Objects;

impl Workload for Objects {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let put = ["-X", "PUT", "--data-raw", &contents(to, number)];
        match &call_s3(&to.address, &to.key(number), &put)[0] {
            (200, _) => Outcome::Acknowledged,
            (0 | 500.., _) => Outcome::Unknown,
            reply => panic!("unexpected reply to PutObject: {reply:?}"),
        }
    }

    fn read(&self, from: &Target, writes: usize) -> Vec<usize> {
        stored(from, call_s3(&from.address, &format!("{}-[0-{}]", from.name, writes - 1), &[]))
    }
}

pub fn create_bucket(address: &Address) -> bool {
    call_s3(address, "", &["-X", "PUT"])[0].0 == 200
}

/// Sends a signed request for each key in curl's pattern. The status is 0 if there was no response.
fn call_s3(address: &Address, keys: &str, options: &[&str]) -> Vec<(u16, String)> {
    let output = Command::new("curl")
        .args(["--disable", "--silent", "--noproxy", "*", "--max-time", "60"])
        .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "any:thing"])
        .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-w", "|%{http_code}|"])
        .args(options)
        .arg(format!("http://{}/bucket/{keys}", address.s3))
        .output()
        .expect("curl is installed");
    let parts = Vec::from_iter(str::from_utf8(&output.stdout).unwrap().split('|'));
    parts.chunks_exact(2).map(|reply| (reply[1].parse().unwrap(), reply[0].to_owned())).collect()
}

/// Takes one download for each write.
fn stored(from: &Target, downloads: Vec<(u16, String)>) -> Vec<usize> {
    let found = downloads.into_iter().enumerate().filter(|(_, (status, _))| *status != 404);
    let check = |(number, download)| {
        assert_eq!(download, (200, contents(from, number)));
        number
    };
    found.map(check).collect()
}

/// Most are a few bytes, and some are tens of kilobytes.
fn contents(target: &Target, number: usize) -> String {
    target.key(number).repeat(if number.is_multiple_of(4) { 4000 } else { 1 })
}
