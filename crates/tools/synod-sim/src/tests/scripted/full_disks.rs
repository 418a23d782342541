//! What clients see when a partition's leader refuses a call because its disk is full.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_file_service::{FileService, ServiceOptions};
use synod_files::{Files, Layout};
use synod_redis::{Access, Address, ConnectionAddrs, Host, RedisService};
use synod_request::groups::{CallError, LeaderCall};
use synod_resp::Reply;
use synod_resp::commands::Spec;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, duplex};

use super::run_script;

#[test]
fn a_read_of_a_file_outlasts_a_leader_with_a_full_disk() {
    run_script(|[link]| async move {
        let options = ServiceOptions {
            readers: link.readers.clone(),
            layout: Layout { chunk_bytes: 256, chunks_per_block: 2 },
            chunk_partitions: 1,
            upload_timeout_seconds: 60,
            multipart_timeout_seconds: 60,
            expiry_day_ms: 86_400_000,
            first_token: 1,
            run_blocking: |work| work(),
        };
        let files = Files::new(FileService::new(link.router.clone(), options));
        files.put("file", "contents").await.unwrap();

        let mut reads = link.hold_calls(|_, call| matches!(call, LeaderCall::Read(_)));
        let contents = tokio::spawn(async move { files.get("file").await });
        reads.recv().await.unwrap().refuse(CallError::DiskFull);
        drop(reads);
        assert_eq!(contents.await.unwrap().unwrap(), "contents");
    });
}

#[test]
fn a_site_command_reports_a_full_disk_with_the_code_oom() {
    run_script(|[link]| async move {
        let (ours, theirs) = duplex(4096);
        let service = RedisService::new(link.router.clone(), link.id, 1);
        tokio::spawn(service.serve(theirs, ConnectionAddrs::default(), Box::new(NoUsers)));
        let mut lines = BufReader::new(ours).lines();
        lines.get_mut().write_all(b"SET key value\r\n").await.unwrap();
        assert_eq!(lines.next_line().await.unwrap().unwrap(), "+OK");

        let mut calls = link.hold_calls(|_, _| true);
        tokio::spawn(async move {
            while let Some(call) = calls.recv().await {
                call.refuse(CallError::DiskFull);
            }
        });
        lines.get_mut().write_all(b"SYNOD.SEEN\r\n").await.unwrap();
        let reply = lines.next_line().await.unwrap().unwrap();
        assert!(reply.starts_with("-OOM "), "{reply}");
    });
}

struct NoUsers;

impl Host for NoUsers {
    fn access(&mut self) -> Access {
        Access::All
    }

    fn user(&self) -> String {
        "default".into()
    }

    fn log_in(&mut self, _: Option<Bytes>, _: Bytes) -> BoxFuture<'_, Result<(), Reply>> {
        Box::pin(async { Ok(()) })
    }

    fn log_out(&mut self) {}

    fn run<'a>(&'a mut self, spec: &'static Spec, _: &'a [Bytes]) -> BoxFuture<'a, Reply> {
        panic!("{} needs a real server", spec.name)
    }

    fn addresses(&self) -> BoxFuture<'_, Vec<Address>> {
        Box::pin(async { Vec::new() })
    }

    fn info(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}
