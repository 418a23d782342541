//! [`Search`] finds the members within a circle, a box or a polygon, and returns or stores them.

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{WRITE, printable};

use super::geohash::{Point, Shape};
use super::polygon::Polygon;
use super::{distance_reply, point_reply, read_point, read_unit};
use crate::commands::args::Args;
use crate::commands::sorted_sets::{rank_from, replace, score, scored};
use crate::db::{Db, Object};
use crate::error::{Result, SYNTAX, ensure};
use crate::kind::Kind;
use crate::store::ELEMENT_COST;

#[derive(Default)]
struct Search<'a> {
    set: Option<Object>,
    centre: Point,
    shape: Option<Shape>,
    /// Instead of `shape`.
    polygon: Option<Polygon>,
    /// In metres.
    unit: f64,
    /// `asc` or `desc`.
    order: Option<&'static str>,
    count: Option<usize>,
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    target: Option<&'a Bytes>,
    stores_distance: bool,
}

struct Found {
    member: Bytes,
    score: f64,
    /// In the unit of the search.
    distance: f64,
}

/// `GEORADIUS` and its like. `from` is the option of `GEOSEARCH` that names a centre in the same way.
pub(super) fn in_radius(db: &mut Db, args: &mut Args<'_>, from: &str) -> Result<Reply> {
    let mut search = Search { set: db.open(args.word()?, Kind::SortedSet)?, ..Search::default() };
    search.read_centre(db, args, from)?;
    if search.set.is_none() && from == "frommember" {
        args.some(2)?;
    } else {
        search.read_shape(args, "byradius")?;
    }
    while args.has_more() {
        match args.one_of(&["store", "storedist"]) {
            Some(option) => {
                ensure(args.spec.is(WRITE), SYNTAX)?;
                search.target = Some(args.target(db)?);
                search.stores_distance = option == "storedist";
            }
            None => search.read_option(args)?,
        }
    }
    search.check("STORE option in GEORADIUS")?;
    search.answer(db, "georadiusstore")
}

/// `GEOSEARCH` and `GEOSEARCHSTORE`.
pub(super) fn in_shape(db: &mut Db, target: Option<&Bytes>, args: &mut Args<'_>) -> Result<Reply> {
    let set = db.open(args.word()?, Kind::SortedSet)?;
    let (mut search, mut from, mut by) = (Search { set, target, ..Search::default() }, None, None);
    while args.has_more() {
        if let Some(option) = args.one_of(&["frommember", "fromlonlat"]) {
            ensure(*from.get_or_insert(option) == option, SYNTAX)?;
            search.read_centre(db, args, option)?;
        } else if let Some(option) = args.one_of(&["byradius", "bybox"]) {
            ensure(*by.get_or_insert(option) == option, SYNTAX)?;
            search.read_shape(args, option)?;
        } else if from.or(by).is_none() && args.flag("bypolygon") {
            (from, by) = (Some("bypolygon"), Some("bypolygon"));
            let polygon = Polygon::read(args)?;
            (search.centre, search.unit, search.polygon) = (polygon.centre(), 1.0, Some(polygon));
        } else if target.is_some() && args.flag("storedist") {
            search.stores_distance = true;
        } else {
            search.read_option(args)?;
        }
    }
    search.check("GEOSEARCHSTORE")?;
    let missing = match (from, by) {
        (None, _) => "FROMMEMBER or FROMLONLAT",
        (_, None) => "BYRADIUS, BYBOX and BYPOLYGON",
        _ => return search.answer(db, "geosearchstore"),
    };
    let command = printable(&args.words[0]);
    Err(format!("ERR exactly one of {missing} can be specified for {command}").into())
}

impl Search<'_> {
    fn read_centre(&mut self, db: &mut Db, args: &mut Args<'_>, from: &str) -> Result<()> {
        if from == "fromlonlat" {
            self.centre = read_point(args)?;
        } else if let (member, Some(set)) = (args.word()?, self.set) {
            let unknown = || format!("ERR member {} does not exist", printable(member));
            self.centre = Point::of_score(score(db, set.tree(), member)?.ok_or_else(unknown)?);
        }
        Ok(())
    }

    fn read_shape(&mut self, args: &mut Args<'_>, by: &str) -> Result<()> {
        ensure(args.rest.len() >= if by == "byradius" { 2 } else { 3 }, SYNTAX)?;
        let mut length = |what| args.float().map_err(|_| format!("ERR need numeric {what}"));
        self.shape = Some(if by == "byradius" {
            let radius = length("radius")?;
            ensure(radius >= 0.0, "ERR radius cannot be negative")?;
            self.unit = read_unit(args)?;
            Shape::Circle { radius: radius * self.unit }
        } else {
            let (width, height) = (length("width")?, length("height")?);
            ensure(width.min(height) >= 0.0, "ERR height or width cannot be negative")?;
            self.unit = read_unit(args)?;
            Shape::Box { width: width * self.unit, height: height * self.unit }
        });
        Ok(())
    }

    /// Parses an option that all search commands share.
    fn read_option(&mut self, args: &mut Args<'_>) -> Result<()> {
        let options = ["withdist", "withhash", "withcoord", "any", "count", "asc", "desc"];
        match args.one_of(&options).ok_or(SYNTAX)? {
            "withdist" => self.with_distance = true,
            "withhash" => self.with_hash = true,
            "withcoord" => self.with_point = true,
            "any" => self.takes_any = true,
            "count" => self.count = Some(args.int()?.max(0) as usize),
            order => self.order = Some(order),
        }
        ensure(self.count != Some(0), "ERR COUNT must be > 0")
    }

    fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_point
    }

    fn check(&self, storing: &str) -> Result<()> {
        if self.target.is_some() && self.has_details() {
            let details = "WITHDIST, WITHHASH and WITHCOORD options";
            return Err(format!("ERR {storing} is not compatible with {details}").into());
        }
        ensure(
            !self.takes_any || self.count.is_some(),
            "ERR the ANY argument requires COUNT argument",
        )
    }

    fn answer(&self, db: &mut Db, event: &'static str) -> Result<Reply> {
        let mut found = self.find(db)?;
        if self.order == Some("desc") {
            synod_base::sort::by(&mut found, |a, b| b.distance.total_cmp(&a.distance));
        } else if self.order.is_some() || (self.count.is_some() && !self.takes_any) {
            synod_base::sort::by(&mut found, |a, b| a.distance.total_cmp(&b.distance));
        }
        let found = found.into_iter().take(self.count.unwrap_or(usize::MAX));
        let Some(target) = self.target else {
            return found.map(|one| self.show(db, one)).collect::<Result<_>>().map(Reply::Array);
        };
        let kept =
            |one: Found| (one.member, if self.stores_distance { one.distance } else { one.score });
        replace(db, target, &Vec::from_iter(found.map(kept)), event)
    }

    fn find(&self, db: &mut Db) -> Result<Vec<Found>> {
        let Some(set) = self.set else { return Ok(Vec::new()) };
        let (tree, mut found) = (set.second_tree(), Vec::new());
        let spans = self.shape.map(|shape| shape.cover(self.centre));
        for span in spans.or(self.polygon.as_ref().map(Polygon::cover)).unwrap_or_default() {
            let ranks = rank_from(db, tree, span.start)?..rank_from(db, tree, span.end)?;
            let mut walk = tree.walk(ranks, false);
            while let Some((member, score)) = walk.next(db)?.as_ref().map(scored) {
                let point = Point::of_score(score);
                let is_inside = match &self.polygon {
                    Some(polygon) => db.charge(polygon.0.len()).map(|()| polygon.has(point))?,
                    None => self.shape.is_some_and(|shape| shape.has(self.centre, point)),
                };
                if is_inside {
                    db.charge(size_of::<Found>())?;
                    let distance = self.centre.metres_to(point) / self.unit;
                    found.push(Found { member, score, distance });
                }
                if self.takes_any && self.count == Some(found.len()) {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    fn show(&self, db: &mut Db, found: Found) -> Result<Reply> {
        if !self.has_details() {
            return Ok(found.member.into());
        }
        let mut parts = vec![found.member.into()];
        parts.extend(self.with_distance.then(|| distance_reply(found.distance)));
        parts.extend(self.with_hash.then_some(Reply::Int(found.score as i64)));
        parts.extend(self.with_point.then(|| point_reply(db, Point::of_score(found.score))));
        db.charge(2 * parts.len() * ELEMENT_COST).map(|()| Reply::Array(parts))
    }
}
