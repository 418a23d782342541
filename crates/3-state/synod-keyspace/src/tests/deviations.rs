//! Commands for which Valkey 9.1.0 is no reference, because it accepts invalid input or differs from Redis 7.

use bytes::Bytes;
use synod_resp::Reply;

use super::redis::Redis;

/// Whether Valkey may accept this invalid command, which Synod has refused with `error`.
pub fn is_accepted_by_mistake(command: &[Bytes], error: &[u8]) -> bool {
    let [name, _, third, ..] = command else { return false };
    match &name[..] {
        b"hgetdel" | b"hpersist" | b"hpexpiretime" => third != "fields",
        // It truncates the index to 32 bits.
        b"lset" => integer(third).is_some_and(|index| i32::try_from(index).is_err()),
        // It doubles the number of fields, which overflows.
        b"hsetex" if error.starts_with(b"ERR numfields") => {
            command.contains(&(-i64::MAX).to_string().into())
        }
        // It parses the time only if the key's condition holds.
        b"hsetex" if third == "nx" || third == "xx" => {
            error.starts_with(b"ERR value is not an") || error.starts_with(b"ERR invalid expire")
        }
        _ => false,
    }
}

/// The command to which Valkey gives the reply that Redis 7 gives to this one.
pub fn for_valkey(command: &[Bytes]) -> Vec<Bytes> {
    let mut command = command.to_vec();
    match &mut command[..] {
        [name, _, count, _] if *name == "lrem" && integer(count) == Some(i64::MIN) => {
            *count = (-i64::MAX).to_string().into();
        }
        // A negative offset selects nothing, but Valkey counts it from the end of a large sorted set.
        [name, .., option, offset, _] | [name, .., option, offset, _, _]
            if (name.starts_with(b"zrange") || name.starts_with(b"zrevrange"))
                && *option == "limit"
                && integer(offset).is_some_and(i64::is_negative) =>
        {
            *offset = "1000000".into();
        }
        _ => {}
    }
    command
}

/// Redis 7 sorts an empty element as the number 0, and Valkey refuses to.
pub fn sorts_an_empty_number(command: &[Bytes], redis: &mut Redis) -> bool {
    let [name, key, options @ ..] = command else { return false };
    name.starts_with(b"sort")
        && !options.iter().any(|option| option == "alpha")
        && matches!(redis.run(&["lpos".into(), key.clone(), Bytes::new()]), Reply::Int(_))
}

fn integer(word: &[u8]) -> Option<i64> {
    std::str::from_utf8(word).ok()?.parse().ok()
}
