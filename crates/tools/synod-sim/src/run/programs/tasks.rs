//! Tasks for later: some programs put them into a queue, others do them, fail at some, and die.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use synod_client::Embedded;
use synod_tasks::{NewTask, Queue, Task, WorkerOptions};
use tokio::time::sleep;

use super::work::{EPOCH_MS, MILLIS, Shared, note, rest};
use crate::history::Violation;

/// What was seen of tasks.
#[derive(Debug, Default)]
pub(in crate::run) struct Noted {
    /// They are in the queue, as somebody was told.
    submitted: BTreeSet<String>,
    /// Being done by somebody whose lease lives.
    running: BTreeSet<String>,
    pub(super) done: BTreeSet<String>,
    pub(super) failures: u64,
    twice: Vec<String>,
    early: Vec<String>,
}

impl Noted {
    pub(super) fn judge(&self) -> Vec<Violation> {
        let lost: Vec<_> = self.submitted.difference(&self.done).collect();
        let wrong = |what: &[String], how: &str| {
            let broken = format!("{what:?} {how}");
            (!what.is_empty()).then(|| Violation::new("task", broken))
        };
        let lost: Vec<String> = lost.into_iter().cloned().collect();
        let broken = [
            wrong(&lost, "were never done"),
            wrong(&self.twice, "were done by two at a time"),
            wrong(&self.early, "were begun before what they wait for was done"),
        ];
        broken.into_iter().flatten().collect()
    }
}

fn queue(kv: &Embedded, notes: &Shared) -> Queue<Embedded> {
    let notes = notes.clone();
    let clock = move || EPOCH_MS + note(&notes).now / MILLIS;
    Queue::with_clock(kv, "work", Arc::new(clock)).expect("a good name")
}

pub(super) async fn submit(kv: &Embedded, notes: &Shared, random: &mut Rng, number: u64) {
    let queue = queue(kv, notes);
    let mut last = None;
    for at in 0.. {
        if note(notes).stop || at == MOST {
            return;
        }
        let id = format!("{number}-{at}");
        let after: Vec<String> = last.take().filter(|_| random.bool()).into_iter().collect();
        let task = NewTask {
            id: Some(id.clone()),
            delay: Duration::from_millis(if random.bool() { random.u64(..3_000) } else { 0 }),
            // So many failures, and deaths of workers, do not come together.
            attempts: 50,
            backoff: Duration::from_millis(1),
            payload: after.first().cloned().unwrap_or_default(),
            after,
            ..NewTask::new("")
        };
        // It is known by its name, so it can be submitted until that is known.
        while queue.submit(task.clone()).await.is_err() {
            rest(random, 500).await;
        }
        note(notes).tasks.submitted.insert(id.clone());
        last = Some(id);
        rest(random, 300).await;
    }
}

pub(super) async fn work(kv: &Embedded, notes: &Shared, mut random: Rng) {
    let queue = queue(kv, notes);
    let options = WorkerOptions { slots: random.usize(1..4), lease_seconds: 4 };
    let random = std::sync::Mutex::new(random);
    let handle = |task: Task| {
        let (notes, mut random) = (notes.clone(), random.lock().expect("nobody panics").fork());
        async move {
            let running = Running::begin(&notes, &task);
            sleep(Duration::from_millis(random.u64(1..200))).await;
            let fails = random.u8(..5) == 0;
            drop(running);
            let noted = &mut note(&notes).tasks;
            if fails {
                noted.failures += 1;
                return Err("it is a hard one".to_owned());
            }
            noted.done.insert(task.id);
            Ok(())
        }
    };
    // They go on after the others were told to stop: all that was submitted must be done.
    drop(queue.work(options, handle, std::future::pending()).await);
}

/// A task that somebody does; dropped with whoever does it.
struct Running(Shared, String);

impl Running {
    fn begin(notes: &Shared, task: &Task) -> Running {
        let noted = &mut note(notes).tasks;
        if !noted.running.insert(task.id.clone()) {
            noted.twice.push(task.id.clone());
        }
        if !task.payload.is_empty() && !noted.done.contains(&task.payload) {
            noted.early.push(task.id.clone());
        }
        Running(notes.clone(), task.id.clone())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        note(&self.0).tasks.running.remove(&self.1);
    }
}

/// More than these might not be done in the time that is left.
const MOST: u32 = 100;
