//! The arguments of the commands that the server answers itself, and the codes of their errors.

use std::str::FromStr;

use axum::http::StatusCode;
use bytes::Bytes;
use synod_protocol::objects::ObjectError;
use synod_resp::Reply;

/// Either is sent to the client.
pub(super) type Answer<T = Reply> = Result<T, Reply>;

/// The arguments that have not been consumed.
pub(super) struct Args<'a>(pub &'a [Bytes]);

impl<'a> Args<'a> {
    pub fn after(count: usize, args: &'a [Bytes]) -> Self {
        Args(args.get(count..).unwrap_or_default())
    }

    pub fn bytes(&mut self) -> Answer<&'a Bytes> {
        self.0.split_off_first().ok_or_else(syntax)
    }

    pub fn text(&mut self) -> Answer<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| Reply::error("ERR value is not valid UTF-8"))
    }

    pub fn number<N: FromStr>(&mut self) -> Answer<N> {
        self.text()?
            .parse()
            .map_err(|_| Reply::error("ERR value is not an integer or out of range"))
    }

    /// A time to live.
    pub fn seconds(&mut self) -> Answer<i64> {
        match self.number()? {
            seconds @ 1.. => Ok(seconds),
            _ => Err(Reply::error("ERR value is out of range, must be positive")),
        }
    }

    /// In lower case; `None` at the end.
    pub fn option(&mut self) -> Option<String> {
        Some(String::from_utf8_lossy(self.0.split_off_first()?).to_ascii_lowercase())
    }
}

pub(super) fn syntax() -> Reply {
    Reply::error("ERR syntax error")
}

/// Of a change in one step: the error knows whether it may have happened.
pub(super) fn failed(error: impl Into<ObjectError>) -> Reply {
    let error: ObjectError = error.into();
    match error.status {
        StatusCode::GATEWAY_TIMEOUT => outcome_unknown(error),
        _ => not_applied(error),
    }
}

/// Of a step that changes nothing for the client, and follows none that does.
pub(super) fn not_applied(error: impl Into<ObjectError>) -> Reply {
    coded(&error.into(), "TRYAGAIN")
}

/// Of a step that may follow a change: clients must not repeat the command by themselves.
pub(super) fn outcome_unknown(error: impl Into<ObjectError>) -> Reply {
    coded(&error.into(), "UNKNOWN")
}

fn coded(ObjectError { status, reason }: &ObjectError, if_unavailable: &str) -> Reply {
    let code = match *status {
        StatusCode::FORBIDDEN => "NOPERM",
        StatusCode::UNAUTHORIZED => "NOAUTH",
        status if status.is_server_error() => if_unavailable,
        _ => "ERR",
    };
    Reply::error(format!("{code} {reason}"))
}
