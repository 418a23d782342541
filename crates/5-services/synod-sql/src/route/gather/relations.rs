//! Walks the tables and joins of `FROM`.

use std::collections::BTreeSet;

use super::analysis::{Analysis, CommonTable, Place};
use super::names::{Field, Fields, Found, Joined, Names, Source};
use super::reference::{Link, Need, Origin, Reference};
use super::text::Edit;
use crate::route::planner::Result;
use crate::syntax::{Join, JoinKind, Relation, Span, TableName};
use crate::{Distribution, ShardId};

impl<'c> Analysis<'c> {
    pub fn relation(&mut self, relation: &Relation, place: Place<'_>) -> Result<Joined> {
        let (alias, (fields, reference)) = match relation {
            Relation::Join(join) => return self.join(join, place),
            Relation::Table { name, alias } => (*alias, self.table(*name, *alias, place)?),
            Relation::Derived { select, alias } => {
                let outer = place.outer.filter(|_| !select.is_lateral);
                let inner = Place { outer, locking: place.locking, ..Place::default() };
                let none = Names { joined: &Joined::default(), items: &[], outer: None };
                let outer = outer.or(select.is_lateral.then_some(&none));
                (*alias, (self.block(select, Place { outer, ..inner })?, None))
            }
        };
        let sources = vec![Source { alias, fields, reference, is_optional: false }];
        Ok(Joined { sources, ..Joined::default() })
    }

    fn table(
        &mut self,
        name: TableName,
        alias: Span,
        place: Place<'_>,
    ) -> Result<(Fields, Option<usize>)> {
        let planner = self.planner;
        let (source, with_hints) = self.extent(name, alias);
        let is_meant = |table: &&CommonTable| match planner.catalog.is_mariadb() {
            true => planner.same_column(table.name, name.name),
            false => planner.same_table(table.name, name.name),
        };
        if let Some(common) =
            self.common_tables.iter().rfind(is_meant).filter(|_| name.database.is_none())
        {
            if let Some(definition) = common.definition.filter(|_| !planner.catalog.is_mariadb()) {
                let (name, is_recursive) = (common.name, common.is_recursive);
                self.edits.insert(
                    with_hints,
                    Edit::CommonTable { name, alias, definition, is_recursive },
                );
            }
            return Ok((common.fields.clone(), None));
        }
        planner.distributed(name)?;
        let table = self.reference(&self.name(name.name));
        let Some(mut table) = table.filter(|_| planner.catalog.is_local(planner.sql, name)) else {
            return Ok((None, None));
        };
        (table.source, table.alias) = (self.original(source).sql, Some(alias));
        table.locking = self.locking(place.locking, alias);
        let reference = self.references.len();
        let fields =
            Vec::from_iter(table.schema.columns.iter().enumerate().map(|(column, schema)| {
                let origin = Origin { reference, column };
                (
                    schema.name.clone(),
                    Some(Field { origin, is_restrictable: true, is_optional: false }),
                )
            }));
        self.references.push(table);
        self.edits.insert(with_hints, Edit::Table { reference, alias });
        Ok((Some(fields), Some(reference)))
    }

    pub fn reference(&self, name: &str) -> Option<Reference<'c>> {
        let found =
            self.planner.catalog.entry(name.as_bytes()).filter(|(_, table)| table.is_distributed());
        let (table, schema) = match found {
            Some((name, table)) => (name, table.schema.as_ref()?),
            None => {
                self.options.schemas.get_key_value(name).map(|(name, schema)| (&**name, schema))?
            }
        };
        let (is_on_primary, key) = match found.map(|(_, table)| &table.distribution) {
            Some(Distribution::Sharded { column, .. }) => (false, Some(column)),
            Some(Distribution::Copied(shards)) => (shards.contains(&ShardId::PRIMARY), None),
            _ => (true, None),
        };
        let mut reference = Reference {
            table,
            schema,
            source: self.encode(&crate::quote_name(table)),
            alias: None,
            need: if is_on_primary && !self.options.copies_all { Need::Keys } else { Need::Copy },
            shard_key: None,
            columns: BTreeSet::new(),
            joined: BTreeSet::new(),
            filters: Vec::new(),
            variables: Vec::new(),
            locking: String::new(),
            page: None,
            satisfied: Vec::new(),
            possible_summary: None,
            summary: None,
            is_copied_for_average: false,
        };
        reference.shard_key = key.and_then(|name| reference.position(name));
        Some(reference)
    }

    fn join(&mut self, join: &Join, place: Place<'_>) -> Result<Joined> {
        let mut left = self.relation(&join.left, place)?;
        let right = match &join.right {
            Relation::Derived { select, alias } if select.is_lateral => {
                let names = Names { joined: &left, items: &[], outer: None };
                let outer = Some(&names);
                let fields = self.block(select, Place { outer, ..Place::default() })?;
                let sources =
                    vec![Source { alias: *alias, fields, reference: None, is_optional: false }];
                Joined { sources, ..Joined::default() }
            }
            right => self.relation(right, place)?,
        };
        let (middle, end) = (left.sources.len(), left.sources.len() + right.sources.len());
        let mut pairs = self.merged_columns(join, &left, &right);
        let merges = join.is_natural || !join.using.is_empty();
        left.is_ambiguous |=
            right.is_ambiguous || merges && (join.kind == JoinKind::Right || left.has_unknown());
        left.has_merged_columns |= merges || right.has_merged_columns;
        left.sources.extend(right.sources);
        left.reverse_links.extend(right.reverse_links);
        // The rows of an outer join's preserved side matter even if they fail the condition.
        let restricted = match join.kind {
            JoinKind::Inner => 0..end,
            JoinKind::Left => middle..end,
            JoinKind::Right => 0..middle,
        };
        let names = Names { joined: &left, items: &[], outer: place.outer };
        for (a, b) in &pairs {
            self.equate(*a, *b, names, &restricted, None);
        }
        if let Some(on) = &join.on {
            self.condition(on, names, &restricted, place)?;
            pairs.extend(self.equalities(on, names));
        }
        if join.kind != JoinKind::Inner {
            for (from, to) in pairs.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]) {
                if from.is_in(&restricted) && to.is_in(&(0..end)) {
                    left.reverse_links.push(Link { from: from.field.origin, to: to.field.origin });
                }
            }
            left.sources[restricted].iter_mut().for_each(Source::make_optional);
        }
        Ok(left)
    }

    /// The columns that `USING` or `NATURAL` compares.
    fn merged_columns(
        &mut self,
        join: &Join,
        left: &Joined,
        right: &Joined,
    ) -> Vec<(Found, Found)> {
        let mut names = Vec::from_iter(join.using.iter().map(|name| self.name(*name)));
        if join.is_natural {
            let [a, b] = [left, right].map(|side| self.star(None, side).unwrap_or_default());
            names.extend(
                a.into_iter()
                    .map(|field| field.0)
                    .filter(|name| b.iter().any(|field| field.0 == *name)),
            );
        }
        let find = |side: &Joined, name: &str, first: usize| {
            let (source, field) = side.find(name).filter(|_| !side.is_ambiguous)?;
            Some(Found { field: field?, depth: 0, source: first + source })
        };
        names
            .iter()
            .filter_map(|name| find(left, name, 0).zip(find(right, name, left.sources.len())))
            .collect()
    }
}
