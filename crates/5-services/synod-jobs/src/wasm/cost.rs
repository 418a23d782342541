//! Estimates the cost of compiling a module, and rejects expensive ones beforehand.
//!
//! Compilation cannot be interrupted, and a small module can take hours or exhaust memory: loops, branches,
//! locals and long signatures cost far more than their size suggests. One pass over the module counts them,
//! in milliseconds per MiB. The error names the limit and the function index (imports first, as tools show
//! it). `docs/formats/wasm.md` gives the cost of the most expensive accepted module.
//!
//! Validation is left to the engine, which also provides the error if this pass cannot parse the module.

use wasmparser::{
    BinaryReaderError, BlockType, ElementItems, FunctionBody, Operator, Parser, Payload, TypeRef,
};

/// Functions of a module. Each may need an entry of its own from outside.
const FUNCTIONS: u32 = 50_000;
/// Types of functions; the compiler makes code for each.
const TYPES: u32 = 10_000;
/// Parameters and results of a function or a block.
const SIGNATURE: u32 = 128;
/// Imports; there are three functions to import.
const IMPORTS: u32 = 1_000;
/// Global variables. They lie outside the memory of an instance, and so do 32 bytes for each function.
const GLOBALS: u32 = 10_000;
/// Elements of all segments for tables.
const ELEMENTS: u32 = super::limits::TABLE_ELEMENTS as u32;
/// Bytes of a function.
const BODY_BYTES: usize = 512 << 10;
/// Parameters and local variables of a function.
const LOCALS: u64 = 10_000;
/// Loops of a function: the compiler's time grows with their square.
const LOOPS: u64 = 1_000;
/// Blocks and targets of branches of a function.
const EDGES: u64 = 20_000;
/// Units of work of one function: what the compiler needs memory for at a time, about a KiB for each.
const FUNCTION_WORK: u64 = 400_000;
/// Units of work of a module, of about 5 us each.
const WORK: u64 = 8_000_000;

/// Why a module is not compiled.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// It breaks a limit.
    Limit { what: String, count: u64, limit: u64 },
    /// The module could not be parsed.
    Malformed(String),
}

impl From<BinaryReaderError> for Refusal {
    fn from(error: BinaryReaderError) -> Refusal {
        Refusal::Malformed(error.to_string())
    }
}

/// Refuses a module, in its binary form, that would cost the compiler too much.
pub(super) fn check(binary: &[u8]) -> Result<(), Refusal> {
    let mut module = Module::default();
    for payload in Parser::new(0).parse_all(binary) {
        module.section(binary, payload?)?;
    }
    Ok(())
}

/// What is known of a module so far.
#[derive(Default)]
struct Module {
    /// Parameters and results of each type.
    types: Vec<Signature>,
    /// The type of each function, imported ones first.
    functions: Vec<u32>,
    /// Functions whose code was seen, and imported ones.
    seen: u32,
    elements: u32,
    work: u64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Signature {
    parameters: u32,
    results: u32,
}

impl Signature {
    fn values(self) -> u64 {
        u64::from(self.parameters) + u64::from(self.results)
    }
}

fn limit(what: &str, has: u64, most: u64) -> Result<(), Refusal> {
    match has > most {
        true => Err(Refusal::Limit { what: what.to_owned(), count: has, limit: most }),
        false => Ok(()),
    }
}

impl Module {
    fn section(&mut self, binary: &[u8], payload: Payload<'_>) -> Result<(), Refusal> {
        match payload {
            Payload::TypeSection(types) => {
                limit("function types", types.count().into(), TYPES.into())?;
                for (index, ty) in types.into_iter_err_on_gc_types().enumerate() {
                    let ty = ty?;
                    let (parameters, results) =
                        (ty.params().len() as u32, ty.results().len() as u32);
                    let signature = Signature { parameters, results };
                    let what = format!("parameters and results in type {index}");
                    limit(&what, signature.values(), SIGNATURE.into())?;
                    self.types.push(signature);
                    self.work += Function::FIXED + signature.values();
                }
            }
            Payload::ImportSection(imports) => {
                limit("imports", imports.count().into(), IMPORTS.into())?;
                // One entry of the section may be a group of many imports.
                for (count, import) in (1..).zip(imports.into_imports()) {
                    limit("imports", count, IMPORTS.into())?;
                    if let TypeRef::Func(ty) = import?.ty {
                        self.functions.push(ty);
                        self.seen += 1;
                    }
                }
            }
            Payload::FunctionSection(functions) => {
                limit("functions", functions.count().into(), FUNCTIONS.into())?;
                for ty in functions {
                    self.functions.push(ty?);
                }
            }
            Payload::GlobalSection(globals) => {
                limit("global variables", globals.count().into(), GLOBALS.into())?;
            }
            Payload::ElementSection(segments) => {
                for segment in segments {
                    let count = match segment?.items {
                        ElementItems::Functions(functions) => functions.count(),
                        ElementItems::Expressions(_, expressions) => expressions.count(),
                    };
                    self.elements = self.elements.saturating_add(count);
                    limit("table elements", self.elements.into(), ELEMENTS.into())?;
                }
            }
            Payload::CodeSectionEntry(body) => self.function(binary, &body)?,
            _ => {}
        }
        Ok(())
    }

    /// The signature of a type; what is not there the engine will refuse.
    fn signature(&self, ty: u32) -> Signature {
        self.types.get(ty as usize).copied().unwrap_or_default()
    }

    fn function_signature(&self, function: u32) -> Signature {
        let ty = self.functions.get(function as usize);
        ty.map_or_else(Signature::default, |ty| self.signature(*ty))
    }

    fn block_signature(&self, ty: BlockType) -> Signature {
        match ty {
            BlockType::Empty => Signature::default(),
            BlockType::Type(_) => Signature { parameters: 0, results: 1 },
            BlockType::FuncType(ty) => self.signature(ty),
        }
    }

    fn function(&mut self, binary: &[u8], body: &FunctionBody<'_>) -> Result<(), Refusal> {
        let index = self.seen;
        self.seen += 1;
        let has = |what: &str, has: u64, most: u64| {
            limit(&format!("{what} in function {index}"), has, most)
        };
        has("bytes of code", body.as_bytes().len() as u64, BODY_BYTES as u64)?;
        let signature = self.function_signature(index);
        let mut function = Function {
            locals: signature.parameters.into(),
            labels: vec![signature.results],
            ..Function::default()
        };
        for locals in body.get_locals_reader()? {
            function.locals += u64::from(locals?.0);
        }
        has("local variables", function.locals, LOCALS)?;
        for operator in body.get_operators_reader()?.into_iter_with_offsets() {
            let (operator, offset) = operator?;
            function.operators += weight(binary.get(offset as usize).copied().unwrap_or(0));
            function.operator(self, &operator)?;
        }
        has("loops", function.loops, LOOPS)?;
        has("blocks and branch targets", function.edges, EDGES)?;
        has("units of compiler work", function.work(), FUNCTION_WORK)?;
        self.work += function.work() + function.time();
        let most = format!("units of compiler work in functions 0 to {index}");
        limit(&most, self.work, WORK)
    }
}

/// What an operator costs beside the values that it moves, by the first byte of its code.
fn weight(opcode: u8) -> u64 {
    match opcode {
        // `call_indirect`: a table, a type and a null are looked at.
        0x11 => 40,
        // `table.get`, `table.set`.
        0x25 | 0x26 => 10,
        // Floating-point arithmetic, with NaN canonicalization.
        0x8b..=0xa6 => 6,
        // Conversions.
        0xa8..=0xbf => 3,
        // Saturating conversions and bulk memory operations.
        0xfc => 6,
        // Vectors.
        0xfd => 4,
        _ => 1,
    }
}

/// What is known of a function so far.
#[derive(Default)]
struct Function {
    /// Values that each label takes that a branch may lead to, the innermost last.
    labels: Vec<u32>,
    locals: u64,
    loops: u64,
    edges: u64,
    /// Assignments to local variables where control may come from elsewhere.
    assignments: u64,
    /// Operators by their weight, and values that they move.
    operators: u64,
}

impl Function {
    /// What a function costs that does nothing.
    const FIXED: u64 = 25;

    fn operator(&mut self, module: &Module, operator: &Operator<'_>) -> Result<(), Refusal> {
        match *operator {
            Operator::Block { blockty } | Operator::If { blockty } => {
                let signature = module.block_signature(blockty);
                self.open(signature, signature.results);
            }
            Operator::Loop { blockty } => {
                let signature = module.block_signature(blockty);
                self.open(signature, signature.parameters);
                self.loops += 1;
            }
            Operator::Else => self.edges += 1,
            Operator::End => drop(self.labels.pop()),
            Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => {
                self.branch(relative_depth);
            }
            Operator::BrTable { ref targets } => {
                let mut labels = targets.targets().collect::<Result<Vec<u32>, _>>()?;
                labels.push(targets.default());
                self.operators += labels.len() as u64 / 8;
                // A repeated label counts as one edge.
                labels.sort_unstable();
                labels.dedup();
                labels.into_iter().for_each(|label| self.branch(label));
            }
            Operator::Return => self.branch(self.labels.len().saturating_sub(1) as u32),
            Operator::Call { function_index } => {
                self.operators += module.function_signature(function_index).values();
            }
            Operator::CallIndirect { type_index, .. } => {
                self.operators += module.signature(type_index).values();
            }
            Operator::LocalSet { .. } | Operator::LocalTee { .. } if self.labels.len() > 1 => {
                self.assignments += 1;
            }
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, signature: Signature, label: u32) {
        self.labels.push(label);
        self.edges += 1;
        self.operators += signature.values();
    }

    fn branch(&mut self, depth: u32) {
        let label = self.labels.len().checked_sub(1 + depth as usize);
        self.edges += 1;
        self.operators += label.map_or(0, |label| u64::from(self.labels[label]));
    }

    /// The cost in both memory and time: each variable may have a different value on each edge.
    fn work(&self) -> u64 {
        let crossings = self.locals * (self.edges + self.loops);
        Self::FIXED + self.operators + self.locals / 64 + self.edges + crossings / 8
    }

    /// The additional cost in time, which is quadratic in the loops and in the values that merge at one
    /// point.
    fn time(&self) -> u64 {
        let loops = self.loops * self.loops / 32;
        loops + self.assignments.saturating_mul(self.locals * self.edges) / 2_500
    }
}
