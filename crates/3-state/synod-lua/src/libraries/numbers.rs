//! `bit`, and a `math.random` that gives Redis's sequence for a seed.

use std::sync::{Arc, Mutex};

use mlua::Result;
use synod_base::lock;

use crate::call::{Call, Module};

/// The constants of POSIX's `lrand48`.
const MULTIPLIER: u64 = 0x5_DEEC_E66D;
const INCREMENT: u64 = 11;
const FIRST_STATE: u64 = 0x1234_ABCD_330E;

pub fn install_bit(module: &Module) -> Result<()> {
    let fold = |name, join: fn(i32, i32) -> i32| {
        module.add(name, move |call| {
            (2..=call.args.len()).try_fold(bits(call, 1)?, |all, at| Ok(join(all, bits(call, at)?)))
        })
    };
    let shift = |name, shift: fn(i32, u32) -> i32| {
        module.add(name, move |call| Ok(shift(bits(call, 1)?, bits(call, 2)? as u32 % 32)))
    };
    fold("band", |a, b| a & b)?;
    fold("bor", |a, b| a | b)?;
    fold("bxor", |a, b| a ^ b)?;
    shift("lshift", |bits, by| bits << by)?;
    shift("rshift", |bits, by| (bits as u32 >> by) as i32)?;
    shift("arshift", |bits, by| bits >> by)?;
    shift("rol", i32::rotate_left)?;
    shift("ror", i32::rotate_right)?;
    module.add("tobit", |call| bits(call, 1))?;
    module.add("bnot", |call| Ok(!bits(call, 1)?))?;
    module.add("bswap", |call| Ok(bits(call, 1)?.swap_bytes()))?;
    module.add("tohex", |call| {
        let number = bits(call, 1)?;
        let width = if call.args.len() < 2 { 8 } else { bits(call, 2)? };
        let digits = if width < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        call.string(&digits[8 - width.unsigned_abs().min(8) as usize..])
    })
}

/// The sum rounds the number and leaves it, modulo 2^32, in the lowest bits.
fn bits(call: &Call, at: usize) -> Result<i32> {
    Ok((call.number(at)? + (3u64 << 51) as f64).to_bits() as i32)
}

pub fn install_random(module: &Module, seed: u64) -> Result<()> {
    let state = Arc::new(Mutex::new(FIRST_STATE ^ (seed ^ seed >> 32).wrapping_mul(MULTIPLIER)));
    let seeded = Arc::clone(&state);
    module.add("randomseed", move |call| {
        *lock(&seeded) = (call.number(1)? as i64 as u64) << 16 | FIRST_STATE & 0xFFFF;
        Ok(())
    })?;
    module.add("random", move |call| {
        let mut state = lock(&state);
        *state = state.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT) % (1 << 48);
        let fraction = f64::from((*state >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
        let (low, high) = match call.args.len() {
            0 => return Ok(fraction),
            1 => (1.0, call.number(1)?.trunc()),
            2 => (call.number(1)?.trunc(), call.number(2)?.trunc()),
            _ => return Err(call.error("wrong number of arguments")),
        };
        if low > high {
            return Err(call.bad_argument(call.args.len(), "interval is empty"));
        }
        Ok(low + (fraction * (high - low + 1.0)).floor())
    })
}
