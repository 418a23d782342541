//! Errors as a script sees them: plain strings that name its own lines, never the sandbox's.

use mlua::{Error, Lua, Result, Value};

use crate::call::Call;
use crate::meter::{BYTE, OUT_OF_MEMORY};

/// The name of the chunks in `lua/`.
pub const SANDBOX: &str = "=sandbox";

/// How Lua says that an allocation was refused.
pub const NO_MEMORY: &str = "not enough memory";

/// How many frames are searched for one of the script's.
const MAX_FRAMES: usize = 16;

/// The steps of raising and catching an error.
const ERROR: usize = 2000;

/// mlua writes a traceback for an error of Rust's: its steps, and those for each frame of the stack.
const TRACEBACK: usize = 40_000;
const FRAME: usize = 100;

/// Its message, without what mlua wraps around it.
pub fn text(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => text(cause),
        Error::MemoryError(_) => NO_MEMORY.to_owned(),
        Error::RuntimeError(message) | Error::SyntaxError { message, .. } => {
            message.split("\nstack traceback:").next().unwrap_or_default().to_owned()
        }
        other => other.to_string(),
    }
}

/// Where the script is, such as `user_script:3`.
pub fn location(lua: &Lua) -> Option<String> {
    let at = |level| {
        lua.inspect_stack(level, |frame| {
            let line = frame.current_line()?;
            let name = frame.source().short_src.filter(|name| *name != SANDBOX[1..])?;
            Some(format!("{name}:{line}"))
        })
    };
    (1..MAX_FRAMES).map_while(at).flatten().next()
}

/// What stands before the message of an error raised now.
pub fn prefix(lua: &Lua) -> String {
    location(lua).map(|location| location + ": ").unwrap_or_default()
}

/// Every caught error passes through here. It fails if the run is halted, so a script cannot catch a halt.
pub fn caught(call: &Call) -> Result<Value> {
    call.meter.charge(ERROR)?;
    let mut message = match call.value(1) {
        Value::Error(error) => {
            let mut frames = MAX_FRAMES;
            while call.lua.inspect_stack(frames, |_| ()).is_some() {
                frames *= 2;
            }
            call.meter.charge(TRACEBACK + frames * FRAME)?;
            text(error).into_bytes()
        }
        Value::String(message) => message.as_bytes().to_vec(),
        other => return Ok(other.clone()),
    };
    call.meter.charge(message.len() * BYTE)?;
    if message == NO_MEMORY.as_bytes() {
        return Err(call.meter.halt(OUT_OF_MEMORY));
    }
    if let Some(rest) = message.strip_prefix(b"sandbox:") {
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if let Some(rest) = rest[digits..].strip_prefix(b": ") {
            message = [prefix(call.lua).as_bytes(), rest].concat();
        }
    }
    call.string(message)
}
