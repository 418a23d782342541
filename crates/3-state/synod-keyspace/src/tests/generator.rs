//! Generates commands from templates, which end at `;` or a newline.
//!
//! `a|b` is either, `a,b` both; `a?` is optional, `a..` repeats a few times, `a...` sometimes hundreds of
//! times. A word in capitals is generated. A template that starts with `!` is never mutated, because
//! Redis's reply would depend on its clock, randomness or encodings.

use bytes::Bytes;
use fastrand::Rng;

pub fn templates(family: &str) -> Vec<&str> {
    family.split([';', '\n']).map(str::trim).filter(|one| !one.is_empty()).collect()
}

pub struct Generator {
    pub rng: Rng,
    /// The number of distinct members.
    variety: u32,
    /// Of the last new entry of a stream.
    id: u64,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        Generator { rng: Rng::with_seed(seed), variety: [6, 30, 900][seed as usize % 3], id: 0 }
    }

    pub fn pick<'a>(&mut self, choices: &'a str) -> &'a str {
        self.rng.choice(Vec::from_iter(choices.split('|'))).unwrap()
    }

    pub fn command(&mut self, template: &str) -> Vec<Bytes> {
        let mut words = Vec::new();
        for part in template.trim_start_matches('!').split(' ') {
            let times = match part {
                _ if part.ends_with("...") && self.rng.u8(..4) == 0 => 1 + self.variety / 2,
                _ if part.ends_with("..") => self.rng.u32(1..4),
                _ if part.ends_with('?') => self.rng.u32(..5) / 3,
                _ => 1,
            };
            for _ in 0..times {
                let chosen = self.pick(part.trim_end_matches(['.', '?']));
                words.extend(chosen.split(',').map(|word| Bytes::from(self.word(word))));
            }
        }
        words
    }

    /// Removes, inserts or replaces one word, using `choices`.
    pub fn mutate(&mut self, words: &mut Vec<Bytes>, choices: &str) {
        let (at, choice) = (self.rng.usize(1..=words.len()), self.pick(choices));
        let word = self.word(choice).into();
        match self.rng.u8(..6) {
            _ if at == words.len() => words.push(word),
            0 => drop(words.pop()),
            _ => words[at] = word,
        }
    }

    fn word(&mut self, name: &str) -> String {
        let (variety, rng) = (self.variety, &mut self.rng);
        let choices = match name {
            "STR" | "LIST" | "SET" | "HASH" | "ZSET" | "LEX" | "GEO" | "HLL" | "STREAM" | "NUM" => {
                return format!("{}{}", name.to_lowercase(), rng.u8(..5) / 2);
            }
            "KEY" => "STR|LIST|SET|HASH|ZSET|STREAM",
            "M" => {
                let number = rng.u32(..variety);
                let width = if number % 100 == 29 { 3000 } else { number as usize % 7 * 5 };
                return format!("{number:x<width$}");
            }
            "V" => "M|M|M|M|I|I|I|TEXT|TEXT||z\0\r\n\u{ff}",
            "TEXT" => return (0..rng.u8(..30)).map(|_| rng.char('p'..='s')).collect(),
            "LONG" => return "synod é".repeat(rng.usize(1500..5000)),
            "OFFSET" => return (rng.u32(..40_000) >> rng.u8(..14)).to_string(),
            "BIT" => return (rng.u32(..300_000) >> rng.u8(..18)).to_string(),
            "N" => return rng.u8(..6).to_string(),
            "COUNT" => "1|2|3|5|70",
            "I" => {
                return (rng.i64(-i64::from(variety)..=variety.into()) >> rng.u8(..3)).to_string();
            }
            "F" => return (f64::from(rng.i8(..)) / 4.0).to_string(),
            "SCORE" => "I|I|I|I|F|F|F|0.1|1e300|-3e-9|inf|-inf",
            "BOUND" => return format!("{}{}", self.pick("||("), self.word("SCORE")),
            "EDGE" => return format!("{}{}", self.pick("[|("), self.word("M")),
            "LON" => return (rng.f64() * 8.0 - 3.0).to_string(),
            "LAT" => return (rng.f64() * 8.0 + 42.0).to_string(),
            "FAR" => return rng.u32(..400).to_string(),
            "AT" => return (5_000_000_000 + rng.u64(..4)).to_string(),
            "PAT" => return (5_000_000_000_000 + rng.u64(..16) * 250).to_string(),
            "NEWID" => {
                self.id += rng.u64(..3);
                return self.id.to_string() + self.pick("|-1|-*|-*");
            }
            "ID" => return format!("{}{}", rng.u64(..self.id + 2), self.pick("|-0|-1")),
            "GROUP" => "g|g|g|h",
            "WHO" => "ann|bob",
            "FIELD" => "u1|u8|i8|i5|u13|i32|u63|i64",
            "GLOB" => "*|*1*|?|[0-3]*|[^s]*|s*[01]",
            "WEIGHT" => return format!("w{}", rng.u8(..6)),
            literal => return literal.into(),
        };
        let choice = self.pick(choices);
        self.word(choice)
    }
}
