//! A small process-wide pool of threads that compile modules.
//!
//! Compilation cannot be interrupted. Callers wait only until a timeout or their cancellation, but the
//! thread continues and its result is cached, so a later caller joins it or finds it done. Errors in a
//! module are cached too; a timeout or a failure to start a thread is not. Abandoned threads count towards
//! the pool size, so a module that never finishes occupies one thread and not one per task.

use super::error::ModuleError;
use crate::progress::Progress;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Stack of a thread.
const STACK_BYTES: usize = 8 << 20;

/// How often a waiting caller checks for cancellation.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(20);
const NO_THREAD: &str = "cannot start the compiler thread";

/// Why a module was not compiled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CompileError {
    /// The module is invalid on every machine.
    Module(ModuleError),
    /// A transient problem of this machine.
    Host(String),
    Cancelled,
}

/// All threads that compile.
pub(super) struct Compilers {
    busy: Mutex<usize>,
    freed: Condvar,
    most: usize,
    limit: Duration,
    stack_bytes: usize,
}

/// The compilation state of one module.
pub(super) struct Slot<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

enum State<T> {
    Idle,
    Busy,
    Done(Result<T, ModuleError>),
}

impl<T> Default for Slot<T> {
    fn default() -> Slot<T> {
        Slot { state: Mutex::new(State::Idle), changed: Condvar::new() }
    }
}

impl<T: Clone> Slot<T> {
    /// Waits for the result. Returns `None` if the module is no longer being compiled.
    fn wait(
        &self,
        budget: &mut WaitBudget<'_>,
    ) -> Result<Option<Result<T, CompileError>>, CompileError> {
        let is_busy = |state: &mut State<T>| matches!(state, State::Busy);
        let state = budget.wait(&self.changed, self.lock(), is_busy)?;
        match &*state {
            State::Done(done) => Ok(Some(done.clone().map_err(CompileError::Module))),
            State::Idle => Ok(None),
            State::Busy => Err(CompileError::Host(format!(
                "compilation did not finish within {} s: this machine is slow or busy, or the \
                 module needs smaller functions with fewer loops",
                budget.limit.as_secs()
            ))),
        }
    }
}

impl<T> Slot<T> {
    /// Whether it was idle, and is the caller's to fill now.
    fn claim(&self) -> bool {
        let mut state = self.lock();
        let is_first = matches!(*state, State::Idle);
        if is_first {
            *state = State::Busy;
        }
        is_first
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, state: State<T>) {
        *self.lock() = state;
        self.changed.notify_all();
    }
}

/// The remaining time of a cancellable wait.
struct WaitBudget<'p> {
    limit: Duration,
    left: Duration,
    progress: &'p Progress,
}

impl WaitBudget<'_> {
    fn new(limit: Duration, progress: &Progress) -> WaitBudget<'_> {
        WaitBudget { limit, left: limit, progress }
    }

    /// Waits while `condition` holds, or until the timeout. The caller checks which one happened.
    fn wait<'g, S>(
        &mut self,
        changed: &Condvar,
        mut guard: MutexGuard<'g, S>,
        mut condition: impl FnMut(&mut S) -> bool,
    ) -> Result<MutexGuard<'g, S>, CompileError> {
        loop {
            self.progress.check_cancelled().map_err(|_| CompileError::Cancelled)?;
            let look = CANCEL_POLL_INTERVAL.min(self.left);
            let waited = changed.wait_timeout_while(guard, look, &mut condition);
            let (after, waited) = waited.unwrap_or_else(PoisonError::into_inner);
            guard = after;
            if waited.timed_out() {
                self.left -= look;
            }
            if !waited.timed_out() || self.left.is_zero() {
                return Ok(guard);
            }
        }
    }
}

/// An LRU cache of compilation slots.
pub(super) struct SlotCache<T> {
    /// By the SHA-256 of the module; the one used last at the end.
    slots: Vec<([u8; 32], Arc<Slot<T>>)>,
    most: usize,
}

impl<T> SlotCache<T> {
    /// Slots that are awaited or being compiled are kept beyond this capacity.
    pub(super) const fn new(most: usize) -> SlotCache<T> {
        SlotCache { slots: Vec::new(), most }
    }

    /// The slot of a module.
    pub(super) fn slot(&mut self, hash: [u8; 32]) -> Arc<Slot<T>> {
        let found = match self.slots.iter().position(|(of, _)| *of == hash) {
            Some(at) => self.slots.remove(at),
            None => (hash, Arc::default()),
        };
        // Evicting a module that is being compiled would let it be compiled twice concurrently.
        while self.slots.len() >= self.most
            && let Some(oldest) =
                self.slots.iter().position(|(_, slot)| Arc::strong_count(slot) == 1)
        {
            self.slots.remove(oldest);
        }
        let slot = Arc::clone(&found.1);
        self.slots.push(found);
        slot
    }
}

impl Compilers {
    /// Sets the pool size and the timeout, which applies once to getting a thread and once to compiling.
    pub(super) const fn new(most: usize, limit: Duration) -> Compilers {
        let (busy, freed) = (Mutex::new(0), Condvar::new());
        Compilers { busy, freed, most, limit, stack_bytes: STACK_BYTES }
    }

    /// Returns the cached result or runs `compile`. Returns soon after `progress` is cancelled, but a
    /// started thread continues.
    pub(super) fn get<T: Clone + Send + 'static>(
        &'static self,
        slot: &Arc<Slot<T>>,
        progress: &Progress,
        compile: impl FnOnce() -> Result<T, ModuleError> + Send + 'static,
    ) -> Result<T, CompileError> {
        let mut budget = WaitBudget::new(self.limit, progress);
        loop {
            if slot.claim() {
                self.start(slot, progress, compile)?;
                let done = slot.wait(&mut budget)?;
                // Once a thread has started, only that thread completes the slot.
                return done.unwrap_or_else(|| Err(CompileError::Host(NO_THREAD.to_owned())));
            }
            // The first caller may have been cancelled before it got a thread; the next one then takes
            // over.
            if let Some(done) = slot.wait(&mut budget)? {
                return done;
            }
        }
    }

    /// On failure the slot is released, and another caller may already have claimed it.
    fn start<T: Send + 'static>(
        &'static self,
        slot: &Arc<Slot<T>>,
        progress: &Progress,
        compile: impl FnOnce() -> Result<T, ModuleError> + Send + 'static,
    ) -> Result<(), CompileError> {
        let mut budget = WaitBudget::new(self.limit, progress);
        let waited = budget.wait(&self.freed, self.lock(), |busy| *busy >= self.most);
        let mut busy = waited.inspect_err(|_| slot.set(State::Idle))?;
        if *busy >= self.most {
            slot.set(State::Idle);
            let most = self.most;
            return Err(CompileError::Host(format!(
                "timed out waiting for one of {most} other modules to finish compiling"
            )));
        }
        *busy += 1;
        drop(busy);
        let permit = Permit { compilers: self, slot: Arc::clone(slot), began: false, made: None };
        let work = move || {
            let mut permit = permit;
            permit.began = true;
            permit.made = Some(compile());
        };
        let thread = std::thread::Builder::new().name("wasm-compiler".to_owned());
        // If spawning fails, the permit is dropped with the closure.
        let started = thread.stack_size(self.stack_bytes).spawn(work);
        started.map(drop).map_err(|error| CompileError::Host(format!("{NO_THREAD}: {error}")))
    }

    fn lock(&self) -> MutexGuard<'_, usize> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A permit for one compiler thread, released on drop.
struct Permit<T> {
    compilers: &'static Compilers,
    slot: Arc<Slot<T>>,
    /// Whether the thread has started. Any later failure is attributed to the module.
    began: bool,
    made: Option<Result<T, ModuleError>>,
}

impl<T> Drop for Permit<T> {
    fn drop(&mut self) {
        self.slot.set(match (self.made.take(), self.began) {
            (Some(made), _) => State::Done(made),
            (None, true) => State::Done(Err(ModuleError::CompilerPanicked)),
            (None, false) => State::Idle,
        });
        *self.compilers.lock() -= 1;
        self.compilers.freed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, channel};

    const SHORT: Duration = Duration::from_millis(20);
    /// Nothing takes this long on the slowest machine.
    const LONG: Duration = Duration::from_secs(60);

    fn until(what: &str, condition: impl Fn() -> bool) {
        let began = std::time::Instant::now();
        while !condition() {
            assert!(began.elapsed() < LONG, "waited in vain until {what}");
            std::thread::yield_now();
        }
    }

    /// Of a job that nobody cancels.
    fn idle() -> Progress {
        Progress::new()
    }

    fn compilers(most: usize, limit: Duration) -> &'static Compilers {
        Box::leak(Box::new(Compilers::new(most, limit)))
    }

    /// A compiler that goes on until it is told to end, or nobody can tell it any more.
    fn slow() -> (Sender<()>, impl FnOnce() -> Result<u32, ModuleError> + Send + 'static) {
        let (end, ended): (Sender<()>, Receiver<()>) = channel();
        (end, move || {
            let _ended = ended.recv();
            Ok(7)
        })
    }

    fn host_fault(got: Result<u32, CompileError>) -> String {
        match got {
            Err(CompileError::Host(why)) => why,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_takes_too_long_for_one_is_there_for_the_next_and_is_made_only_once() {
        let compilers = compilers(2, SHORT);
        let slot = Arc::new(Slot::default());
        let (end, compile) = slow();
        let why = host_fault(compilers.get(&slot, &idle(), compile));
        assert!(why.contains("did not finish within"), "{why}");
        let again = || -> Result<u32, ModuleError> { panic!("it is being made") };
        let why = host_fault(compilers.get(&slot, &idle(), again));
        assert!(why.contains("did not finish within"), "{why}");
        end.send(()).unwrap();
        until("it is made", || matches!(*slot.lock(), State::Done(_)));
        assert_eq!(compilers.get(&slot, &idle(), again), Ok(7));
    }

    #[test]
    fn compilers_that_nobody_waits_for_are_no_more_than_the_few_there_may_be() {
        let compilers = compilers(2, SHORT);
        let mut ends = Vec::new();
        for _ in 0..2 {
            let (end, compile) = slow();
            host_fault(compilers.get(&Arc::new(Slot::default()), &idle(), compile));
            ends.push(end);
        }
        let slot = Arc::new(Slot::default());
        for _ in 0..3 {
            let why = host_fault(compilers.get(&slot, &idle(), || Ok(1)));
            assert!(why.contains("2 other modules"), "{why}");
        }
        assert_eq!(*compilers.lock(), 2);
        drop(ends);
        until("there is room again", || *compilers.lock() == 0);
        // That there was no room is not kept. Those who may wait longer get what the others would.
        assert_eq!(self::compilers(2, LONG).get(&slot, &idle(), || Ok(1)), Ok(1));
    }

    #[test]
    fn that_there_was_no_thread_says_nothing_about_the_module_to_anybody_who_waits() {
        // More than there are addresses.
        let without = Compilers { stack_bytes: 1 << 50, ..Compilers::new(2, LONG) };
        let without: &'static Compilers = Box::leak(Box::new(without));
        let slot = Arc::new(Slot::default());
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..50 {
                        let why = host_fault(without.get(&slot, &idle(), || Ok(1)));
                        assert!(why.contains("cannot start the compiler thread"), "{why}");
                    }
                });
            }
        });
        assert_eq!(*without.lock(), 0);
        assert_eq!(compilers(1, LONG).get(&slot, &idle(), || Ok(1)), Ok(1));
        // Who waits when the work is dropped learns the same.
        let slot = Arc::new(Slot::<u32>::default());
        slot.set(State::Busy);
        *without.lock() += 1;
        drop(Permit { compilers: without, slot: Arc::clone(&slot), began: false, made: None });
        assert!(matches!(*slot.lock(), State::Idle));
    }

    #[test]
    fn of_all_modules_those_used_last_are_kept_and_those_that_are_being_compiled() {
        let compilers = compilers(1, SHORT);
        let hash = |number: u8| [number; 32];
        let mut kept = SlotCache::new(2);
        let (end, compile) = slow();
        let slot = kept.slot(hash(0));
        let first = Arc::downgrade(&slot);
        host_fault(compilers.get(&slot, &idle(), compile));
        drop(slot);
        for number in 1..9 {
            kept.slot(hash(number));
        }
        assert_eq!(kept.slots.len(), 2);
        let again = || -> Result<u32, ModuleError> { panic!("it is being made") };
        let why = host_fault(compilers.get(&kept.slot(hash(0)), &idle(), again));
        assert!(why.contains("did not finish within"), "{why}");
        end.send(()).unwrap();
        until("its thread has ended", || first.strong_count() == 1);
        assert_eq!(compilers.get(&kept.slot(hash(0)), &idle(), again), Ok(7));
        // As many others as are kept, and it is forgotten.
        for number in 1..3 {
            assert!(first.upgrade().is_some());
            kept.slot(hash(number));
        }
        assert!(first.upgrade().is_none());
        // Those that somebody holds are kept, however many.
        let held: Vec<_> = (10..15).map(|number| kept.slot(hash(number))).collect();
        assert_eq!(kept.slots.len(), 5);
        drop(held);
        kept.slot(hash(1));
        assert_eq!(kept.slots.len(), 2);
    }

    #[test]
    fn what_is_wrong_with_a_module_is_known_for_good_and_so_is_that_its_compiler_panics() {
        let compilers = compilers(1, LONG);
        let slot = Arc::new(Slot::<u32>::default());
        for _ in 0..2 {
            let got = compilers.get(&slot, &idle(), || Err(ModuleError::MissingMemory));
            assert_eq!(got, Err(CompileError::Module(ModuleError::MissingMemory)));
        }
        let slot = Arc::new(Slot::<u32>::default());
        for _ in 0..2 {
            let got = compilers.get(&slot, &idle(), || panic!("as a compiler may"));
            assert_eq!(got, Err(CompileError::Module(ModuleError::CompilerPanicked)));
        }
        assert_eq!(compilers.get(&Arc::new(Slot::default()), &idle(), || Ok(1)), Ok(1));
    }

    #[test]
    fn whoever_is_told_to_end_waits_no_longer_and_the_others_get_what_they_wait_for() {
        let compilers = compilers(1, LONG);
        let slot = Arc::new(Slot::<u32>::default());
        let (end, compile) = slow();
        let (waiting, starting) = (Progress::new(), Progress::new());
        let other = Arc::new(Slot::<u32>::default());
        std::thread::scope(|scope| {
            let first = scope.spawn(|| compilers.get(&slot, &idle(), compile));
            until("it is being made", || *compilers.lock() == 1);
            let waiter =
                scope.spawn(|| compilers.get(&slot, &waiting, || panic!("it is being made")));
            // There is no thread for this one; the next one wants the same.
            let queued = scope.spawn(|| compilers.get(&other, &starting, || panic!("cancelled")));
            until("it is claimed", || matches!(*other.lock(), State::Busy));
            let next = scope.spawn(|| compilers.get(&other, &idle(), || Ok(8)));
            waiting.cancel();
            starting.cancel();
            assert_eq!(waiter.join().unwrap(), Err(CompileError::Cancelled));
            assert_eq!(queued.join().unwrap(), Err(CompileError::Cancelled));
            assert_eq!(*compilers.lock(), 1, "the first one goes on");
            end.send(()).unwrap();
            assert_eq!(first.join().unwrap(), Ok(7));
            assert_eq!(next.join().unwrap(), Ok(8));
        });
    }
}
