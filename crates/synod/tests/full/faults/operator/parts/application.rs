//! [`Application`]: writes to one name, whatever the operator does with it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::part::{Part, key};
use crate::workloads::Address;

/// It stops when it is dropped.
pub struct Application {
    must_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<BTreeSet<String>>>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Habit {
    /// It writes as soon as the name exists.
    Waits,
    /// From this time on, it creates the name whenever that is free.
    CreatesAfter(Duration),
}

impl Application {
    /// It writes each key once: in turn one of the backup's, from the last, and one after those.
    pub fn start(part: Part, at: &Address, name: &str, habit: Habit) -> Application {
        let must_stop = Arc::new(AtomicBool::new(false));
        let (at, name, stop) = (at.clone(), name.to_owned(), Arc::clone(&must_stop));
        let thread = thread::spawn(move || {
            match habit {
                Habit::CreatesAfter(delay) => thread::sleep(delay),
                Habit::Waits => {
                    while !stop.load(Relaxed) && !part.exists(&at, &name).unwrap_or(false) {
                        thread::sleep(PAUSE);
                    }
                }
            }
            let (count, mut acknowledged) = (part.old_count(), BTreeSet::new());
            let keys = (0..count).flat_map(|step| [count - 1 - step, count + step]).map(key);
            for key in keys.take_while(|_| !stop.load(Relaxed)) {
                if part.write(&at, &name, &key).is_ok() {
                    acknowledged.insert(key);
                } else if habit != Habit::Waits {
                    // The next write tries again.
                    drop(part.create(&at, &name));
                }
                thread::sleep(PAUSE);
            }
            acknowledged
        });
        Application { must_stop, thread: Some(thread) }
    }

    /// Returns the keys whose writes were acknowledged.
    pub fn stop(mut self) -> BTreeSet<String> {
        self.must_stop.store(true, Relaxed);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.must_stop.store(true, Relaxed);
    }
}

const PAUSE: Duration = Duration::from_millis(20);
