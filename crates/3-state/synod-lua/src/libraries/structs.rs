//! `struct`: values in binary layouts. Sizes and byte order are those of x86-64 on every machine.

use mlua::{MultiValue, Result, Value};

use super::{MAX_RESULTS, until_nul, whole_number};
use crate::call::{Call, Module};
use crate::meter::{BYTE, VALUE};

const MAX_INTEGER_BYTES: usize = 32;

pub fn install(module: &Module) -> Result<()> {
    module.add("pack", pack)?;
    module.add("unpack", unpack)?;
    module.add("size", size)
}

struct Field {
    letter: u8,
    start: usize,
    /// 0 for a string of no fixed size.
    size: usize,
}

struct Layout<'a> {
    call: &'a Call<'a>,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Layout<'a> {
    fn new(call: &'a Call, format: &'a [u8]) -> Result<Self> {
        call.meter.charge(format.len() * VALUE / 2)?;
        Ok(Layout { call, rest: until_nul(format), is_big_endian: false, alignment: 1 })
    }

    /// The next field, if the one before ended at `offset`.
    fn field(&mut self, offset: usize) -> Result<Option<Field>> {
        while let Some(&letter) = self.rest.split_off_first() {
            let size = match letter {
                b's' => 0,
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'i' | b'I' => self.count_or(4)?,
                b'c' => return Ok(Some(Field { letter, start: offset, size: self.count_or(1)? })),
                _ => {
                    self.option(letter)?;
                    continue;
                }
            };
            if size > MAX_INTEGER_BYTES {
                let why =
                    format!("integral size {size} is larger than limit of {MAX_INTEGER_BYTES}");
                return Err(self.call.error(why));
            }
            let start = offset.next_multiple_of(size.clamp(1, self.alignment));
            return Ok(Some(Field { letter, start, size }));
        }
        Ok(None)
    }

    fn option(&mut self, letter: u8) -> Result<()> {
        match char::from(letter) {
            ' ' => {}
            '<' | '>' => self.is_big_endian = letter == b'>',
            '!' => match self.count_or(8)? {
                wanted if wanted.is_power_of_two() => self.alignment = wanted,
                odd => return Err(self.call.error(format!("alignment {odd} is not a power of 2"))),
            },
            other => {
                return Err(self.call.bad_argument(1, format!("invalid format option '{other}'")));
            }
        }
        Ok(())
    }

    fn count_or(&mut self, default: usize) -> Result<usize> {
        let length = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let Some(digits @ [_, ..]) = self.rest.split_off(..length) else { return Ok(default) };
        let count = String::from_utf8_lossy(digits).parse::<i32>();
        count.map(|count| count as usize).map_err(|_| self.call.error("integral size overflow"))
    }

    /// Between the layout's order and little-endian, in either direction.
    fn reorder(&self, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
    }

    fn number(&self, letter: u8, bytes: &[u8]) -> f64 {
        let mut all = [0; MAX_INTEGER_BYTES];
        all[..bytes.len()].copy_from_slice(bytes);
        self.reorder(&mut all[..bytes.len()]);
        match letter {
            b'f' => f32::from_le_bytes(std::array::from_fn(|at| all[at])).into(),
            b'd' => f64::from_le_bytes(std::array::from_fn(|at| all[at])),
            _ => whole_number(all[..bytes.len().min(8)].iter().rev(), letter.is_ascii_lowercase()),
        }
    }
}

fn pack(call: &Call) -> Result<Value> {
    let format = call.bytes(1)?;
    let (mut layout, mut out, mut at) = (Layout::new(call, &format)?, Vec::new(), 1);
    while let Some(Field { letter, start, size }) = layout.field(out.len())? {
        out.resize(start, 0);
        at += usize::from(letter != b'x');
        match letter {
            b'x' => out.push(0),
            b'c' | b's' => {
                let text = call.bytes(at)?;
                let part = text.get(..if size == 0 { text.len() } else { size });
                call.meter.append(
                    &mut out,
                    part.ok_or_else(|| call.bad_argument(at, "string too short"))?,
                )?;
                out.extend((letter == b's').then_some(0));
            }
            _ => {
                let bits = match call.number(at)? {
                    number if letter == b'f' => (number as f32).to_bits().into(),
                    number if letter == b'd' => number.to_bits(),
                    number => number as i128 as u64,
                };
                out.extend(bits.to_le_bytes());
                out.resize(start + size, 0);
                layout.reorder(&mut out[start..]);
            }
        }
    }
    call.string(out)
}

fn unpack(call: &Call) -> Result<MultiValue> {
    let (format, data) = (call.bytes(1)?, call.bytes(2)?);
    let mut offset = match call.integer_or(3, 1)? {
        position @ 1.. => position as usize - 1,
        _ => return Err(call.bad_argument(3, "offset must be 1 or greater")),
    };
    let too_short = || call.bad_argument(2, "data string too short");
    let (mut layout, mut values) = (Layout::new(call, &format)?, MultiValue::new());
    while let Some(Field { letter, start, mut size }) = layout.field(offset)? {
        let rest = data.get(start..).ok_or_else(too_short)?;
        if letter == b's' {
            size = until_nul(rest).len();
            call.meter.charge(size * BYTE)?;
            if size == rest.len() {
                return Err(call.error("unfinished string in data"));
            }
        } else if letter == b'c' && size == 0 {
            let last = call.lua.coerce_number(values.pop_back().unwrap_or(Value::Nil))?;
            let last = last.ok_or_else(|| call.error("format 'c0' needs a previous size"))?;
            size = last as i64 as usize;
        }
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        match letter {
            _ if values.len() == MAX_RESULTS => return Err(call.error("too many results")),
            b'x' => {}
            b'c' | b's' => values.push_back(call.string(bytes)?),
            _ => values.push_back(Value::Number(layout.number(letter, bytes))),
        }
        offset = start + size + usize::from(letter == b's');
    }
    values.push_back(Value::Integer(offset as i64 + 1));
    Ok(values)
}

fn size(call: &Call) -> Result<usize> {
    let format = call.bytes(1)?;
    let (mut layout, mut offset) = (Layout::new(call, &format)?, 0);
    while let Some(Field { letter, start, size }) = layout.field(offset)? {
        offset = match (letter, size) {
            (b's', _) => return Err(call.bad_argument(1, "option 's' has no fixed size")),
            (b'c', 0) => return Err(call.bad_argument(1, "option 'c0' has no fixed size")),
            _ => start + size,
        };
    }
    Ok(offset)
}
