//! Points on a sphere, their geohashes, and the spans of geohashes that cover an area.
//!
//! A geohash is a cell of a grid: the bits of its column and of its row in turns. So a cell of a coarser grid
//! is one span of them.

use std::f64::consts::PI;
use std::ops::Range;

/// The Earth's radius in meters, as in Redis.
const RADIUS: f64 = 6_372_797.560_856;
const MAX_LONGITUDE: f64 = 180.0;
/// Where the square Mercator map ends.
const MAX_LATITUDE: f64 = 85.051_128_78;
/// Bits per coordinate.
const BITS: u32 = 26;
const CELLS: f64 = (1 << BITS) as f64;

/// In degrees.
#[derive(Clone, Copy, Default)]
pub(super) struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

impl Point {
    pub fn is_on_map(self) -> bool {
        self.longitude.abs() <= MAX_LONGITUDE && self.latitude.abs() <= MAX_LATITUDE
    }

    /// The middle of that cell.
    pub fn of_score(score: f64) -> Point {
        let middle = |bits: u64, max: f64| {
            let cell: u64 = (0..32).map(|bit| (bits >> (2 * bit) & 1) << bit).sum();
            let edge = |cell: u64| cell as f64 / CELLS * (2.0 * max) - max;
            edge(cell).midpoint(edge(cell + 1)).min(max)
        };
        let hash = score as u64;
        Point { longitude: middle(hash >> 1, MAX_LONGITUDE), latitude: middle(hash, MAX_LATITUDE) }
    }

    pub fn score(self) -> f64 {
        self.hash(MAX_LATITUDE) as f64
    }

    /// The standard base-32 geohash, whose grid extends to the poles. The eleventh character carries no
    /// bits.
    pub fn letters(self) -> Vec<u8> {
        let (hash, alphabet) = (self.hash(90.0), b"0123456789bcdefghjkmnpqrstuvwxyz");
        let letter = |place: u32| alphabet[(hash >> (2 * BITS - 5 * place) & 31) as usize];
        (1..=10).map(letter).chain(*b"0").collect()
    }

    /// By the haversine formula.
    pub fn metres_to(self, other: Point) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        if self.longitude == other.longitude {
            return RADIUS * (to - from).abs();
        }
        let across = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        let along = ((to - from) / 2.0).sin();
        let haversine = along * along + from.cos() * to.cos() * across * across;
        2.0 * RADIUS * haversine.min(1.0).sqrt().asin()
    }

    fn hash(self, max_latitude: f64) -> u64 {
        interleave(cell(self.longitude, MAX_LONGITUDE), cell(self.latitude, max_latitude))
    }
}

/// Around a centre, in metres.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    pub fn has(self, centre: Point, point: Point) -> bool {
        let corner = Point { latitude: point.latitude, ..centre };
        match self {
            Shape::Circle { radius } => centre.metres_to(point) <= radius,
            Shape::Box { width, height } => {
                centre.metres_to(corner) <= height / 2.0 && point.metres_to(corner) <= width / 2.0
            }
        }
    }

    /// Spans of scores that have all its points, each once.
    pub fn cover(self, centre: Point) -> Vec<Range<f64>> {
        cover(centre, self.reach(centre))
    }

    /// None of its points is more degrees of longitude, and of latitude, from the centre.
    fn reach(self, centre: Point) -> (f64, f64) {
        let metres = match self {
            Shape::Circle { radius } => [radius, radius],
            Shape::Box { width, height } => [width / 2.0, height / 2.0],
        };
        let [across, along] = metres.map(|metres| (metres / RADIUS).min(PI));
        let narrowest = (centre.latitude.abs() + along.to_degrees()).min(MAX_LATITUDE).to_radians();
        let across = 2.0 * ((across / 2.0).sin() / narrowest.cos()).min(1.0).asin();
        (across.to_degrees(), along.to_degrees())
    }
}

/// Spans of scores for an area that extends so many degrees from a centre: the centre's cell, then those
/// neighbours into which it reaches, in the finest grid whose cells are larger than it.
pub(super) fn cover(centre: Point, (across, along): (f64, f64)) -> Vec<Range<f64>> {
    let axis = |at: f64, reach: f64, max: f64| {
        [cell(at - reach, max) - 1, cell(at, max), cell(at + reach, max) + 1]
    };
    let columns = axis(centre.longitude, across, MAX_LONGITUDE);
    let rows = axis(centre.latitude, along, MAX_LATITUDE);
    let size = (columns[2] - columns[0]).max(rows[2] - rows[0]);
    let shift = (size.ilog2() + 1).min(BITS - 1);
    let near = |cells: [i64; 3]| {
        [1, 2, 0].map(|which| {
            let own = cells[1] >> shift;
            (cells[which] >> shift).clamp(own - 1, own + 1).rem_euclid(1 << (BITS - shift))
        })
    };
    let mut spans = Vec::new();
    for hash in near(columns).map(|column| near(rows).map(|row| interleave(column, row))).concat() {
        let span = (hash << (2 * shift)) as f64..((hash + 1) << (2 * shift)) as f64;
        if !spans.contains(&span) {
            spans.push(span);
        }
    }
    // Points on the map's very edge, in the east or the north, have a bit more.
    if columns[0] < 0 || columns[2].max(rows[2]) >= 1 << BITS {
        spans.push(CELLS * CELLS..4.0 * CELLS * CELLS);
    }
    spans
}

/// A column or a row.
fn cell(degrees: f64, max: f64) -> i64 {
    ((degrees + max) / (2.0 * max) * CELLS).floor() as i64
}

fn interleave(column: i64, row: i64) -> u64 {
    let spread =
        |cell: i64| (0..=BITS).map(|bit| (cell as u64 >> bit & 1) << (2 * bit)).sum::<u64>();
    spread(column) << 1 | spread(row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_covered_once_by_a_shape_that_has_it_also_at_the_edges_of_the_map() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let scale = 0.5_f64.powi(rng.i32(0..26));
            let mut near = |at: Point, scale: f64| {
                let [east, north] =
                    [400.0, 200.0].map(|max_count| (rng.f64() - 0.5) * max_count * scale);
                let longitude = (at.longitude + east).clamp(-MAX_LONGITUDE, MAX_LONGITUDE);
                Point {
                    longitude,
                    latitude: (at.latitude + north).clamp(-MAX_LATITUDE, MAX_LATITUDE),
                }
            };
            let mut centre = near(Point::default(), 1.0);
            let score = near(centre, scale).score();
            centre.longitude *= if rng.bool() { 1.0 } else { -1.0 };
            let point = Point::of_score(score);
            let radius = centre.metres_to(point);
            let (width, height) = (4.0 * radius * rng.f64(), 4.0 * radius * rng.f64());
            for shape in [Shape::Circle { radius }, Shape::Box { width, height }] {
                let times = shape.cover(centre).iter().filter(|span| span.contains(&score)).count();
                assert!(times == 1 || !shape.has(centre, point), "{score} within {radius} m");
            }
        }
    }
}
