//! Compiles source and rewrites the bytecode in two ways. Only fresh compiler output is ever parsed here.
//!
//! The hook counts instructions, but `..`, `<`, `<=` and `...` take time proportional to their operands,
//! even without allocating. Each gets an added call that charges for that size.
//!
//! A tail call of a library function becomes a plain call. Many of these functions are Lua here and C in
//! Redis, and `return redis.call(..)` would lose the frame whose line an error must report.

use mlua::chunk::ChunkMode;
use mlua::{Error, Function, Lua, Result, Table};

/// The parser cannot be interrupted. This also keeps long brackets from overflowing (CVE-2025-46819).
const MAX_SOURCE_BYTES: usize = 2 << 20;

/// The globals of `lua/costs.lua` that pay for a compared string, a list of values, and a joined string.
const COST_FUNCTIONS: [&[u8]; 3] = [b"(weigh)\0", b"(count)\0", b"(joined)\0"];

const HEADER_BYTES: usize = 12;
const MAX_REGISTERS: u8 = 250;
const MAX_WIDE_OPERAND: u32 = (1 << 18) - 1;
const JUMP_BIAS: u32 = MAX_WIDE_OPERAND / 2;
const FIRST_CONSTANT: u32 = 256;

const MOVE: u32 = 0;
const GET_UPVALUE: u32 = 4;
const GET_GLOBAL: u32 = 5;
const GET_TABLE: u32 = 6;
const NEW_TABLE: u32 = 10;
const METHOD: u32 = 11;
const CONCAT: u32 = 21;
const JUMP: u32 = 22;
const LESS: u32 = 24;
const LESS_OR_EQUAL: u32 = 25;
const CALL: u32 = 28;
const TAIL_CALL: u32 = 29;
const FOR_LOOP: u32 = 31;
const FOR_PREPARE: u32 = 32;
const SET_LIST: u32 = 34;
const CLOSURE: u32 = 36;
const VARARG: u32 = 37;

const BOOLEAN: u8 = 1;
const NUMBER: u8 = 3;
const STRING: u8 = 4;

/// Compiles `source`, which is never interpreted as bytecode.
pub fn compile(lua: &Lua, source: &[u8], name: &str, globals: &Table) -> Result<Function> {
    if source.len() > MAX_SOURCE_BYTES {
        return Err(Error::runtime("the source exceeds the limit of 2 MiB"));
    }
    // Lua knows bytecode by its first byte.
    let source = [b" ", source].concat();
    let plain = lua.load(source).set_name(name).set_mode(ChunkMode::Text).into_function()?;
    let dump = plain.dump(false);
    let mut rewriter = Rewriter { rest: &dump, out: Vec::new() };
    let copied = rewriter.copy(HEADER_BYTES).and_then(|_| rewriter.function());
    copied.ok_or_else(|| Error::runtime("function or expression too complex"))?;
    let chunk = lua.load(rewriter.out).set_name(name).set_mode(ChunkMode::Binary);
    chunk.set_environment(globals.clone()).into_function()
}

fn instruction(operation: u32, a: u32, b: u32, c: u32) -> u32 {
    operation | a << 6 | c << 14 | b << 23
}

/// The new code, and where each old instruction and the end now begin. Two registers from `spare` on are
/// free, and the constants from `cost_functions` on are [`COST_FUNCTIONS`].
fn instrument(old: &[u32], spare: u32, cost_functions: u32) -> Option<(Vec<u32>, Vec<u32>)> {
    let fetch = |scale| instruction(GET_GLOBAL, spare, 0, scale);
    let weigh = |scale, register| {
        [fetch(scale), instruction(MOVE, spare + 1, register, 0), instruction(CALL, spare, 2, 1)]
    };
    let count = [
        fetch(cost_functions + 1),
        instruction(VARARG, spare + 1, 0, 0),
        instruction(CALL, spare, 0, 1),
    ];
    let (mut code, mut starts, mut jumps) = (Vec::new(), Vec::new(), Vec::new());
    // Scripts define no globals. Branches are ignored: a wrong guess costs a frame or a line number.
    let mut holds_library = [false; 512];
    let mut is_operand = false;
    for (at, &word) in old.iter().enumerate() {
        starts.push(code.len() as u32);
        if std::mem::take(&mut is_operand) {
            code.push(word);
            continue;
        }
        let (mut operation, a, b, c) = (word & 63, word >> 6 & 255, word >> 23, word >> 14 & 511);
        match operation {
            GET_GLOBAL => holds_library[a as usize] = true,
            MOVE | GET_TABLE => holds_library[a as usize] = holds_library[b as usize],
            GET_UPVALUE | NEW_TABLE | METHOD | CALL | CLOSURE => holds_library[a as usize] = false,
            TAIL_CALL if holds_library[a as usize] => operation = CALL,
            LESS | LESS_OR_EQUAL if b.max(c) < FIRST_CONSTANT => {
                code.extend(weigh(cost_functions, b))
            }
            VARARG if b == 0 => code.extend(count),
            JUMP | FOR_LOOP | FOR_PREPARE => jumps.push(at),
            SET_LIST => is_operand = c == 0,
            _ => {}
        }
        code.push(instruction(operation, a, b, c));
        if operation == CONCAT {
            code.extend(weigh(cost_functions + 2, a));
        }
    }
    starts.push(code.len() as u32);
    for at in jumps {
        let target = (at as u32 + 1 + (old[at] >> 14)).checked_sub(JUMP_BIAS)?;
        let distance = (starts.get(target as usize)? + JUMP_BIAS).checked_sub(starts[at] + 1);
        let distance = distance.filter(|distance| *distance <= MAX_WIDE_OPERAND)?;
        code[starts[at] as usize] = old[at] & ((1 << 14) - 1) | distance << 14;
    }
    Some((code, starts))
}

/// Walks Lua 5.1's dump format, which is in the machine's own sizes and byte order.
struct Rewriter<'a> {
    rest: &'a [u8],
    out: Vec<u8>,
}

impl<'a> Rewriter<'a> {
    /// The parser nests functions less than 200 deep.
    fn function(&mut self) -> Option<()> {
        self.copy_string()?;
        // Its first and last line, its numbers of upvalues and parameters, and whether it has `...`.
        self.copy(4 + 4 + 3)?;
        let registers = *self.rest.split_off_first()?;
        let old = self.read_words()?;
        let constants = self.read_word()?;
        if registers > MAX_REGISTERS - 2
            || constants + COST_FUNCTIONS.len() as u32 > MAX_WIDE_OPERAND
        {
            return None;
        }
        let (code, starts) = instrument(&old, registers.into(), constants)?;
        self.out.push(registers + 2);
        self.write_word(code.len() as u32);
        code.iter().for_each(|word| self.write_word(*word));
        self.constants(constants)?;
        for _ in 0..self.copy_word()? {
            self.function()?;
        }
        self.write_word(code.len() as u32);
        for (line, span) in self.read_words()?.into_iter().zip(starts.windows(2)) {
            (span[0]..span[1]).for_each(|_| self.write_word(line));
        }
        for _local in 0..self.copy_word()? {
            self.copy_string()?;
            for bound in [self.read_word()?, self.read_word()?] {
                self.write_word(*starts.get(bound as usize)?);
            }
        }
        for _upvalue in 0..self.copy_word()? {
            self.copy_string()?;
        }
        Some(())
    }

    fn constants(&mut self, count: u32) -> Option<()> {
        self.write_word(count + COST_FUNCTIONS.len() as u32);
        for _ in 0..count {
            match self.copy(1)?[0] {
                BOOLEAN => self.copy(1)?,
                NUMBER => self.copy(8)?,
                STRING => self.copy_string()?,
                _ => continue,
            };
        }
        for name in COST_FUNCTIONS {
            self.out.push(STRING);
            self.out.extend(name.len().to_ne_bytes());
            self.out.extend(name);
        }
        Some(())
    }

    fn copy(&mut self, length: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..length).inspect(|bytes| self.out.extend_from_slice(bytes))
    }

    fn copy_string(&mut self) -> Option<&'a [u8]> {
        let length = self.copy(size_of::<usize>())?.try_into().ok()?;
        self.copy(usize::from_ne_bytes(length))
    }

    fn copy_word(&mut self) -> Option<u32> {
        self.read_word().inspect(|word| self.write_word(*word))
    }

    fn read_word(&mut self) -> Option<u32> {
        self.rest.split_off(..4)?.try_into().ok().map(u32::from_ne_bytes)
    }

    fn read_words(&mut self) -> Option<Vec<u32>> {
        (0..self.read_word()?).map(|_| self.read_word()).collect()
    }

    fn write_word(&mut self, word: u32) {
        self.out.extend(word.to_ne_bytes());
    }
}
