//! Forwarded authentication with a service that, like oauth2-proxy, only answers with a status.

use super::backend::Backend;
use super::setup::Setup;

#[test]
fn a_browser_without_a_session_goes_to_the_login_page_and_a_program_gets_401() {
    let (setup, auth) = (Setup::new(), Backend::start("sso"));
    let backend = setup.backend("a", "");
    setup.route(&format!(
        "forward_auth = {{ addresses = ['{}'], login = '/oauth2/start?rd=$request_uri' }}",
        auth.address
    ));
    let gateway = setup.gateway("");
    auth.set_status(401);
    let reply = gateway.request("GET /a%20b?c=d&rd=e", "Reply-Set-Cookie: session=", "");
    assert_eq!(
        (reply.status, reply.header("location"), reply.header("set-cookie")),
        (302, "/oauth2/start?rd=/a%2520b%3Fc%3Dd%26rd%3De", "session=")
    );
    for header in ["Accept: application/json", "Sec-Fetch-Mode: cors", "Sec-WebSocket-Version: 13"]
    {
        assert_eq!(gateway.request("GET /", header, "").status, 401, "{header}");
    }
    auth.set_status(403);
    assert_eq!((gateway.get("/").status, backend.requests()), (403, 0));
    auth.set_status(202);
    assert_eq!(gateway.get("/").instance(), "a");
}
