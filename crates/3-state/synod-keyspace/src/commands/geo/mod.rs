//! Geospatial commands, on sorted sets whose scores are geohashes.

mod geohash;
mod polygon;
mod search;

use synod_resp::{Protocol, Reply};

use super::args::{Args, Family};
use super::sorted_sets::{AddOptions, scores};
use crate::db::Db;
use crate::error::{Result, SYNTAX, ensure};
use geohash::Point;

pub(super) const COMMANDS: Family = &[
    ("geoadd", add),
    ("geopos", positions),
    ("geodist", distance),
    ("geohash", |db, args| {
        Ok(Reply::array(points(db, args)?.into_iter().map(|point| point.map(Point::letters))))
    }),
    ("geosearch", |db, args| search::in_shape(db, None, args)),
    ("geosearchstore", |db, args| search::in_shape(db, Some(args.word()?), args)),
    ("georadius", |db, args| search::in_radius(db, args, "fromlonlat")),
    ("georadius_ro", |db, args| search::in_radius(db, args, "fromlonlat")),
    ("georadiusbymember", |db, args| search::in_radius(db, args, "frommember")),
    ("georadiusbymember_ro", |db, args| search::in_radius(db, args, "frommember")),
];

fn add(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, adding) = (args.word()?, AddOptions::read(args, &["nx", "xx", "ch"]));
    ensure(args.has_more() && args.rest.len().is_multiple_of(3), SYNTAX)?;
    ensure(!(adding.only_new && adding.only_old), SYNTAX)?;
    let mut members = Vec::new();
    while args.has_more() {
        let score = read_point(args)?.score();
        members.push((args.word()?, score));
    }
    adding.run(db, name, &members)
}

/// Of `key member..`.
fn points(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<Option<Point>>> {
    Ok(scores(db, args)?.into_iter().map(|score| score.map(Point::of_score)).collect())
}

fn positions(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let points = points(db, args)?.into_iter();
    Ok(Reply::array(points.map(|one| one.map_or(Reply::NilArray, |one| point_reply(db, one)))))
}

fn distance(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let rest = args.some(3)?;
    ensure(args.rest.len() <= 1, SYNTAX)?;
    let unit = if args.has_more() { read_unit(args)? } else { 1.0 };
    Ok(match points(db, &mut Args { rest, ..*args })?[..] {
        [Some(from), Some(to)] => distance_reply(from.metres_to(to) / unit),
        _ => Reply::Nil,
    })
}

fn read_point(args: &mut Args<'_>) -> Result<Point> {
    let (longitude, latitude) = (args.float()?, args.float()?);
    let invalid = || format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
    Ok(Some(Point { longitude, latitude }).filter(|point| point.is_on_map()).ok_or_else(invalid)?)
}

/// Returns the meters per unit.
fn read_unit(args: &mut Args<'_>) -> Result<f64> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    let unit = units.into_iter().find(|(name, _)| args.flag(name));
    Ok(unit.ok_or("ERR unsupported unit provided. please use M, KM, FT, MI")?.1)
}

fn point_reply(db: &Db, point: Point) -> Reply {
    Reply::array([point.longitude, point.latitude].map(|degrees| {
        let text = format!("{degrees:.17}");
        match db.caller.protocol {
            Protocol::Resp2 => Reply::bulk(text.trim_end_matches('0').trim_end_matches('.')),
            Protocol::Resp3 => Reply::Double(text.parse().unwrap_or(degrees)),
        }
    }))
}

fn distance_reply(distance: f64) -> Reply {
    format!("{distance:.4}").into()
}
