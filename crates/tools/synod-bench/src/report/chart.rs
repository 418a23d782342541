//! An SVG chart of ratios. Bars start at 1 on a logarithmic axis, so half is as long as double.

use crate::statistics::Spread;

/// Synod's speed divided by a peer's.
pub struct Bar {
    pub label: String,
    pub ratio: Spread,
}

/// The chart has its own background, so it is readable on light and dark pages.
pub fn svg(title: &str, bars: &[Bar]) -> String {
    let (axis, bottom) = (Axis::around(bars), TOP + ROW_HEIGHT * bars.len() as f64);
    let height = bottom + 48.0;
    let mut parts = vec![
        format!(r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}""#),
        format!(r#" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13">"#),
        r#"<rect width="100%" height="100%" rx="6" fill="white"/>"#.to_owned(),
        format!(r#"<g font-weight="bold">{}</g>"#, text(16.0, 24.0, "start", title)),
        text(axis.x(1.0) - 8.0, bottom + 36.0, "end", "← Synod is slower"),
        text(axis.x(1.0) + 8.0, bottom + 36.0, "start", "Synod is faster →"),
    ];
    for power in axis.lowest..=axis.highest {
        let ratio = 2_f64.powi(power);
        let (x, color) = (axis.x(ratio), if power == 0 { "black" } else { "lightgray" });
        parts.push(format!(r#"<path d="M{x} {TOP}V{bottom}" stroke="{color}"/>"#));
        let label = if power < 0 { format!("1/{}", ratio.recip()) } else { ratio.to_string() };
        parts.push(text(x, bottom + 16.0, "middle", &label));
    }
    for (row, Bar { label, ratio }) in bars.iter().enumerate() {
        let y = TOP + ROW_HEIGHT * (row as f64 + 0.5);
        let line = |from, to, color, width| {
            let (from, to) = (axis.x(from), axis.x(to));
            format!(r#"<path d="M{from} {y}H{to}" stroke="{color}" stroke-width="{width}"/>"#)
        };
        parts.extend([
            text(16.0, y + 4.0, "start", label),
            text(LEFT - 12.0, y + 4.0, "end", &format!("{:.2}", ratio.median)),
            line(1.0, ratio.median, if ratio.median < 1.0 { SLOWER } else { FASTER }, 14),
            line(ratio.min, ratio.max, "black", 1),
        ]);
    }
    parts.join("\n") + "\n</svg>\n"
}

/// Its ends are powers of two.
struct Axis {
    lowest: i32,
    highest: i32,
}

impl Axis {
    fn around(bars: &[Bar]) -> Axis {
        let min = bars.iter().map(|bar| bar.ratio.min).fold(0.5, f64::min);
        let max = bars.iter().map(|bar| bar.ratio.max).fold(2.0, f64::max);
        Axis { lowest: min.log2().floor() as i32, highest: max.log2().ceil() as i32 }
    }

    fn x(&self, ratio: f64) -> f64 {
        let share = (ratio.log2() - f64::from(self.lowest)) / f64::from(self.highest - self.lowest);
        (LEFT + share * (RIGHT - LEFT)).round()
    }
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    format!(r#"<text x="{x}" y="{y}" text-anchor="{anchor}">{text}</text>"#)
}

const WIDTH: f64 = 760.0;
const LEFT: f64 = 380.0;
const RIGHT: f64 = 720.0;
const TOP: f64 = 40.0;
const ROW_HEIGHT: f64 = 22.0;
const FASTER: &str = "#4c9be8";
const SLOWER: &str = "#f0883e";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_as_long_as_the_same_win() {
        let bar = |ratio| Bar { label: "a < b".into(), ratio: Spread::of([ratio]).unwrap() };
        let svg = svg("title", &[bar(4.0), bar(0.25)]);
        assert!(svg.contains(&format!(r#""M550 51H720" stroke="{FASTER}""#)), "{svg}");
        assert!(svg.contains(&format!(r#""M550 73H380" stroke="{SLOWER}""#)), "{svg}");
        assert!(svg.contains("a &lt; b") && svg.contains(">1/4<"));
    }
}
