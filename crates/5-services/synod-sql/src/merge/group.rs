//! Combines the shards' parts of one group.

use std::sync::Arc;

use synod_mysql_wire::{Cell, SqlError};

use super::formula::{apply, truth};
use super::layout::Layout;
use super::{Formula, Grouping, Part, Value};
use crate::syntax::Operator;

/// A row with the values by which it sorts.
#[derive(Debug)]
pub struct Keyed {
    pub keys: Vec<Value>,
    pub row: Vec<u8>,
}

#[derive(Debug)]
pub struct Group {
    first: Option<Arc<Vec<u8>>>,
    totals: Vec<Value>,
    /// The best value so far, with its part.
    extremes: Vec<Option<(Value, Arc<Vec<u8>>)>>,
}

impl Group {
    pub fn new(grouping: &Grouping) -> Group {
        let totals = grouping
            .totals
            .iter()
            .map(|total| if total.is_count { Value::Integer(0) } else { Value::Null });
        Group {
            first: None,
            totals: totals.collect(),
            extremes: vec![None; grouping.extremes.len()],
        }
    }

    /// `is_repeat` says that the part before had the same arguments of `DISTINCT` aggregates.
    pub fn add(
        &mut self,
        row: Vec<u8>,
        is_repeat: bool,
        grouping: &Grouping,
        layout: &Layout,
    ) -> Result<(), SqlError> {
        let row = Arc::new(row);
        let cells = layout.split(&row)?;
        for (sum, total) in self.totals.iter_mut().zip(&grouping.totals) {
            let value = layout.number(&cells, total.slot)?;
            if value.is_null() || total.is_distinct && is_repeat {
                continue;
            }
            *sum = match std::mem::replace(sum, Value::Null) {
                Value::Null => value,
                before => apply(Operator::Add, &[before, value])?,
            };
        }
        for (best, key) in self.extremes.iter_mut().zip(&grouping.extremes) {
            let value = layout.key(&cells, key)?;
            let order = best.as_ref().map(|(best, _)| value.compare(best));
            if !value.is_null()
                && order.is_none_or(|order| order.is_ne() && order.is_gt() == key.is_descending)
            {
                *best = Some((value, row.clone()));
            }
        }
        self.first.get_or_insert(row);
        Ok(())
    }

    /// The client's row, unless `HAVING` rejects it.
    pub fn finish(&self, grouping: &Grouping, layout: &Layout) -> Result<Option<Keyed>, SqlError> {
        if let Some(having) = &grouping.having
            && truth(&self.evaluate(having, layout)?) != Some(true)
        {
            return Ok(None);
        }
        let mut cells = Vec::new();
        for (output, column) in grouping.outputs.iter().zip(layout.visible()) {
            cells.push(match output {
                Formula::Cell(part, slot) => {
                    layout.cell(&self.cells(*part, layout)?, *slot).map(<[u8]>::to_vec)
                }
                _ => self.evaluate(output, layout)?.encode(column, layout.format)?,
            });
        }
        let row = layout
            .format
            .join(layout.visible(), &Vec::from_iter(cells.iter().map(Option::as_deref)));
        let keys = grouping
            .sort
            .iter()
            .map(|(key, _)| self.evaluate(key, layout).map(|key| key.declared()));
        Ok(Some(Keyed { keys: keys.collect::<Result<_, _>>()?, row }))
    }

    fn cells(&self, part: Part, layout: &Layout) -> Result<Vec<Cell<'_>>, SqlError> {
        let extreme = match part {
            Part::First => None,
            Part::Extreme(position) => self.extremes[position].as_ref().map(|(_, row)| row),
        };
        extreme.or(self.first.as_ref()).map_or(Ok(Vec::new()), |row| layout.split(row))
    }

    fn evaluate(&self, formula: &Formula, layout: &Layout) -> Result<Value, SqlError> {
        match formula {
            Formula::Constant(value) => Ok(value.clone()),
            Formula::Cell(part, slot) => layout.number(&self.cells(*part, layout)?, *slot),
            Formula::Key(part, key) => layout.key(&self.cells(*part, layout)?, key),
            Formula::Total(position) => Ok(self.totals[*position].clone()),
            Formula::Rounded(value) => Ok(self.evaluate(value, layout)?.declared()),
            Formula::RoundedComparison(operator, operands) => {
                let operands = operands.iter().map(|operand| self.evaluate(operand, layout));
                let mut values = operands.collect::<Result<Vec<_>, _>>()?;
                if !values.iter().any(|value| matches!(value, Value::Double(_))) {
                    values = values.iter().map(Value::declared).collect();
                }
                apply(*operator, &values)
            }
            Formula::RoundWithinScale(operands) => {
                let operands = operands.iter().map(|operand| self.evaluate(operand, layout));
                let mut values = operands.collect::<Result<Vec<_>, _>>()?;
                if let [value, decimals] = &mut values[..]
                    && let Some((value, wanted)) = value.decimal().zip(decimals.integer())
                {
                    *decimals = Value::Integer(wanted.min(value.declared_scale as i128));
                }
                apply(Operator::Round, &values)
            }
            Formula::Apply(operator, operands) => {
                let operands = operands.iter().map(|operand| self.evaluate(operand, layout));
                apply(*operator, &operands.collect::<Result<Vec<_>, _>>()?)
            }
        }
    }
}
