//! [`Polygon`]: the area of `BYPOLYGON`. Its edges are straight in longitude and latitude, so none crosses
//! the 180th meridian.

use std::ops::Range;

use super::geohash::{Point, cover};
use super::read_point;
use crate::commands::args::Args;
use crate::error::{Result, ensure};

/// At least three vertices.
pub(super) struct Polygon(pub Vec<Point>);

impl Polygon {
    /// `count longitude latitude ..`
    pub fn read(args: &mut Args<'_>) -> Result<Polygon> {
        let count = args.int().or(Err("ERR invalid number of vertices"))?;
        let is_complete = (3..=args.rest.len() as i64 / 2).contains(&count);
        ensure(is_complete, "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")?;
        (0..count).map(|_| read_point(args)).collect::<Result<_>>().map(Polygon)
    }

    /// The mean of the vertices on the sphere. Distances are measured from it.
    pub fn centre(&self) -> Point {
        let [x, y, z] = self.0.iter().fold([0.0_f64; 3], |[x, y, z], vertex| {
            let (height, radius) = vertex.latitude.to_radians().sin_cos();
            let (sin, cos) = vertex.longitude.to_radians().sin_cos();
            [x + radius * cos, y + radius * sin, z + height]
        });
        Point { longitude: y.atan2(x).to_degrees(), latitude: z.atan2(x.hypot(y)).to_degrees() }
    }

    /// A point is inside if an odd number of edges pass east of it.
    pub fn has(&self, point: Point) -> bool {
        let edges = self.0.iter().zip(self.0.iter().cycle().skip(1));
        let east = edges.filter(|(from, to)| {
            let share = (point.latitude - from.latitude) / (to.latitude - from.latitude);
            (from.latitude > point.latitude) != (to.latitude > point.latitude)
                && from.longitude + share * (to.longitude - from.longitude) > point.longitude
        });
        east.count() % 2 == 1
    }

    /// Spans of scores that have all its points, each once.
    pub fn cover(&self) -> Vec<Range<f64>> {
        let extent = |axis: fn(&Point) -> f64| {
            let low = self.0.iter().map(axis).fold(f64::MAX, f64::min);
            let high = self.0.iter().map(axis).fold(f64::MIN, f64::max);
            (low.midpoint(high), (high - low) / 2.0)
        };
        let (longitude, across) = extent(|vertex| vertex.longitude);
        let (latitude, along) = extent(|vertex| vertex.latitude);
        cover(Point { longitude, latitude }, (across, along))
    }
}
