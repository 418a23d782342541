//! The checker of the shop. Each order takes one of each of its items, so its sums are its place in line.
//!
//! - `shop-result`: two attempts with one request ID have different results.
//! - `shop-orders`: an acknowledged order has no row, or a refused one has.
//! - `shop-stock`: the stock does not match the order rows or exceeds its bound, or an item was sold twice.
//! - `shop-events`, `shop-tasks`: they are not exactly one for each order row.
//! - `shop-event-order`: the events of an item are not in the order of its sales.
//! - `shop-step`: an order was shipped twice.

use std::collections::{BTreeMap, BTreeSet};

use super::super::checker::TableChecker;
use super::{ITEMS, STOCK_LIMITS};

#[derive(Clone, Debug)]
pub(in crate::run::tables) struct Order {
    pub key: u64,
    /// The first is the key of its event.
    pub items: Vec<u64>,
    pub has_request_id: bool,
    /// Once known: its sums, which are empty if it was refused.
    pub sums: Option<Vec<i64>>,
}

/// Both tables at one moment.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// By their index among all orders.
    pub orders: BTreeSet<usize>,
    /// It starts at 0, and goes down.
    pub stock: BTreeMap<u64, i64>,
}

impl TableChecker {
    pub(super) fn on_order_result(&mut self, index: usize, sums: Vec<i64>) {
        let first = self.orders[index].sums.get_or_insert(sums.clone()).clone();
        self.require(first == sums, "shop-result", || format!("{index}: {first:?}, then {sums:?}"));
    }

    pub(super) fn check_shipment(&mut self, order: &str, count: i64) {
        self.require(count == 1, "shop-step", || {
            format!("order {order} was shipped {count} times")
        });
    }

    /// `known` has the orders as they were before the tables were read.
    pub(super) fn check_shop_tables(&mut self, known: &[Order], found: &Contents) {
        let mut sold = BTreeSet::new();
        for (index, order) in known.iter().enumerate() {
            let Some(sums) = &order.sums else { continue };
            let agrees = sums.is_empty() != found.orders.contains(&index);
            self.require(agrees, "shop-orders", || format!("{index}: {order:?}"));
            let is_first = order.items.iter().zip(sums).all(|sale| sold.insert(sale));
            self.require(is_first, "shop-stock", || format!("sold before: {order:?}"));
        }
        for (item, limit) in ITEMS.into_iter().zip(STOCK_LIMITS) {
            let buyers = found.orders.iter().filter(|own| self.orders[**own].items.contains(&item));
            let (count, stock) = (buyers.count() as i64, *found.stock.get(&item).unwrap_or(&0));
            self.require(stock == -count && count <= limit, "shop-stock", || {
                format!("item {item} has {count} orders and a stock of {stock}")
            });
        }
    }

    /// Returns what has not been delivered yet.
    pub(super) fn check_shop_messages(
        &mut self,
        found: &Contents,
        events: &[usize],
        tasks: &[usize],
    ) -> Option<String> {
        let mut last_sums = BTreeMap::new();
        for order in Vec::from_iter(events.iter().map(|index| self.orders[*index].clone())) {
            let Some(&[sum, ..]) = order.sums.as_deref() else { continue };
            let last = last_sums.insert(order.items[0], sum).unwrap_or(0);
            self.require(sum <= last, "shop-event-order", || format!("{order:?} after {last}"));
        }
        let mut pending = None;
        for (promise, delivered) in [("shop-events", events), ("shop-tasks", tasks)] {
            let mut missing = found.orders.clone();
            for index in delivered {
                self.require(missing.remove(index), promise, || format!("{index} is one too many"));
            }
            pending = pending.or(missing.first().map(|index| format!("{promise}: no {index}")));
        }
        pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_second_shipment_breaks_the_promise_of_steps() {
        for (count, expected) in [(1, ""), (2, "shop-step")] {
            let mut checker = TableChecker::default();
            checker.check_shipment("5", count);
            let broken = Vec::from_iter(checker.close().iter().map(|violation| violation.promise));
            assert_eq!(broken.join(" "), expected);
        }
    }

    #[test]
    fn each_bad_history_breaks_its_promise() {
        let mut checker = TableChecker::default();
        for sum in [-1, -2] {
            let (items, sums) = (vec![ITEMS[0]], Some(vec![sum]));
            checker.orders.push(Order { key: 0, items, has_request_id: true, sums });
        }
        checker.on_order_result(0, vec![-3]);
        let found = Contents { orders: [0].into(), stock: [(ITEMS[0], -2)].into() };
        checker.check_shop_tables(&checker.orders.clone(), &found);
        assert_eq!(checker.check_shop_messages(&found, &[1, 0], &[0, 0]), None);
        assert!(checker.check_shop_messages(&found, &[0], &[]).is_some());
        let broken = Vec::from_iter(checker.close().iter().map(|violation| violation.promise));
        let all = "shop-result shop-orders shop-stock shop-event-order shop-events shop-tasks";
        assert_eq!(broken.join(" "), all);
    }
}
