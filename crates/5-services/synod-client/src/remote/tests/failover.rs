//! Which errors make a request fail over to the next endpoint, and which must not.

use synod_request::Happened;
use tonic::{Code, Status};

use super::*;
use crate::error::Advice;

/// Returned before anything is applied, by a member that cannot serve what others can.
fn refusals_of_a_member() -> [Status; 3] {
    [
        Status::unavailable("etcdserver: no leader"),
        Status::failed_precondition("etcdserver: rpc not supported for learner"),
        Status::failed_precondition("etcdserver: not capable"),
    ]
}

/// These leave the outcome unknown.
fn failures_on_the_way() -> [Status; 9] {
    [
        Status::unavailable("etcdserver: leader changed"),
        Status::unavailable("etcdserver: request timed out"),
        Status::unavailable("etcdserver: request timed out, possibly due to connection lost"),
        Status::unavailable("etcdserver: server stopped"),
        Status::unavailable("etcdserver: words of a later version"),
        Status::unavailable("upstream connect error"),
        Status::unavailable(""),
        Status::deadline_exceeded("etcdserver: context deadline exceeded"),
        Status::cancelled("etcdserver: request canceled"),
    ]
}

#[tokio::test]
async fn a_read_is_answered_by_the_next_endpoint_whatever_the_first_one_is_unavailable_for() {
    for failure in refusals_of_a_member().into_iter().chain(failures_on_the_way()) {
        let (first, second) = (Node::start().await, Node::start().await);
        first.refuse(&failure, 1);
        let answer = client(&[&first, &second]).get("k").await;
        assert!(answer.is_ok(), "{failure}: {answer:?}");
        assert_eq!((first.methods(), second.methods()), (vec!["range"], vec!["range"]));
    }
}

#[tokio::test]
async fn a_write_that_a_member_refused_is_done_by_the_next() {
    for refusal in refusals_of_a_member() {
        let (first, second) = (Node::start().await, Node::start().await);
        first.refuse(&refusal, 1);
        let answer = client(&[&first, &second]).put(put()).await;
        assert!(answer.is_ok(), "{refusal}: {answer:?}");
        assert_eq!((first.methods(), second.methods()), (vec!["put"], vec!["put"]));
    }
}

#[tokio::test]
async fn a_write_that_may_have_happened_is_never_sent_twice_and_the_next_one_goes_elsewhere() {
    for failure in failures_on_the_way() {
        let (first, second) = (Node::start().await, Node::start().await);
        first.refuse(&failure, 1);
        let kv = client(&[&first, &second]);
        let error = kv.put(put()).await.unwrap_err();
        let outcome = (error.happened(), error.advice());
        assert_eq!(outcome, (Happened::Unknown, Advice::ReadFirst), "{failure}");
        assert_eq!((first.methods(), second.methods()), (vec!["put"], vec![]), "{failure}");
        kv.put(put()).await.unwrap();
        assert_eq!((first.methods(), second.methods()), (vec!["put"], vec!["put"]), "{failure}");
    }
}

#[tokio::test]
async fn what_every_member_would_say_is_taken_for_an_answer() {
    for (code, words) in [
        (Code::Unauthenticated, "etcdserver: invalid auth token"),
        (Code::PermissionDenied, "etcdserver: permission denied"),
        (Code::InvalidArgument, "etcdserver: user name is empty"),
        (Code::InvalidArgument, "etcdserver: revision of auth store is old"),
        (Code::ResourceExhausted, "etcdserver: too many requests"),
        (Code::FailedPrecondition, "etcdserver: cluster ID mismatch"),
        (Code::DataLoss, "etcdserver: corrupt cluster"),
        (Code::Internal, "what"),
    ] {
        let (first, second) = (Node::start().await, Node::start().await);
        first.refuse(&Status::new(code, words), 2);
        let kv = client(&[&first, &second]);
        let errors = (kv.get("k").await.unwrap_err(), kv.put(put()).await.unwrap_err());
        assert_eq!(
            (first.methods(), second.methods()),
            (vec!["range", "put"], vec![]),
            "{errors:?}"
        );
        assert_eq!(errors.0.happened(), Happened::No, "a read changes nothing");
    }
}

#[tokio::test]
async fn an_election_is_waited_for() {
    let nodes = [Node::start().await, Node::start().await];
    let no_leader = &refusals_of_a_member()[0];
    let begin = || {
        for node in &nodes {
            node.refuse(no_leader, 3);
        }
    };
    begin();
    let kv = client(&[&nodes[0], &nodes[1]]);
    kv.put(put()).await.unwrap();
    begin();
    let range = KeyRange::one("k");
    kv.watch(synod_request::WatchSpec { range, ..Default::default() }).await.unwrap();
}
