//! [`User`]: what the rules of `ACL SETUSER`, or a line of an ACL file, say about one user.

use bytes::Bytes;
use synod_base::wire;

use super::Selector;
use crate::commands::printable;

/// A new one is off, and has no password and no permission.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    pub is_on: bool,
    /// `nopass`.
    pub accepts_any_password: bool,
    /// SHA-256 in hexadecimal.
    pub hashes: Vec<String>,
    /// The rules outside parentheses.
    pub root: Selector,
    pub selectors: Vec<Selector>,
}

wire!(struct User { is_on, accepts_any_password, hashes, root, selectors });

impl User {
    /// The name and the rules in a line of an ACL file or of `ACL LIST`.
    pub fn split_line(line: &[u8]) -> Result<(String, Vec<Bytes>), String> {
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        match (words.next(), words.next().map(str::from_utf8)) {
            (Some(b"user"), Some(Ok(name))) => {
                Ok((name.to_owned(), words.map(Bytes::copy_from_slice).collect()))
            }
            _ => Err("a line must start with 'user' and a name in UTF-8".into()),
        }
    }

    /// Validates such a line. Passwords that it has in clear stay so.
    pub fn from_line(line: &[u8]) -> Result<(String, User), String> {
        let ((name, rules), mut user) = (User::split_line(line)?, User::default());
        user.apply(&rules, &|password| password.escape_ascii().to_string())?;
        Ok((name, user))
    }

    /// Applies rules in order. A selector may span several of them. After an error, discard the user.
    pub fn apply(
        &mut self,
        mut rules: &[Bytes],
        hash: &dyn Fn(&[u8]) -> String,
    ) -> Result<(), String> {
        if rules.len() > MAX_RULES {
            return Err(format!("Error in ACL SETUSER: there are more than {MAX_RULES} rules"));
        }
        while let Some(first) = rules.first() {
            let last =
                rules.iter().position(|word| !first.starts_with(b"(") || word.ends_with(b")"));
            let unmatched =
                || format!("Unmatched parenthesis in acl selector starting at '{}'.", shown(first));
            let (words, rest) = rules.split_at(last.ok_or_else(unmatched)? + 1);
            let rule = Vec::from_iter(words.iter().map(|word| &word[..])).join(&b' ');
            self.apply_one(&rule, hash).map_err(|why| {
                format!("Error in ACL SETUSER modifier '{}': {why}", shown(&rule))
            })?;
            rules = rest;
        }
        Ok(())
    }

    /// As `ACL GETUSER` shows them.
    #[must_use]
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        flags.extend(self.accepts_any_password.then_some("nopass"));
        flags
    }

    /// Its line in `ACL LIST`.
    #[must_use]
    pub fn line(&self, name: &str) -> Vec<u8> {
        let mut parts = vec![format!("user {name} {}", self.flags().join(" ")).into_bytes()];
        parts.extend(self.hashes.iter().map(|hash| format!("#{hash}").into_bytes()));
        parts.push(self.root.text());
        parts.extend(self.selectors.iter().map(|own| [&b"("[..], &own.text(), b")"].concat()));
        parts.join(&b' ')
    }

    fn apply_one(
        &mut self,
        rule: &[u8],
        hash: &dyn Fn(&[u8]) -> String,
    ) -> Result<(), &'static str> {
        match &rule.to_ascii_lowercase()[..] {
            b"on" => self.is_on = true,
            b"off" => self.is_on = false,
            b"nopass" => (self.accepts_any_password, self.hashes) = (true, Vec::new()),
            b"resetpass" => (self.accepts_any_password, self.hashes) = (false, Vec::new()),
            b"reset" => *self = User::default(),
            b"clearselectors" => self.selectors.clear(),
            // `RESTORE` always validates its payload.
            b"" | b"sanitize-payload" | b"skip-sanitize-payload" => {}
            [b'>', ..] => self.add_hash(hash(&rule[1..])),
            [b'#', ..] => self.add_hash(valid_hash(&rule[1..])?),
            [b'<', ..] => self.remove_hash(&hash(&rule[1..]))?,
            [b'!', ..] => self.remove_hash(&valid_hash(&rule[1..])?)?,
            [b'(', .., b')'] => {
                let mut selector = Selector::default();
                let words = rule[1..rule.len() - 1]
                    .split(u8::is_ascii_whitespace)
                    .filter(|word| !word.is_empty());
                for (count, word) in words.enumerate() {
                    if count >= MAX_RULES {
                        return Err("The selector has too many rules");
                    }
                    selector.apply(word)?;
                }
                // Cluster clients send the same command to every node.
                if !self.selectors.contains(&selector) {
                    self.selectors.push(selector);
                }
            }
            _ => self.root.apply(rule)?,
        }
        Ok(())
    }

    fn add_hash(&mut self, hash: String) {
        self.accepts_any_password = false;
        if !self.hashes.contains(&hash) {
            self.hashes.push(hash);
        }
    }

    fn remove_hash(&mut self, hash: &str) -> Result<(), &'static str> {
        let at = self.hashes.iter().position(|own| own == hash);
        self.hashes.remove(at.ok_or("The password to remove does not exist")?);
        Ok(())
    }
}

fn valid_hash(digits: &[u8]) -> Result<String, &'static str> {
    match digits.len() == 64 && digits.iter().all(|digit| b"0123456789abcdef".contains(digit)) {
        true => Ok(printable(digits)),
        false => Err("A password hash must be 64 hexadecimal digits in lower case"),
    }
}

/// Errors end up in logs, so a rule is cut where a password may begin.
fn shown(rule: &[u8]) -> String {
    printable(rule.split_inclusive(|byte| b"><#!".contains(byte)).next().unwrap_or_default())
}

const MAX_RULES: usize = 1024;
