//! One client's identity, and its right to use the port.

use std::sync::Mutex;

use futures_util::future::BoxFuture;
use synod_base::lock;
use synod_mysql::Host;
use synod_mysql_wire::{SqlError, code};
use synod_node::{Identity, RequestError};
use synod_protocol::sql::ACCESS_KEY;
use synod_state::auth::{Access, AuthRefusal};

use crate::server::SqlServer;

pub(crate) struct Client<'a> {
    server: &'a SqlServer,
    who: Mutex<Identity>,
}

impl<'a> Client<'a> {
    pub fn new(server: &'a SqlServer) -> Self {
        Client { server, who: Mutex::new(Identity::Nobody) }
    }
}

impl Host for Client<'_> {
    fn needs_password(&self) -> bool {
        self.server.users.borrow().enabled
    }

    fn log_in(&self, user: String, password: String) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            // A failed change of user must not keep the rights of the previous one.
            *lock(&self.who) = Identity::Nobody;
            let denied = |why: &str| {
                SqlError::new(
                    code::ACCESS_DENIED,
                    format!("Access denied for user '{user}': {why}"),
                )
            };
            match self.server.logins.log_in(user.clone(), password).await {
                Ok(who) => *lock(&self.who) = who,
                Err(RequestError::Forbidden(AuthRefusal::NotEnabled)) => {}
                Err(RequestError::Forbidden(_)) => {
                    return Err(denied("invalid user name or password"));
                }
                Err(error) => {
                    return Err(SqlError::new(
                        code::UNKNOWN,
                        format!("cannot check the password: {error}"),
                    ));
                }
            }
            match self.is_admitted() {
                true => Ok(()),
                false => {
                    Err(denied(&format!("it needs read-write permission on the key {ACCESS_KEY}")))
                }
            }
        })
    }

    fn is_admitted(&self) -> bool {
        self.server.users.borrow().allows(&lock(&self.who), Access::ReadWrite, ACCESS_KEY)
    }
}
