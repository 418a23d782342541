//! Finds whether a procedure may read a table after it has rolled back its caller's work.
//!
//! That work includes the filling of the router's temporary tables.

/// What the statements of a procedure's body have shown so far.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Rollbacks {
    /// The body has a `ROLLBACK`, other than to one of its own savepoints.
    pub has_any: bool,
    /// A statement that may read a table can run after such a `ROLLBACK`.
    pub may_precede_read: bool,
    /// The next statement can run after such a `ROLLBACK`.
    is_pending: bool,
    /// The current statement is in a handler that ends the procedure.
    is_in_last_handler: bool,
    block_count: usize,
    has_loop: bool,
    savepoints: Vec<Vec<u8>>,
}

impl Rollbacks {
    /// Takes the words of the next statement. With `is_in_handler`, it continues a handler's block.
    pub(super) fn scan(&mut self, words: &[&[u8]], is_in_handler: bool) {
        let has = |any: &str| any.split(' ').any(|word| words.contains(&word.as_bytes()));
        if !is_in_handler {
            self.is_pending &= !self.is_in_last_handler;
            let before_handler = words.iter().take_while(|word| **word != b"handler");
            self.block_count += before_handler.filter(|word| **word == b"begin").count();
            self.is_in_last_handler = !self.is_pending
                && self.block_count == 1
                && words.windows(2).any(|pair| pair[0] == b"exit" && pair[1] == b"handler");
        }
        self.has_loop |= has("loop while repeat do");
        self.may_precede_read |= self.is_pending && has("from join call open (");
        for at in 0..words.len() {
            match &words[at..] {
                [b"savepoint", name, ..] if !has("rollback") && !name.is_empty() => {
                    self.savepoints.push(name.to_vec())
                }
                [b"rollback", rest @ ..]
                    if !rest.iter().any(|word| self.savepoints.iter().any(|name| name == word)) =>
                {
                    (self.has_any, self.is_pending) = (true, true);
                    self.may_precede_read |= self.has_loop && !self.is_in_last_handler;
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Catalog, SqlMode, TransactionControl};

    #[test]
    fn a_rollback_that_ends_the_procedure_precedes_no_read() {
        let (exit, read) = ("DECLARE EXIT HANDLER FOR SQLEXCEPTION", "SELECT n FROM t");
        for (body, expected) in [
            (format!("{exit} BEGIN ROLLBACK; RESIGNAL; END; {read}"), false),
            (format!("{exit} ROLLBACK; WHILE n DO {read}; END WHILE"), false),
            (format!("{read}; IF n THEN ROLLBACK; ELSE COMMIT; END IF"), false),
            (format!("SAVEPOINT a; ROLLBACK TO a; {read}"), false),
            (format!("ROLLBACK TO SAVEPOINT a; {read}"), true),
            (format!("{exit} BEGIN ROLLBACK; {read}; END"), true),
            (format!("BEGIN {exit} ROLLBACK; SET n = 1; END; {read}"), true),
            (format!("DECLARE CONTINUE HANDLER FOR 1062 ROLLBACK; {read}"), true),
            (format!("WHILE n DO {read}; ROLLBACK; END WHILE"), true),
        ] {
            let text = format!("BEGIN {body}; END");
            let control =
                TransactionControl::of(text.as_bytes(), &Catalog::default(), SqlMode::default());
            assert_eq!(control.rollbacks.may_precede_read, expected, "{body}");
        }
    }
}
