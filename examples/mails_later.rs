//! Mails that are sent later, by whichever worker is free. The mail server is down at first: each mail is
//! tried again, with longer and longer pauses, until it is sent.
//!
//!     cargo run --example mails_later

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use synod::client::Embedded;
use synod::server::{Server, ServerOptions};
use synod::tasks::{NewTask, Queue, Task, TaskState, WorkerOptions};
use tokio::time::sleep;

static TRIED: AtomicU32 = AtomicU32::new(0);

async fn send(mail: Task) -> Result<(), String> {
    if TRIED.fetch_add(1, Relaxed) < 2 {
        println!("{}: the mail server is down (attempt {})", mail.payload, mail.begun);
        return Err("the mail server is down".to_owned());
    }
    println!("{}: sent (attempt {})", mail.payload, mail.begun);
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    let mails = Queue::new(&Embedded::new(server.node().clone()), "mails")?;

    let backoff = Duration::from_millis(200);
    for address in ["ann@example.org", "bob@example.org"] {
        mails.submit(NewTask { backoff, ..NewTask::new(address) }).await?;
    }
    let delay = Duration::from_secs(1);
    mails.submit(NewTask { delay, ..NewTask::new("eve@example.org, a second later") }).await?;

    // The same in another process would share the work. This one ends when nothing is left.
    let nothing_left = async {
        while mails.counts().await.is_ok_and(|left| left.ready + left.later + left.running > 0) {
            sleep(Duration::from_millis(100)).await;
        }
    };
    mails.work(WorkerOptions::default(), send, nothing_left).await?;
    println!("dead letters: {}", mails.list(TaskState::Dead, 10).await?.len());
    Ok(server.stop()?)
}
