//! Commands out of templates, which `;` or a new line ends.
//!
//! `a|b` is one of the two, `a,b` both; `a?` may be missing, `a..` comes a few times, `a...` sometimes
//! hundreds of times. A word in capitals is drawn. `!` before a template: Redis would answer by its clock,
//! its dice or its encodings if a word were spoilt, so none is.

use bytes::Bytes;
use fastrand::Rng;

pub fn templates(family: &str) -> Vec<&str> {
    family.split([';', '\n']).map(str::trim).filter(|one| !one.is_empty()).collect()
}

pub struct Draw {
    pub dice: Rng,
    /// Members are of so many.
    variety: u32,
    /// Of the last new entry of a stream.
    id: u64,
}

impl Draw {
    pub fn new(seed: u64) -> Self {
        Draw { dice: Rng::with_seed(seed), variety: [6, 30, 900][seed as usize % 3], id: 0 }
    }

    pub fn pick<'a>(&mut self, choices: &'a str) -> &'a str {
        self.dice.choice(Vec::from_iter(choices.split('|'))).unwrap()
    }

    pub fn command(&mut self, template: &str) -> Vec<Bytes> {
        let mut words = Vec::new();
        for part in template.trim_start_matches('!').split(' ') {
            let times = match part {
                _ if part.ends_with("...") && self.dice.u8(..4) == 0 => 1 + self.variety / 2,
                _ if part.ends_with("..") => self.dice.u32(1..4),
                _ if part.ends_with('?') => self.dice.u32(..5) / 3,
                _ => 1,
            };
            for _ in 0..times {
                let chosen = self.pick(part.trim_end_matches(['.', '?']));
                words.extend(chosen.split(',').map(|word| Bytes::from(self.word(word))));
            }
        }
        words
    }

    /// One word goes, comes or changes. New ones are of these.
    pub fn spoil(&mut self, words: &mut Vec<Bytes>, choices: &str) {
        let (at, choice) = (self.dice.usize(1..=words.len()), self.pick(choices));
        let word = self.word(choice).into();
        match self.dice.u8(..6) {
            _ if at == words.len() => words.push(word),
            0 => drop(words.pop()),
            _ => words[at] = word,
        }
    }

    fn word(&mut self, name: &str) -> String {
        let (variety, dice) = (self.variety, &mut self.dice);
        let choices = match name {
            "STR" | "LIST" | "SET" | "HASH" | "ZSET" | "LEX" | "GEO" | "HLL" | "STREAM" | "NUM" => {
                return format!("{}{}", name.to_lowercase(), dice.u8(..5) / 2);
            }
            "KEY" => "STR|LIST|SET|HASH|ZSET|STREAM",
            "M" => {
                let number = dice.u32(..variety);
                let width = if number % 100 == 29 { 3000 } else { number as usize % 7 * 5 };
                return format!("{number:x<width$}");
            }
            "V" => "M|M|M|M|I|I|I|TEXT|TEXT||z\0\r\n\u{ff}",
            "TEXT" => return (0..dice.u8(..30)).map(|_| dice.char('p'..='s')).collect(),
            "LONG" => return "synod é".repeat(dice.usize(1500..5000)),
            "OFFSET" => return (dice.u32(..40_000) >> dice.u8(..14)).to_string(),
            "BIT" => return (dice.u32(..300_000) >> dice.u8(..18)).to_string(),
            "N" => return dice.u8(..6).to_string(),
            "COUNT" => "1|2|3|5|70",
            "I" => {
                return (dice.i64(-i64::from(variety)..=variety.into()) >> dice.u8(..3))
                    .to_string();
            }
            "F" => return (f64::from(dice.i8(..)) / 4.0).to_string(),
            "SCORE" => "I|I|I|I|F|F|F|0.1|1e300|-3e-9|inf|-inf",
            "BOUND" => return format!("{}{}", self.pick("||("), self.word("SCORE")),
            "EDGE" => return format!("{}{}", self.pick("[|("), self.word("M")),
            "LON" => return (dice.f64() * 8.0 - 3.0).to_string(),
            "LAT" => return (dice.f64() * 8.0 + 42.0).to_string(),
            "FAR" => return dice.u32(..400).to_string(),
            "AT" => return (5_000_000_000 + dice.u64(..4)).to_string(),
            "PAT" => return (5_000_000_000_000 + dice.u64(..16) * 250).to_string(),
            "NEWID" => {
                self.id += dice.u64(..3);
                return self.id.to_string() + self.pick("|-1|-*|-*");
            }
            "ID" => return format!("{}{}", dice.u64(..self.id + 2), self.pick("|-0|-1")),
            "GROUP" => "g|g|g|h",
            "WHO" => "ann|bob",
            "FIELD" => "u1|u8|i8|i5|u13|i32|u63|i64",
            "GLOB" => "*|*1*|?|[0-3]*|[^s]*|s*[01]",
            "WEIGHT" => return format!("w{}", dice.u8(..6)),
            literal => return literal.into(),
        };
        let choice = self.pick(choices);
        self.word(choice)
    }
}
