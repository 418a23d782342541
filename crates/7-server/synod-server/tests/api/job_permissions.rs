//! A job on a cluster reads and writes only the keys that its user may, however its records were
//! written.

use std::path::PathBuf;

use synod_client::{
    Access as ClientAccess, ClientError, Credentials, Embedded, Kv, Remote, RemoteOptions,
};
use synod_jobs::cluster::destination::Destination;
use synod_jobs::cluster::file_pack::FilePack;
use synod_jobs::cluster::names::JobKey;
use synod_jobs::cluster::records::{Ended, Totals, decode, encode};
use synod_jobs::cluster::{Change, JobId, JobRecord, JobState, TaskId, TaskRecord};
use synod_jobs::{JobSpec, Jobs, Progress, Stores};
use synod_node::{Request, RequestError};
use synod_server::{Server, ServerOptions, stores_of_job, submit, submit_job, wait_for_job};
use synod_state::auth::{Access, AuthCommand, AuthRefusal, AuthRevision, Identity};
use synod_state::auth::{PasswordHash, Permission, TokenKey};
use synod_state::kv::{KeyRange, PutRequest, TxnOp, TxnRequest};
use tempfile::TempDir;

use crate::common::PATIENCE;

/// A node with authentication. The user joe may submit jobs, read `in/`, and use `out/`.
struct Fixture {
    root: Embedded,
    joe: Embedded,
    server: Server,
    folder: TempDir,
}

impl Fixture {
    async fn start(runs_jobs: bool) -> Fixture {
        let folder = TempDir::new().unwrap();
        let mut options = ServerOptions::new(folder.path().join("data"), "n1");
        options.jobs.enabled = runs_jobs;
        let server = Server::start(options).unwrap();
        assert!(server.wait_ready(PATIENCE));
        let grant = |access, prefix: &'static str| AuthCommand::RoleGrantPermission {
            role: "jobs".into(),
            permission: Permission { access, range: KeyRange::prefix(prefix) },
        };
        let password = Some(PasswordHash(bcrypt::hash("pw", 4).unwrap()));
        for command in [
            AuthCommand::UserAdd { name: "root".into(), password: None },
            AuthCommand::UserGrantRole { name: "root".into(), role: "root".into() },
            AuthCommand::RoleAdd { role: "jobs".into() },
            grant(Access::ReadWrite, "synod/jobs/"),
            grant(Access::Read, "in/"),
            grant(Access::ReadWrite, "out/"),
            AuthCommand::UserAdd { name: "joe".into(), password },
            AuthCommand::UserGrantRole { name: "joe".into(), role: "jobs".into() },
            AuthCommand::Enable { token_key: TokenKey("key".into()) },
        ] {
            server.node().request(Request::ChangeAuth(command)).await.unwrap();
        }
        let [root, joe] = ["root", "joe"].map(|name| {
            let user = Identity::User { name: name.into(), proved_at: AuthRevision(u64::MAX) };
            Embedded::new(server.node().on_behalf_of(user))
        });
        let keys = Change::new().put("in/a", "open").put("secret/pw", "hidden");
        root.txn(keys.into_txn()).await.unwrap();
        Fixture { root, joe, server, folder }
    }

    fn spec(&self, inputs: &[&str], output: impl Into<PathBuf>) -> JobSpec {
        let spec = JobSpec::new("wordcount", inputs.iter().copied(), output);
        JobSpec { staging_folder: Some(self.folder.path().to_owned()), ..spec }
    }

    /// The error with which a job ends.
    async fn failure_of(&self, id: JobId) -> String {
        let progress = Progress::new();
        let ended = tokio::time::timeout(PATIENCE, wait_for_job(&self.joe, id, &progress)).await;
        ended.unwrap().unwrap_err().to_string()
    }
}

fn record(spec: JobSpec, state: JobState) -> JobRecord {
    JobRecord {
        spec,
        state,
        epoch: 0,
        build: String::new(),
        totals: Totals::default(),
        runs_commands: false,
        attempts: 1,
        reduce_attempts: None,
        name: String::new(),
        submitted_ms: 0,
        started_ms: 0,
        ended_ms: 0,
    }
}

fn put_record(id: &JobId, record: &JobRecord) -> PutRequest {
    let (key, value) = (id.key(JobKey::Record).into(), encode(record).unwrap().into());
    PutRequest { key, value, ..PutRequest::default() }
}

fn denied() -> Option<ClientError> {
    Some(RequestError::from(AuthRefusal::PermissionDenied).into())
}

#[tokio::test]
async fn a_user_runs_jobs_on_its_own_keys_and_is_told_what_others_need() {
    let it = Fixture::start(true).await;
    let credentials = Some(Credentials { user: "joe".into(), password: "pw".into() });
    let access = ClientAccess { credentials, ..ClientAccess::default() };
    let endpoints = [it.server.info().client_addresses[0].to_string()];
    let joe = Remote::with_access(&endpoints, RemoteOptions::default(), &access).unwrap();
    submit(&joe, &it.spec(&["kv://in/"], "kv://out/1/"), &Progress::new()).await.unwrap();
    assert_eq!(joe.get("out/1/open").await.unwrap().1.unwrap().value, "1");

    let refused = submit_job(&joe, &it.spec(&["kv://secret/"], "kv://out/2/")).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("permission denied"), "{refused}");
    assert!(refused.ends_with("read on kv://secret/, readwrite on kv://out/2/"), "{refused}");
}

#[tokio::test]
async fn a_job_cannot_use_the_files_of_the_node() {
    let it = Fixture::start(true).await;
    let path = |name: &str| it.folder.path().join(name).to_str().unwrap().to_owned();
    std::os::unix::fs::symlink(path("data/wal"), path("link")).unwrap();
    let segment = std::fs::read_dir(path("data/wal")).unwrap().next().unwrap().unwrap().file_name();
    let linked = path(&format!("link/{}", segment.display()));
    for (input, output) in [
        (path("data/wal/*"), path("out1")),
        (linked, path("out2")),
        ("kv://in/".to_owned(), path("data/engine/out")),
    ] {
        let id = submit_job(&it.joe, &it.spec(&[&input], &output)).await.unwrap();
        let failure = it.failure_of(id).await;
        assert!(failure.contains("cannot access a node's data directory"), "{input}: {failure}");
    }
}

#[tokio::test]
async fn a_record_that_is_written_directly_needs_the_same_permissions() {
    let it = Fixture::start(false).await;
    let id: JobId = "01".parse().unwrap();
    let files = FilePack::new("02".parse().unwrap(), b"of another job");
    for spec in [
        it.spec(&["kv://secret/"], "/out"),
        it.spec(&["kv://in/", "kv://%73ecret/?revision=2"], "/out"),
        it.spec(&["kv://in/?end="], "/out"),
        it.spec(&["kv://"], "/out"),
        it.spec(&["kv://in/"], "kv://secret/new/"),
        it.spec(&["kv://in/"], "kv://in/new/"),
        JobSpec { sent: Some(files), ..it.spec(&["kv://in/"], "/out") },
    ] {
        for state in [JobState::Submitted, JobState::Running, JobState::Ending(Ended::Cancelled)] {
            let put = put_record(&id, &record(spec.clone(), state));
            assert_eq!(it.joe.put(put.clone()).await.err(), denied(), "{spec:?}");
            let inner = TxnRequest { success: vec![TxnOp::Put(put)], ..TxnRequest::default() };
            let outer = TxnRequest { failure: vec![TxnOp::Txn(inner)], ..TxnRequest::default() };
            assert_eq!(it.joe.txn(outer).await.err(), denied(), "{spec:?}");
        }
    }
    let unreadable = Change::new().put(id.key(JobKey::Record), "{}").into_txn();
    assert_eq!(it.joe.txn(unreadable).await.err(), denied());
    let allowed = record(it.spec(&["kv://in/a", "/file"], "kv://out/"), JobState::Submitted);
    it.joe.put(put_record(&id, &allowed)).await.unwrap();
}

#[tokio::test]
async fn a_user_with_fewer_permissions_cannot_advance_change_or_restart_a_job() {
    let it = Fixture::start(false).await;
    let (id, spec) = ("01".parse().unwrap(), it.spec(&["kv://secret/"], "/out"));
    let in_state = |state| put_record(&id, &record(spec.clone(), state));
    it.root.put(in_state(JobState::Submitted)).await.unwrap();
    assert_eq!(it.joe.put(in_state(JobState::Preparing)).await.err(), denied());
    let redirected = record(it.spec(&["kv://secret/"], "kv://out/"), JobState::Preparing);
    assert_eq!(it.joe.put(put_record(&id, &redirected)).await.err(), denied());
    let taken_over = record(it.spec(&["kv://in/"], "kv://out/"), JobState::Running);
    assert_eq!(it.joe.put(put_record(&id, &taken_over)).await.err(), denied());
    it.root.put(in_state(JobState::Failed("permission denied".into()))).await.unwrap();
    assert_eq!(it.joe.put(in_state(JobState::Submitted)).await.err(), denied());
}

#[tokio::test]
async fn a_write_that_is_checked_before_a_job_is_applied_does_not_replace_it() {
    let it = Fixture::start(false).await;
    for number in 0..20 {
        let id: JobId = format!("{number:02}").parse().unwrap();
        let [secret, open] = ["kv://secret/", "kv://in/"]
            .map(|input| put_record(&id, &record(it.spec(&[input], "/out"), JobState::Submitted)));
        // In either order, root's record remains.
        let (written, _) = tokio::join!(it.root.put(secret.clone()), it.joe.put(open));
        written.unwrap();
        let stored = it.root.get(id.key(JobKey::Record)).await.unwrap().1.unwrap();
        assert_eq!(stored.value, secret.value);
    }
}

#[tokio::test]
async fn a_stored_plan_cannot_add_keys_to_the_inputs_of_its_job() {
    let it = Fixture::start(true).await;
    // A job that has run shows the build of the workers.
    let first = submit_job(&it.joe, &it.spec(&["kv://in/"], "kv://out/")).await.unwrap();
    wait_for_job(&it.joe, first.clone(), &Progress::new()).await.unwrap();
    let first = it.joe.get(first.key(JobKey::Record)).await.unwrap().1.unwrap();
    let JobRecord { build, .. } = decode(&first.value).unwrap();

    let (id, output): (JobId, _) = ("01".parse().unwrap(), it.folder.path().join("out"));
    let (spec, other) = (it.spec(&["kv://in/"], &output), it.spec(&["kv://secret/"], &output));
    let stores = stores_of_job(it.root.clone(), tokio::runtime::Handle::current());
    let plan = move || Jobs::built_in().plan(&other, 1, &stores, &Progress::new()).unwrap().plan;
    let plan = tokio::task::spawn_blocking(plan).await.unwrap();
    Destination::of(&spec, &id, &Stores::local()).unwrap().create().unwrap();
    let totals = Totals { maps: 1, reduces: 1, input_bytes: plan.input_bytes(), plan_pieces: 1 };
    let running = JobRecord { build, totals, ..record(spec, JobState::Running) };
    let task = encode(&TaskRecord::default()).unwrap();
    let records = Change::new()
        .put(id.key(JobKey::Plan(0)), encode(&plan).unwrap())
        .put(id.key(JobKey::Task(TaskId::map(0))), task.clone())
        .put(id.key(JobKey::Task(TaskId::reduce(0))), task)
        .put(id.key(JobKey::Record), encode(&running).unwrap());
    it.joe.txn(records.into_txn()).await.unwrap();
    let failure = it.failure_of(id).await;
    assert!(failure.contains("not among the job's inputs"), "{failure}");
}

#[tokio::test]
async fn a_job_that_skips_the_first_check_still_cannot_write_job_records() {
    let it = Fixture::start(true).await;
    let id: JobId = "01".parse().unwrap();
    let spec = it.spec(&["kv://in/"], "kv://synod/jobs/job/02/");
    it.joe.put(put_record(&id, &record(spec, JobState::Preparing))).await.unwrap();
    let failure = it.failure_of(id).await;
    assert!(failure.contains("which is reserved"), "{failure}");
}
