use axum::http::HeaderValue;

use super::*;

const REVISION: AuthRevision = AuthRevision(7);

fn known(key: &'static [u8]) -> AuthSnapshot {
    AuthSnapshot {
        enabled: true,
        revision: REVISION,
        token_key: TokenKey(key.into()),
        ..AuthSnapshot::default()
    }
}

fn sender(
    authenticator: &Authenticator,
    headers: &[(&'static str, &str)],
) -> Option<Result<Identity, AuthRefusal>> {
    let mut request = Request::new(());
    for (name, value) in headers {
        request.headers_mut().insert(*name, HeaderValue::from_str(value).unwrap());
    }
    authenticator.admit(&mut request).unwrap();
    request.extensions().get().map(|Sender(who)| who.clone())
}

fn ann() -> Identity {
    Identity::User { name: "ann".into(), proved_at: REVISION }
}

#[test]
fn a_token_says_who_sends_a_request_wherever_it_stands() {
    let (_knows, knows) = watch::channel(known(b"secret"));
    let authenticator = Authenticator::new(knows, Duration::from_secs(300), None);
    let token = authenticator.issue_token("ann".to_owned(), REVISION).unwrap();
    let bearer = format!("Bearer {token}");
    for headers in [("token", &token), ("authorization", &token), ("authorization", &bearer)] {
        assert_eq!(sender(&authenticator, &[(headers.0, headers.1)]), Some(Ok(ann())));
    }
    assert_eq!(sender(&authenticator, &[]), Some(Ok(Identity::Nobody)));
    let invalid = Some(Err(AuthRefusal::InvalidToken));
    assert_eq!(sender(&authenticator, &[("token", "anything")]), invalid);
}

#[test]
fn a_certificate_counts_where_there_is_no_token() {
    let (_knows, knows) = watch::channel(known(b"secret"));
    let authenticator = Authenticator::new(knows, Duration::from_secs(300), None);
    let mut request = Request::new(());
    request.extensions_mut().insert(CommonName::any("ann".into()));
    authenticator.admit(&mut request).unwrap();
    let proved_at = AuthRevision(u64::MAX);
    let ann = Identity::User { name: "ann".into(), proved_at };
    assert_eq!(request.extensions().get(), Some(&Sender(Ok(ann))));
}

#[test]
fn a_token_ends_with_its_time_or_with_its_key() {
    let (knows, receiver) = watch::channel(known(b"secret"));
    let authenticator = Authenticator::new(receiver, Duration::ZERO, None);
    let issued_at = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() - 2;
    let claims = Claims { name: "ann".to_owned(), proved_at: REVISION, issued_at };
    let old = tokens::sign(&knows.borrow().token_key, &claims);
    let invalid = Some(Err(AuthRefusal::InvalidToken));
    assert_eq!(sender(&authenticator, &[("token", &old)]), invalid);

    let authenticator = Authenticator::new(knows.subscribe(), Duration::from_secs(300), None);
    let token = authenticator.issue_token("ann".to_owned(), REVISION).unwrap();
    assert_eq!(sender(&authenticator, &[("token", &token)]), Some(Ok(ann())));
    knows.send_replace(known(b"another"));
    assert_eq!(sender(&authenticator, &[("token", &token)]), invalid);
}

#[tokio::test(flavor = "current_thread")]
async fn a_token_from_a_node_that_knows_more_is_waited_for() {
    let (knows, receiver) = watch::channel(AuthSnapshot::default());
    let authenticator = Authenticator::new(receiver, Duration::from_secs(300), None);
    let other = watch::channel(known(b"secret")).1;
    let token = Authenticator::new(other, Duration::ZERO, None)
        .issue_token("ann".to_owned(), REVISION)
        .unwrap();
    let mut request = Request::new(());
    request.headers_mut().insert("token", HeaderValue::from_str(&token).unwrap());
    assert_eq!(authenticator.admit(&mut request), Err(RevisionAhead(REVISION)));
    knows.send_replace(known(b"secret"));
    authenticator.wait_for_revision(REVISION, &mut request).await;
    assert_eq!(request.extensions().get(), Some(&Sender(Ok(ann()))));
}

#[test]
fn while_nobody_need_say_who_it_is_requests_pass_untouched() {
    let (_knows, knows) = watch::channel(AuthSnapshot::default());
    let authenticator = Authenticator::new(knows, Duration::from_secs(300), None);
    assert_eq!(sender(&authenticator, &[("token", "left over")]), None);
}
