//! Tests of the shares and of the order in which reservations are granted.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;

use super::*;

const MB: usize = 1_000_000;

/// Connections have 20 MB of it.
fn budget() -> MemoryBudget {
    MemoryBudget::new(100_000_000)
}

fn poll(reserve: &mut Reserve) -> Option<Reservation> {
    match Pin::new(reserve).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(reservation) => Some(reservation),
        Poll::Pending => None,
    }
}

#[test]
fn the_shares_leave_headroom() {
    let megabytes = MemoryUse::ALL.map(|of| budget().limit_bytes(of) / 1_000_000);
    assert_eq!(megabytes, [15, 25, 15, 10, 20, 10]);
}

#[test]
fn waiters_are_served_in_order_and_only_small_reservations_overtake_them() {
    let budget = budget();
    let held = [7, 8].map(|size| budget.try_reserve(size * MB).unwrap());
    let (mut first, mut second) = (budget.reserve(8 * MB), budget.reserve(MB));
    assert!(poll(&mut first).is_none() && poll(&mut second).is_none());
    assert!(budget.try_reserve(SMALL_BYTES + 1).is_err());
    assert!(budget.try_reserve(SMALL_BYTES).is_ok());
    drop(held);
    assert!(poll(&mut second).is_some(), "a waiter that is not polled blocks nobody");
    drop(first);
    assert_eq!(budget.free_bytes(), 20 * MB);
}

#[test]
fn a_cancelled_waiter_lets_the_next_one_in() {
    let budget = budget();
    let _held = [7, 8].map(|size| budget.charge(size * MB));
    let (mut first, mut second) = (budget.reserve(8 * MB), budget.reserve(MB));
    assert!(poll(&mut first).is_none() && poll(&mut second).is_none());
    drop(first);
    assert!(poll(&mut second).is_some());
}

#[test]
fn one_reservation_at_a_time_may_exceed_the_limit() {
    let budget = budget();
    let _other = budget.charge(MB);
    let first = budget.try_reserve(500 * MB).unwrap();
    assert!(budget.try_reserve(MB).is_ok(), "smaller ones still pass");
    let mut second = budget.reserve(500 * MB);
    assert!(poll(&mut second).is_none());
    drop(first);
    assert!(poll(&mut second).is_some());
}

#[test]
fn attached_data_counts_until_its_last_slice_is_dropped() {
    let account = budget().new_account();
    let slice = account.charge(3 * MB).split(MB).attach(Bytes::from(vec![0; MB])).slice(..1);
    assert_eq!((account.account_bytes(), account.free_bytes()), (1_000_000, 19 * MB));
    drop(slice);
    assert_eq!((account.account_bytes(), account.used_bytes(MemoryUse::Connections)), (0, 0));
}

#[test]
fn one_very_large_buffer_gets_nobody_refused_but_several_do() {
    let budget = budget();
    let _first = budget.charge(500 * MB);
    assert_eq!(budget.admit(|| MB), Ok(()));
    let others = [(); 3].map(|()| budget.charge(8 * MB));
    assert_eq!((budget.admit(|| MB), budget.admit(|| LARGE_BYTES)), (Err(MemoryExhausted), Ok(())));
    drop(others);
    assert_eq!((budget.admit(|| MB), budget.refusal_count()), (Ok(()), 1));
}

#[test]
fn only_a_client_that_hardly_moves_is_evicted_and_only_when_others_wait() {
    let budget = budget();
    let accounts = [(); 4].map(|()| budget.new_account());
    let [trickling, reading, served, _idle] = &accounts;
    let mut held = [trickling, reading, served].map(|account| account.charge(6 * MB));
    held[2].set_waits_for_client(false);
    let mut evictions = accounts.each_ref().map(|account| Box::pin(account.evicted()));
    let mut after_ten_seconds = || {
        for _ in 0..10 {
            trickling.note_traffic(1000);
            reading.note_traffic(MB);
            budget.evict_stalled();
        }
        let context = &mut Context::from_waker(Waker::noop());
        evictions.each_mut().map(|evicted| evicted.as_mut().poll(context).is_ready())
    };
    assert_eq!([after_ten_seconds(), after_ten_seconds()], [[false; 4]; 2]);
    let mut waiter = budget.reserve(5 * MB);
    assert!(poll(&mut waiter).is_none());
    assert_eq!(after_ten_seconds(), [true, false, false, false]);
}

/// Whether the message may go on.
fn arrive(message: &mut (Intake, Option<Reserve>), bytes: usize, total_bytes: usize) -> bool {
    let context = &mut Context::from_waker(Waker::noop());
    message.0.poll_grow(context, bytes, total_bytes, &mut message.1).is_ready()
}

#[test]
fn a_message_costs_what_has_arrived_even_while_others_wait() {
    let (budget, account) = (budget(), budget().new_account());
    let _held = [7, 8].map(|size| budget.charge(size * MB));
    let mut waiter = budget.reserve(8 * MB);
    assert!(poll(&mut waiter).is_none());
    let mut messages = [(); 50].map(|()| (budget.intake(), None));
    assert!(messages.iter_mut().all(|message| arrive(message, MB / 10, 100 * MB)));
    assert_eq!(budget.used_bytes(MemoryUse::Connections), 20_000_000);

    // Beyond the allowance the rest is reserved, but the client is still judged by what it has sent.
    let mut message = (account.intake(), None);
    assert!(arrive(&mut message, 11 * MB, 100 * MB));
    assert_eq!((message.0.bytes(), account.account_bytes()), (100 * MB, 11_000_000));
    drop(message);
    assert_eq!((account.account_bytes(), account.free_bytes()), (0, 20 * MB));
}

#[test]
fn messages_that_together_exceed_the_share_all_complete_in_bounded_memory() {
    for total_bytes in [MB, 9 * MB, 11 * MB, 50 * MB] {
        let budget = budget();
        let _never_freed = budget.charge(4 * MB);
        let mut messages = Vec::from_iter((0..40).map(|_| ((budget.intake(), None), 0)));
        while !messages.is_empty() {
            let mut has_moved = false;
            messages.retain_mut(|(message, bytes)| {
                if arrive(message, *bytes + MB / 10, total_bytes) {
                    (*bytes, has_moved) = (*bytes + MB / 10, true);
                }
                *bytes < total_bytes
            });
            assert!(has_moved, "messages of {total_bytes} bytes wait for each other");
            let used = budget.used_bytes(MemoryUse::Connections) as usize;
            assert!(used <= 26 * MB + total_bytes, "{used} bytes for messages of {total_bytes}");
        }
        assert_eq!(budget.free_bytes(), 16 * MB);
    }
}
