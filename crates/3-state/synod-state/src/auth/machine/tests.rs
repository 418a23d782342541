use std::sync::Arc;

use bytes::Bytes;
use synod_base::LeaseId;
use synod_storage::engine::{Engine, MemoryEngine};

use super::*;
use crate::auth::Identity;
use crate::kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, Kv, PutRequest,
    RangeRequest, TxnOp, TxnRequest,
};

/// Users and roles over an engine, with ann, who may read and write below `soup/`, and bob, who may read
/// there.
struct Fixture {
    engine: Arc<MemoryEngine>,
    auth: Auth,
    kv: Kv,
}

impl Fixture {
    fn new() -> Self {
        let engine = Arc::new(MemoryEngine::default());
        let auth = Auth::open(&*engine).unwrap();
        let kv = Kv::open(engine.clone()).unwrap();
        let mut fixture = Fixture { engine, auth, kv };
        for (name, role) in [(ROOT, ROOT), ("ann", "cook"), ("bob", "guest")] {
            if role != ROOT {
                fixture.change(AuthCommand::RoleAdd { role: role.into() }).unwrap();
            }
            let password = Some(PasswordHash(format!("hash of {name}")));
            fixture.change(AuthCommand::UserAdd { name: name.into(), password }).unwrap();
            let grant = AuthCommand::UserGrantRole { name: name.into(), role: role.into() };
            fixture.change(grant).unwrap();
        }
        fixture.permit("cook", Access::ReadWrite);
        fixture.permit("guest", Access::Read);
        fixture.change(enable()).unwrap();
        fixture
    }

    fn change(&mut self, command: AuthCommand) -> Result<AuthAnswer, AuthRefusal> {
        let mut batch = WriteBatch::default();
        let answer = self.auth.apply(&command, &mut batch);
        assert!(answer.is_ok() || batch.is_empty(), "a refused change changes nothing");
        self.engine.write(batch).unwrap();
        answer
    }

    fn permit(&mut self, role: &str, access: Access) {
        let permission = Permission { access, range: KeyRange::prefix("soup/") };
        self.change(AuthCommand::RoleGrantPermission { role: role.into(), permission }).unwrap();
    }

    fn user(&self, name: &str) -> Identity {
        Identity::User { name: name.into(), proved_at: self.auth.revision() }
    }

    fn write(&mut self, command: &Command) {
        let mut batch = WriteBatch::default();
        self.kv.apply(command, &mut batch).unwrap().unwrap();
        self.engine.write(batch).unwrap();
    }

    fn check(&self, name: &str, command: &Command) -> Result<(), AuthRefusal> {
        self.auth.check_command(&self.user(name), command, &self.kv)
    }
}

fn enable() -> AuthCommand {
    AuthCommand::Enable { token_key: TokenKey(Bytes::from_static(b"key")) }
}

fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), ..PutRequest::default() }
}

fn txn(ops: Vec<TxnOp>) -> TxnRequest {
    TxnRequest { failure: ops, ..TxnRequest::default() }
}

const DENIED: Result<(), AuthRefusal> = Err(AuthRefusal::PermissionDenied);

#[test]
fn an_engine_gives_back_what_was_changed() {
    let mut fixture = Fixture::new();
    fixture.change(AuthCommand::RoleDelete { role: "guest".into() }).unwrap();
    fixture.change(AuthCommand::UserDelete { name: "ann".into() }).unwrap();
    let opened = Auth::open(&*fixture.engine).unwrap();
    assert_eq!(format!("{opened:?}"), format!("{:?}", fixture.auth));
    assert_eq!(opened.user("bob").unwrap().roles.len(), 0);
    assert_eq!(opened.token_key().0, "key");
}

#[test]
fn a_damaged_record_is_found_at_the_start() {
    let fixture = Fixture::new();
    let mut batch = WriteBatch::default();
    batch.put(Space::Meta, record::user_key("ann"), Bytes::from_static(b"?"));
    fixture.engine.write(batch).unwrap();
    assert!(matches!(Auth::open(&*fixture.engine), Err(EngineError::Damaged(_))));
}

#[test]
fn users_are_asked_for_only_once_root_is_there_and_it_stays() {
    let engine = MemoryEngine::default();
    let mut auth = Auth::open(&engine).unwrap();
    let mut change = |command| auth.apply(&command, &mut WriteBatch::default());
    assert_eq!(change(enable()), Err(AuthRefusal::RootUserMissing));
    let (name, role) = (ROOT.to_owned(), ROOT.to_owned());
    change(AuthCommand::UserAdd { name: name.clone(), password: None }).unwrap();
    assert_eq!(change(enable()), Err(AuthRefusal::RootRoleMissing));
    let grant = AuthCommand::UserGrantRole { name: name.clone(), role: role.clone() };
    change(grant).unwrap();
    change(enable()).unwrap();
    let invalid = Err(AuthRefusal::InvalidManagement);
    assert_eq!(change(AuthCommand::UserDelete { name: name.clone() }), invalid);
    assert_eq!(change(AuthCommand::UserRevokeRole { name, role: role.clone() }), invalid);
    assert_eq!(change(AuthCommand::RoleDelete { role }), invalid);
}

#[test]
fn what_cannot_be_changed_is_refused_in_the_right_words() {
    use AuthRefusal as No;
    let mut fixture = Fixture::new();
    let (ann, cook, none) = (|| "ann".to_owned(), || "cook".to_owned(), || "none".to_owned());
    let range = KeyRange::one("soup/");
    let backwards = KeyRange { key: "b".into(), range_end: "a".into() };
    let permission = Permission { access: Access::Read, range: backwards };
    let revision = fixture.auth.revision();
    for (command, refusal) in [
        (AuthCommand::UserAdd { name: ann(), password: None }, No::UserExists),
        (AuthCommand::UserAdd { name: String::new(), password: None }, No::UserEmpty),
        (AuthCommand::UserDelete { name: none() }, No::UserNotFound),
        (AuthCommand::UserGrantRole { name: ann(), role: none() }, No::RoleNotFound),
        (AuthCommand::UserRevokeRole { name: ann(), role: none() }, No::RoleNotGranted),
        (AuthCommand::RoleAdd { role: cook() }, No::RoleExists),
        (AuthCommand::RoleAdd { role: String::new() }, No::RoleEmpty),
        (AuthCommand::RoleDelete { role: none() }, No::RoleNotFound),
        (AuthCommand::RoleRevokePermission { role: cook(), range }, No::PermissionNotGranted),
        (AuthCommand::RoleGrantPermission { role: cook(), permission }, No::InvalidManagement),
    ] {
        assert_eq!(fixture.change(command), Err(refusal));
    }
    // Nor does what is so already count as a change.
    fixture.change(AuthCommand::UserGrantRole { name: ann(), role: cook() }).unwrap();
    assert_eq!(fixture.auth.revision(), revision);
}

#[test]
fn a_role_allows_its_range_and_nothing_beside_it() {
    let fixture = Fixture::new();
    let put_soup = Command::Put(put("soup/pea"));
    assert_eq!(fixture.check("ann", &put_soup), Ok(()));
    assert_eq!(fixture.check("bob", &put_soup), DENIED);
    assert_eq!(fixture.check("ann", &Command::Put(put("soup0"))), DENIED);
    assert_eq!(fixture.check(ROOT, &Command::Put(put("soup0"))), Ok(()));
    assert_eq!(fixture.check("eve", &put_soup), DENIED);
    let revision = synod_base::Revision(1);
    assert_eq!(fixture.check("ann", &Command::Compact { revision }), DENIED);
    let nobody = fixture.auth.check_command(&Identity::Nobody, &put_soup, &fixture.kv);
    assert_eq!(nobody, Err(AuthRefusal::UserEmpty));
    assert_eq!(fixture.auth.check_command(&Identity::Node, &put_soup, &fixture.kv), Ok(()));
}

#[test]
fn every_leaf_of_a_transaction_is_looked_at() {
    let fixture = Fixture::new();
    let read =
        |key: &str| RangeRequest { range: KeyRange::one(key.to_owned()), ..Default::default() };
    let nested = |op| Command::Txn(txn(vec![TxnOp::Txn(txn(vec![op]))]));
    for (op, may) in [
        (TxnOp::Put(put("soup/pea")), [Ok(()), DENIED]),
        (TxnOp::Put(put("salt")), [DENIED, DENIED]),
        (TxnOp::Range(read("soup/pea")), [Ok(()), Ok(())]),
        (TxnOp::Range(read("salt")), [DENIED, DENIED]),
        (TxnOp::DeleteRange(DeleteRangeRequest::default()), [DENIED, DENIED]),
    ] {
        let command = nested(op);
        assert_eq!(["ann", "bob"].map(|name| fixture.check(name, &command)), may, "{command:?}");
    }
    let range = KeyRange::one("salt");
    let (result, target) = (CompareResult::Equal, CompareTarget::Version(0));
    let compare = vec![Compare { range, result, target }];
    let command = Command::Txn(TxnRequest { compare, ..TxnRequest::default() });
    assert_eq!(fixture.check("ann", &command), DENIED);
}

#[test]
fn the_key_as_it_was_is_only_for_who_may_read_it() {
    let mut fixture = Fixture::new();
    fixture.permit("cook", Access::Write);
    let blind = Command::Put(put("soup/pea"));
    assert_eq!(fixture.check("ann", &blind), Ok(()));
    let prev_kv = Command::Put(PutRequest { prev_kv: true, ..put("soup/pea") });
    assert_eq!(fixture.check("ann", &prev_kv), DENIED);
    let range = KeyRange::prefix("soup/");
    let delete =
        |prev_kv| Command::DeleteRange(DeleteRangeRequest { range: range.clone(), prev_kv });
    assert_eq!(
        [false, true].map(|prev_kv| fixture.check("ann", &delete(prev_kv))),
        [Ok(()), DENIED]
    );
}

#[test]
fn a_lease_with_the_keys_of_others_is_not_ones_own() {
    let mut fixture = Fixture::new();
    let lease = LeaseId(7);
    fixture.write(&Command::LeaseGrant { id: lease, ttl_seconds: 60 });
    let hang = |key| Command::Put(PutRequest { lease, ..put(key) });
    assert_eq!(fixture.check("ann", &hang("soup/pea")), Ok(()));
    fixture.write(&hang("salt"));
    assert_eq!(fixture.check("ann", &hang("soup/pea")), DENIED);
    assert_eq!(fixture.check("ann", &Command::LeaseRevoke { id: lease }), DENIED);
    assert_eq!(fixture.check(ROOT, &Command::LeaseRevoke { id: lease }), Ok(()));
}

#[test]
fn a_new_password_makes_what_was_proved_before_void() {
    let mut fixture = Fixture::new();
    let before = fixture.user("ann");
    let password = PasswordHash("another".to_owned());
    fixture.change(AuthCommand::UserChangePassword { name: "ann".into(), password }).unwrap();
    let read = |identity: &Identity| {
        fixture.auth.check(identity, Access::Read, &KeyRange::one("soup/pea"))
    };
    assert_eq!(read(&before), Err(AuthRefusal::OldRevision));
    assert_eq!(read(&fixture.user("ann")), Ok(()));
}

#[test]
fn everybody_may_look_at_its_own_roles_and_only_root_at_others() {
    let fixture = Fixture::new();
    let ask = |question| fixture.auth.ask(&fixture.user("ann"), &question);
    let of = |name: &str| AuthQuestion::User { name: name.into() };
    assert_eq!(ask(of("ann")), Ok(AuthAnswer::Names(vec!["cook".to_owned()])));
    assert_eq!(ask(of("bob")), Err(AuthRefusal::PermissionDenied));
    assert!(ask(AuthQuestion::Role { role: "cook".into() }).is_ok());
    assert_eq!(
        ask(AuthQuestion::Role { role: "guest".into() }),
        Err(AuthRefusal::PermissionDenied)
    );
    assert_eq!(ask(AuthQuestion::Users), Err(AuthRefusal::PermissionDenied));
    assert_eq!(
        ask(AuthQuestion::Password { name: "ann".into() }),
        Err(AuthRefusal::PermissionDenied)
    );
    let hash = fixture.auth.ask(&Identity::Node, &AuthQuestion::Password { name: "ann".into() });
    assert!(matches!(hash, Ok(AuthAnswer::Password { .. })));
}

#[test]
fn with_users_not_asked_for_everybody_may_everything() {
    let mut fixture = Fixture::new();
    fixture.change(AuthCommand::Disable).unwrap();
    assert_eq!(fixture.check("eve", &Command::Put(put("salt"))), Ok(()));
    assert_eq!(fixture.auth.check_root(&Identity::Nobody), Ok(()));
    assert!(fixture.auth.token_key().0.is_empty());
}

#[test]
fn a_rotation_ends_only_the_logins_with_the_old_password() {
    let mut fixture = Fixture::new();
    let hash = |text: &str| PasswordHash(text.into());
    let add =
        |text: &str| AuthCommand::UserAddPassword { name: "ann".into(), password: hash(text) };
    let stored = |fixture: &Fixture| Auth::open(&*fixture.engine).unwrap().users["ann"].clone();
    for new in ["second", "third"] {
        fixture.change(add(new)).unwrap();
        assert_eq!(fixture.change(add("another")), Err(AuthRefusal::InvalidManagement));
        let passwords = stored(&fixture).passwords(fixture.auth.revision());
        assert_eq!(passwords[0].0, hash(new));
        let logins =
            [0, 1].map(|at| Identity::User { name: "ann".into(), proved_at: passwords[at].1 });
        assert!(logins.iter().all(|who| fixture.auth.check_known(who).is_ok()));
        fixture.change(AuthCommand::UserDropOldPassword { name: "ann".into() }).unwrap();
        let checked = logins.map(|who| fixture.auth.check_known(&who));
        assert_eq!(checked, [Ok(()), Err(AuthRefusal::OldRevision)]);
        assert_eq!(stored(&fixture).old_password(), None);
        assert_eq!(stored(&fixture).original_password(), Some(&hash("hash of ann")));
    }
    fixture.change(add("fourth")).unwrap();
    let password = hash("replaced");
    fixture.change(AuthCommand::UserChangePassword { name: "ann".into(), password }).unwrap();
    assert_eq!(stored(&fixture).rotation, None);
}

#[test]
fn a_certificate_outlasts_passwords_and_other_users_but_not_its_own() {
    let mut fixture = Fixture::new();
    let issue = |fixture: &Fixture| Some(fixture.auth.generation("ann"));
    let logs_in = |fixture: &Fixture, generation| {
        let proved_at = AuthRevision::of_certificate(generation);
        let stored = Auth::open(&*fixture.engine).unwrap();
        stored.check_known(&Identity::User { name: "ann".into(), proved_at }).is_ok()
    };
    let delete = |name: &str| AuthCommand::UserDeleteWithCertificates { name: name.into() };
    let add = |name: &str| AuthCommand::UserAdd { name: name.into(), password: None };
    let (mut current, mut ended) = (issue(&fixture), Vec::new());
    for _ in 0..3 {
        let password = PasswordHash("new".into());
        fixture.change(AuthCommand::UserChangePassword { name: "ann".into(), password }).unwrap();
        fixture.change(delete("bob")).unwrap();
        fixture.change(add("bob")).unwrap();
        let mut batch = WriteBatch::default();
        fixture.auth.replace(&[add("ann")], &mut batch).unwrap();
        fixture.engine.write(batch).unwrap();
        assert!(logs_in(&fixture, current));

        fixture.change(delete("ann")).unwrap();
        ended.push(current);
        // A certificate may be issued just before its user is created.
        current = issue(&fixture);
        fixture.change(add("ann")).unwrap();
        assert!(logs_in(&fixture, current) && logs_in(&fixture, None));
        assert!(ended.iter().all(|old| !logs_in(&fixture, *old)));
    }
}
