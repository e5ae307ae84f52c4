//! Draws end-to-end latency against rate as an SVG chart, with logarithmic axes.

use std::collections::BTreeMap;

use super::Variant;
use super::report::{CurvePoint, median};
use super::workload::Percentiles;

const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 400.0;
const RATE_TICKS: [u32; 6] = [100, 500, 2_000, 8_000, 16_000, 48_000];
const LATENCY_TICKS_MS: [u32; 7] = [1, 3, 10, 30, 100, 300, 1_000];
const COLOURS: [&str; Variant::ALL.len()] = ["#2a7ab0", "#d9822b", "#8a4fa8", "#3a9a5c", "#777777"];

const X: Axis = Axis { values: [100.0, 48_000.0], pixels: [60.0, WIDTH - 160.0] };
const Y: Axis = Axis { values: [1.0, 1_000.0], pixels: [HEIGHT - 50.0, 45.0] };

struct Axis {
    values: [f64; 2],
    pixels: [f64; 2],
}

impl Axis {
    fn pixel(&self, value: impl Into<f64>) -> f64 {
        let [low, high] = self.values;
        let share = (value.into().clamp(low, high) / low).log(high / low);
        (self.pixels[0] + share * (self.pixels[1] - self.pixels[0])).round()
    }
}

struct Curve {
    label: String,
    /// Records per second, and milliseconds.
    points: Vec<(u32, f64)>,
    colour: &'static str,
    dashes: &'static str,
}

impl Curve {
    fn draw(&self, legend_row: u32) -> Vec<String> {
        let Curve { label, points, colour, dashes } = self;
        let stroke = format!(r#"fill="none" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}""#);

        let left = X.pixels[1] + 16.0;
        let height = Y.pixels[1] + 20.0 * f64::from(legend_row);
        let pixels: Vec<(f64, f64)> = points.iter().map(|(rate, ms)| (X.pixel(*rate), Y.pixel(*ms))).collect();
        let path: Vec<String> = pixels.iter().map(|(x, y)| format!("{x},{y}")).collect();

        let mut lines = vec![
            format!(r#"<path d="M{left} {height}h26" {stroke}/>"#),
            format!(r#"<text x="{}" y="{}" fill="{colour}">{label}</text>"#, left + 32.0, height + 4.0),
            format!(r#"<polyline points="{}" {stroke}/>"#, path.join(" ")),
        ];
        lines.extend(pixels.iter().map(|(x, y)| format!(r#"<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>"#)));
        lines
    }
}

/// A broker's lines show medians. They end at the last rate that it sustained in most of the `repeats`.
pub fn svg(points: &[CurvePoint], repeats: usize) -> String {
    let mut curves = Vec::new();
    for (variant, colour) in Variant::ALL.into_iter().zip(COLOURS) {
        let p99 = medians(points, variant, repeats, |latency| latency.p99);
        let p50 = medians(points, variant, repeats, |latency| latency.p50);

        curves.push(Curve { label: format!("{} p99", variant.name()), points: p99, colour, dashes: "6 4" });
        curves.push(Curve { label: format!("{} p50", variant.name()), points: p50, colour, dashes: "none" });
    }
    curves.retain(|curve| !curve.points.is_empty());

    let mut lines = frame();
    for (row, curve) in (0..).zip(&curves) {
        lines.extend(curve.draw(row));
    }
    lines.join("\n") + "\n</svg>\n"
}

fn medians(points: &[CurvePoint], variant: Variant, repeats: usize, pick: fn(Percentiles) -> f64) -> Vec<(u32, f64)> {
    let mut by_rate: BTreeMap<u32, Vec<f64>> = BTreeMap::new();
    for point in points.iter().filter(|point| point.variant == variant) {
        by_rate.entry(point.rate).or_default().push(pick(point.latency_ms));
    }

    by_rate.retain(|_, runs| runs.len() * 2 > repeats);
    by_rate.into_iter().map(|(rate, runs)| (rate, median(&runs))).collect()
}

fn frame() -> Vec<String> {
    let [left, right] = X.pixels;
    let [bottom, top] = Y.pixels;
    let size = format!(r#"width="{WIDTH}" height="{HEIGHT}""#);
    let mut lines = vec![
        format!(r#"<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">"#),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        r#"<text x="8" y="22" font-weight="bold">End-to-end latency, ms</text>"#.to_owned(),
        format!(r#"<text x="{right}" y="{}" text-anchor="end">Records of 1 KiB per second</text>"#, HEIGHT - 10.0),
    ];

    for rate in RATE_TICKS {
        let x = X.pixel(rate);
        lines.push(format!(r##"<path d="M{x} {top}V{bottom}" stroke="#dddddd"/>"##));
        lines.push(format!(r#"<text x="{x}" y="{}" text-anchor="middle">{rate}</text>"#, bottom + 18.0));
    }

    for ms in LATENCY_TICKS_MS {
        let y = Y.pixel(ms);
        lines.push(format!(r##"<path d="M{left} {y}H{right}" stroke="#dddddd"/>"##));
        lines.push(format!(r#"<text x="{}" y="{}" text-anchor="end">{ms}</text>"#, left - 8.0, y + 4.0));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_that_most_runs_did_not_sustain_is_not_drawn() {
        let runs = [(100, 3.0), (100, 1.0), (100, 2.0), (500, 4.0), (500, 6.0), (2_000, 9.0)];
        let points = runs.map(|(rate, p50)| CurvePoint {
            variant: Variant::Kafka,
            rate,
            latency_ms: Percentiles { p50, p99: 0.0 },
        });

        assert_eq!(medians(&points, Variant::Kafka, 3, |latency| latency.p50), [(100, 2.0), (500, 5.0)]);
        assert_eq!(medians(&points, Variant::Millrace, 3, |latency| latency.p50), []);
    }
}
