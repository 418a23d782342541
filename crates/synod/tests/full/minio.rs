//! Synod in the place of MinIO: the same answers, the same command line, and the same start script.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use synod_testkit::clients::{libraries, python, required};
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::s3_port::S3Cluster;
use synod_testkit::{TIMEOUT, binary, http, wait_for};
use tempfile::TempDir;

#[test]
fn random_requests_with_awkward_keys_get_the_answers_of_minio() {
    let s3 = S3Cluster::start_with(1, false, &["--s3-like-minio"]).authenticated();
    let ports = Ports::claim(1);
    let mut server = Command::new(libraries("minio").join("bin/minio"));
    s3.configure(&mut server).args(["server", "minio-data", "--address", &ports.address(0)]);
    server.envs([("MINIO_ROOT_USER", &s3.key[0]), ("MINIO_ROOT_PASSWORD", &s3.key[1])]);
    server.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
    let _minio = Process::start("minio", &mut server, s3.cluster.folder());
    wait_for_status(&ports.address(0), "/minio/health/cluster", 200);
    for seed in synod_features::seeds(4) {
        let found = required("boto3", python("boto3", "python/s3/differential.py"));
        let Some(mut program) = found else { return };
        program.args([format!("http://{}", ports.address(0)), seed.to_string(), "300".into()]);
        s3.run(s3.configure(&mut program));
    }
}

#[test]
fn a_node_without_a_majority_is_live_but_not_ready() {
    let mut s3 = S3Cluster::start(3, false);
    let address = s3.endpoint(0).replace("http://", "");
    wait_for_status(&address, "/minio/health/ready", 200);
    for node in &mut s3.cluster.nodes[1..] {
        node.kill();
    }
    wait_for_status(&address, "/minio/health/ready", 503);
    wait_for_status(&address, "/minio/health/live", 200);
}

#[test]
fn the_command_and_the_start_script_of_a_compose_file_work() {
    let (home, ports) = (TempDir::new().unwrap(), Ports::claim(3));
    let programs = home.path().join("bin");
    fs::create_dir(&programs).unwrap();
    for name in ["minio", "synod"] {
        std::os::unix::fs::symlink(binary(), programs.join(name)).unwrap();
    }
    let path: [PathBuf; 4] =
        [programs, libraries("minio").join("bin"), "/usr/bin".into(), "/bin".into()];
    let mut script = Command::new("bash");
    script.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/minio-start.sh"));
    script.args([0, 1, 2].map(|index| ports.address(index))).current_dir(home.path());
    script.env_clear().env("HOME", home.path()).env("PATH", std::env::join_paths(path).unwrap());
    let mut script = Process::start("script", &mut script, home.path());
    assert!(script.wait(5 * TIMEOUT).success(), "{}{}", script.stdout(), script.stderr());
}

fn wait_for_status(address: &str, path: &str, status: u16) {
    wait_for(path, TIMEOUT, || http::get(address, path).filter(|answer| answer.0 == status));
}
