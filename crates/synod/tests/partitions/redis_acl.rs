//! Users that come from Redis's ACL files, and rights for each database.

use synod_testkit::redis::{Nodes, talk, text};
use synod_testkit::{TIMEOUT, http, refused, succeed, wait_for};

use super::redis_access::ask_for_users;

/// Of the password `secret`.
const HASH: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

#[test]
fn an_acl_file_moves_as_it_is_or_not_at_all() {
    let mut nodes = Nodes::start(1);
    let (file, to) = (nodes.folder().join("users.acl"), nodes.address(0));
    let import = ["import", "redis", "--users", file.to_str().unwrap(), "--to", &to];
    let users = format!(
        "user default on #{HASH} ~* &* +@all
         user app on sanitize-payload >former #{HASH} ~*:cart +@all -del (%R~price +get)
         user gone off #{HASH} ~* +@all\n"
    );
    std::fs::write(&file, format!("{users}user bad +nosuch")).unwrap();
    assert!(refused(&import, 1).contains("line 4"));
    let early = &mut nodes.client(0);
    talk(early, "ACL USERS -> default");
    std::fs::write(&file, users).unwrap();
    assert_eq!(succeed(&import).trim(), "imported 3 users");
    let rights = succeed(&["users", "describe", "app", "--endpoints", &nodes.endpoints()]);
    assert!(rights.contains("Redis ACL rules") && !rights.contains(HASH), "{rights}");
    talk(early, "MSET price 3 other 4 -> OK");
    nodes.kill(0);
    nodes.restart(0);
    talk(
        &mut nodes.client(0),
        &format!(
            "GET price -> NOAUTH
         AUTH default x -> WRONGPASS
         AUTH gone secret -> WRONGPASS
         AUTH app {HASH} -> WRONGPASS
         AUTH app former -> OK
         AUTH app secret -> OK
         SET 1:cart x -> OK
         GET price -> 3
         GET other -> NOPERM
         DEL 1:cart -> NOPERM
         PUBLISH 1:cart x -> NOPERM
         AUTH secret -> OK
         ACL LOG 1 -> count 1 reason channel context toplevel object 1:cart username app <...>
         ACL SETUSER app <former -> OK
         ACL GETUSER app -> flags on passwords {HASH} commands +@all -del keys ~*:cart \
            <...> commands -@all +get keys %R~price <...>
         AUTH app former -> WRONGPASS"
        ),
    );
    let app = &mut nodes.client(0);
    talk(app, "AUTH app secret -> OK");
    assert_eq!(text(&app.ask("KEYS *t*")), "1:cart");
}

#[test]
fn a_cluster_user_keeps_its_password_and_rights_when_it_gets_further_rules() {
    let nodes = Nodes::start(1);
    talk(&mut nodes.client(0), "ACL SETUSER default -flushall -> OK");
    let (root, ann) = (&mut ask_for_users(&nodes), &mut nodes.client(0));
    talk(root, "ACL SETUSER ann on >a ~a* +@all -del -> OK\nACL SETUSER ann >b -> OK");
    talk(
        ann,
        "AUTH default x -> WRONGPASS
         AUTH ann b -> OK
         AUTH ann a -> OK
         PUBLISH a x -> 0
         SET a 1 -> OK
         DEL a -> NOPERM
         ACL LOG -> NOPERM",
    );
    talk(root, "ACL SETUSER ann <a resetkeys -> OK\nACL SETUSER default on nopass -> ERR");
    talk(ann, "GET a -> NOPERM\nAUTH ann a -> WRONGPASS\nAUTH ann b -> OK");
    talk(root, "ACL SETUSER ann resetpass >c >d -> OK");
    talk(ann, "PING -> NOAUTH\nAUTH ann b -> WRONGPASS\nAUTH ann c -> OK\nAUTH ann d -> OK");
}

#[test]
fn a_new_cluster_password_ends_the_passwords_of_the_acl() {
    let nodes = Nodes::start(1);
    let client = &mut nodes.client(0);
    talk(client, "ACL SETUSER ann on >a ~* +@all -> OK\nACL SETUSER ann >b -> OK");
    let body = r#"{"name":"ann","password":"c"}"#;
    assert_eq!(
        http::send(&nodes.endpoints(), "POST", "/v3/auth/user/changepw", body).unwrap().0,
        200
    );
    talk(client, "AUTH ann a -> WRONGPASS\nAUTH ann b -> WRONGPASS\nAUTH ann c -> OK");
}

#[test]
fn an_application_cannot_reach_the_database_of_another() {
    let nodes = Nodes::start(1);
    nodes.create_table(2);
    let [admin, shop, listener] = &mut [(); 3].map(|()| nodes.client(0));
    talk(
        admin,
        "ACL SETUSER shop on >s ~* &* db=1 +@all -> OK
         CONFIG SET notify-keyspace-events EA -> OK",
    );
    talk(listener, "AUTH shop s -> OK\nPSUBSCRIBE * -> psubscribe * 1");
    talk(admin, "SET a theirs -> OK");
    talk(
        shop,
        "AUTH shop s -> OK
         GET a -> NOPERM
         EVAL return(redis.call('get','a')) 0 -> NOPERM
         MULTI -> OK
         SELECT 1 -> QUEUED
         SET a own -> QUEUED
         EXEC -> OK OK
         SELECT 0 -> NOPERM
         EVAL redis.call('select',0) 0 -> NOPERM
         EVAL redis.call('copy','a','a','db',0,'replace') 0 -> NOPERM
         MOVE a 0 -> NOPERM
         SWAPDB 0 1 -> NOPERM
         FLUSHALL -> NOPERM
         SYNC -> NOPERM
         MONITOR -> NOPERM
         CLIENT TRACKING ON BCAST -> NOPERM
         ACL SETUSER shop alldbs -> NOPERM
         ACL GETUSER default -> NOPERM
         FLUSHDB -> OK",
    );
    assert_eq!(text(&listener.receive()), "pmessage * __keyevent@1__:set a");
    shop.send(&["BLPOP", "list", "0"]);
    wait_for("the blocked client", TIMEOUT, || (admin.info("blocked_clients") > 0.0).then_some(()));
    talk(admin, "GET a -> theirs\nACL SETUSER shop resetdbs resetchannels -> OK");
    assert!(text(&shop.receive()).starts_with("NOPERM"));
    assert!(listener.try_call(&["PING"]).is_err());
}
