//! Ready-made programs on the S3 port, given only an endpoint and keys.

use std::fs;
use std::process::Command;

use synod_testkit::TIMEOUT;
use synod_testkit::clients::{libraries, program};
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::s3_port::S3Cluster;

#[test]
fn programs_work_without_tls() {
    run_programs(&S3Cluster::start(1, false).authenticated());
}

#[test]
fn programs_work_over_tls() {
    run_programs(&S3Cluster::start(1, true).authenticated());
}

fn run_programs(s3: &S3Cluster) {
    let source = s3.cluster.folder().join("source");
    fs::create_dir_all(source.join("a b")).unwrap();
    for (name, size) in [("empty", 0), ("a b/é+%&=(1).txt", 100), ("large", 9_000_001)] {
        let mut data = vec![0; size];
        fastrand::Rng::with_seed(1).fill(&mut data);
        fs::write(source.join(name), data).unwrap();
    }
    shell(s3, AWS_CLI);
    shell(s3, RCLONE);
    shell(s3, RESTIC);
    s3.run(python(s3, "filesystem.py").arg("fsspec"));
    s3.run(python(s3, "delta.py").args(["s3://fsspec/table", "1", &s3.endpoint(0)]));

    let other = Cluster::start(1);
    shell(s3, &format!("unset SYNOD_CACERT; SYNOD_ENDPOINTS={}\n{SYNOD}", other.endpoints()));
}

/// Each node is killed in one round, so the leader of the index is too.
#[test]
fn racing_delta_writers_lose_no_commit_while_the_leader_is_killed() {
    let mut s3 = S3Cluster::start(3, false).authenticated();
    shell(&s3, "aws s3 mb s3://lake");
    for victim in 0..3 {
        let mut race = python(&s3, "delta.py");
        race.args([&format!("s3://lake/{victim}"), "4"])
            .args([1, 2].map(|next| s3.endpoint((victim + next) % 3)));
        let mut race = Process::start("delta", &mut race, s3.cluster.folder());
        race.wait_for_output(|commits| commits.lines().count() >= 4);
        let node = &mut s3.cluster.nodes[usize::from(victim)];
        node.kill();
        assert!(race.stdout().lines().count() < 32, "the race ended before the kill");
        assert!(race.wait(5 * TIMEOUT).success(), "{}", race.stderr());
        node.start();
        node.wait_ready();
    }
}

#[test]
fn access_keys_and_multipart_objects_survive_a_restore() {
    let mut s3 = S3Cluster::start(1, false).authenticated();
    shell(&s3, "head -c 9000000 /dev/urandom >data; aws s3 mb s3://kept; aws s3 cp data s3://kept");
    s3.run(&mut s3.synod("backup create saved --user root:pw"));
    let node = &mut s3.cluster.nodes[0];
    node.kill();
    fs::remove_dir_all(node.data()).unwrap();
    let restore = format!(
        "backup restore saved --data n1-restored --name n1 --initial-cluster n1=http://{}",
        node.peer()
    );
    s3.run(&mut s3.synod(&restore));
    fs::rename(s3.cluster.folder().join("n1-restored"), s3.cluster.nodes[0].data()).unwrap();
    s3.cluster.nodes[0].start();
    s3.cluster.nodes[0].wait_ready();
    shell(&s3, "aws s3 cp s3://kept/data back; cmp data back");
}

/// The provider is Amazon's, and is loaded from its directory without `tofu init`.
#[test]
fn terraforms_resources_for_a_bucket_apply_without_a_further_change() {
    let s3 = S3Cluster::start_with(1, false, &["--s3-like-minio"]).authenticated();
    fs::copy(program("terraform/bucket.tf"), s3.cluster.folder().join("bucket.tf")).unwrap();
    shell(&s3, &format!("terraform='{}'\n{TERRAFORM}", libraries("terraform").display()));
}

fn shell(s3: &S3Cluster, script: &str) {
    let [python, tools] = ["s3-python", "s3-tools"].map(|name| libraries(name).join("bin"));
    let script = format!("PATH='{}:{}':$PATH\n{script}", python.display(), tools.display());
    s3.run(s3.configure(Command::new("bash").args(["-euxo", "pipefail", "-c", &script])));
}

fn python(s3: &S3Cluster, name: &str) -> Command {
    let mut command = Command::new(libraries("s3-python").join("bin/python"));
    s3.configure(command.arg(program(&format!("python/s3/{name}"))));
    command
}

const AWS_CLI: &str = r#"
aws s3 mb s3://cli
aws s3 sync source s3://cli/one
aws s3 mv --recursive s3://cli/one s3://cli/two
aws s3 sync s3://cli/two from-cli
diff -r source from-cli
aws s3 rb --force s3://cli"#;

const RCLONE: &str = r#"
unset AWS_CA_BUNDLE
export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENDPOINT=$AWS_ENDPOINT_URL
export RCLONE_S3_ACCESS_KEY_ID=$AWS_ACCESS_KEY_ID RCLONE_S3_SECRET_ACCESS_KEY=$AWS_SECRET_ACCESS_KEY
rclone sync source :s3:clone
rclone rcat :s3:clone/streamed <source/large
rclone cat :s3:clone/streamed | cmp - source/large
touch -d 2020-01-01 source/a*/*
rclone sync source :s3:clone
rclone check source :s3:clone
rclone check --download source :s3:clone
rclone lsl :s3:clone | grep 2020-01-01
rclone purge :s3:clone"#;

const RESTIC: &str = r#"
export RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/restic RESTIC_PASSWORD=pw
restic init
restic backup source
restic check --read-data
restic restore latest --target from-restic
diff -r source from-restic/source"#;

const TERRAFORM: &str = r#"
PATH=$terraform/bin:$PATH
status() { curl -s -o /dev/null -w '%{http_code}' "$AWS_ENDPOINT_URL/$1"; }
provider=$(dirname "$terraform"/plugins/*/hashicorp/aws/*/*/terraform-provider-aws*)
echo "provider_installation { dev_overrides { \"hashicorp/aws\" = \"$provider\" } }" >"$HOME/.tofurc"
tofu apply -auto-approve
tofu plan -detailed-exitcode
test "$(status site/by-acl) $(status site/public/by-policy) $(status site/private)" = '200 200 403'
test "$(status vault/private)" = 403
tofu destroy -auto-approve
test -z "$(aws s3 ls)""#;

const SYNOD: &str = r#"
synod() { "$SYNOD_BIN" "$@"; }
echo a b a | aws s3 cp - s3://fsspec/in/text
synod run wordcount s3://fsspec/in/ --output s3://fsspec/out/
aws s3 sync s3://fsspec/out counts
test "$(cat counts/part-* | sort | xargs)" = 'a 2 b 1'
synod files put source/large large
synod backup create s3://fsspec/backups
synod backup verify s3://fsspec/backups
synod backup create s3://fsspec/backups --incremental
synod backup prune s3://fsspec/backups --keep 1
synod backup restore s3://fsspec/backups --data restored"#;
