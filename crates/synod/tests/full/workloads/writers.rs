//! Runs clients continuously, each on its own thread.

use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::{Client, Failure, eventually};

pub struct Writers {
    all: Vec<Writer>,
    writes_per_state: usize,
    started: Instant,
}

impl Writers {
    /// After each write, a client pauses for `pause_factor` times as long as it took. So the load
    /// follows the speed of the machine.
    pub fn start(clients: Vec<Client>, pause_factor: u32, writes_per_state: usize) -> Writers {
        let all = clients.into_iter().map(|client| Writer::start(client, pause_factor)).collect();
        Writers { all, writes_per_state, started: Instant::now() }
    }

    /// Waits until every client has had more writes acknowledged.
    pub fn require_progress(&self, state: &str) {
        let before = Vec::from_iter(self.all.iter().map(|own| own.progress().acknowledged));
        for (writer, before) in self.all.iter().zip(before) {
            for count in before..before + self.writes_per_state {
                eventually(&format!("a write of {} {state}", writer.name), || {
                    let Progress { acknowledged, failure, .. } = writer.progress();
                    let failure = failure.unwrap_or_else(|| Failure::unknown("no reply"));
                    if acknowledged > count { Ok(()) } else { Err(failure) }
                });
            }
        }
        println!("{:.0?}: all clients write {state}", self.started.elapsed());
    }

    /// For each client, how many of its writes have ended.
    pub fn positions(&self) -> Vec<usize> {
        self.all.iter().map(|writer| writer.progress().ended).collect()
    }

    pub fn stop(self) -> Vec<Client> {
        self.all.iter().for_each(Writer::request_stop);
        let join = |mut writer: Writer| writer.thread.take().unwrap().join().unwrap();
        self.all.into_iter().map(join).collect()
    }
}

/// A running client. It stops when it is dropped.
struct Writer {
    name: String,
    shared: Arc<Mutex<Progress>>,
    thread: Option<JoinHandle<Client>>,
}

#[derive(Clone, Default)]
struct Progress {
    must_stop: bool,
    acknowledged: usize,
    ended: usize,
    failure: Option<Failure>,
}

impl Writer {
    fn start(mut client: Client, pause_factor: u32) -> Writer {
        let shared =
            Arc::new(Mutex::new(Progress { ended: client.writes(), ..Progress::default() }));
        let (name, state) = (client.target.name.clone(), Arc::clone(&shared));
        let thread = thread::spawn(move || {
            while !state.lock().unwrap().must_stop {
                let started = Instant::now();
                let failure = client.step().err();
                let least = if failure.is_some() { PAUSE_AFTER_FAILURE } else { Duration::ZERO };
                let mut progress = state.lock().unwrap();
                progress.acknowledged += usize::from(failure.is_none());
                (progress.ended, progress.failure) = (client.writes(), failure);
                drop(progress);
                let pause = started.elapsed().max(MIN_WRITE_TIME) * pause_factor;
                thread::park_timeout(pause.clamp(least, MAX_PAUSE));
            }
            client
        });
        Writer { name, shared, thread: Some(thread) }
    }

    fn progress(&self) -> Progress {
        assert!(!self.thread.as_ref().unwrap().is_finished(), "{} panicked", self.name);
        self.shared.lock().unwrap().clone()
    }

    fn request_stop(&self) {
        self.shared.lock().unwrap().must_stop = true;
        self.thread.iter().for_each(|handle| handle.thread().unpark());
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.request_stop();
    }
}

const MIN_WRITE_TIME: Duration = Duration::from_millis(10);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(300);
const MAX_PAUSE: Duration = Duration::from_secs(2);
