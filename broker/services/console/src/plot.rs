//! Draws time series as SVG.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use plotters::prelude::*;
use serde::Serialize;

const SIZE: (u32, u32) = (400, 150);
/// The time axis grows from this many seconds to the window.
const MIN_SPAN_SECONDS: f64 = 30.0;
/// Longer time axes are in minutes.
const MAX_SPAN_IN_SECONDS: f64 = 300.0;
/// Points that are further apart are not connected, and an older point is not the current value.
const MAX_GAP: Duration = Duration::from_secs(15);
/// `console.css` replaces these with the theme's colors.
const SERIES_COLORS: [RGBColor; 2] = [RGBColor(0, 0, 1), RGBColor(0, 0, 2)];
const GRID_COLOR: RGBColor = RGBColor(0, 0, 3);

/// Oldest first.
pub type Points<Point> = VecDeque<(Instant, Point)>;

/// A name, and the value at a point. `None` is a gap.
pub type Series<Point> = (&'static str, fn(&Point) -> Option<f64>);

/// Connected points: each one's age and value.
type Segment = Vec<(Duration, f64)>;

pub struct Plot<Point: 'static> {
    pub title: &'static str,
    pub scope: &'static str,
    pub format: fn(f64) -> String,
    /// The factor between the units of `format`, so that the axis has round numbers.
    pub base: f64,
    pub series: &'static [Series<Point>],
}

#[derive(Serialize)]
pub struct Figure {
    title: &'static str,
    scope: &'static str,
    latest: Vec<LatestValue>,
    /// Contains only numbers and constants, so the template does not escape it.
    svg: Option<String>,
}

#[derive(Serialize)]
struct LatestValue {
    name: &'static str,
    value: Option<String>,
}

impl<Point> Plot<Point> {
    /// Shows the points of the last `window`.
    pub fn render(&self, points: &Points<Point>, window: Duration) -> Figure {
        let now = Instant::now();
        let recent: Vec<_> =
            points.iter().map(|(at, point)| (now - *at, point)).filter(|(age, _)| *age <= window).collect();
        let current = recent.last().filter(|(age, _)| *age <= MAX_GAP).map(|(_, point)| *point);
        let latest = self
            .series
            .iter()
            .map(|(name, value)| LatestValue { name, value: current.and_then(value).map(self.format) });

        let values = |(_, value): &Series<Point>| segments(recent.iter().map(|(age, point)| (*age, value(point))));
        let lines: Vec<_> = self.series.iter().map(values).collect();
        let span = recent.first().map_or(0.0, |(age, _)| age.as_secs_f64()).max(MIN_SPAN_SECONDS);
        let mut svg = String::new();
        let has_data = self.draw(&lines, span, &mut svg).is_some();

        Figure { title: self.title, scope: self.scope, latest: latest.collect(), svg: has_data.then_some(svg) }
    }

    /// `span` is in seconds.
    fn draw(&self, lines: &[Vec<Segment>], span: f64, svg: &mut String) -> Option<()> {
        let top = lines.iter().flatten().flatten().map(|(_, value)| *value).reduce(f64::max)?.max(1.0) * 1.15;
        let unit = self.base.powf(top.log(self.base).floor());
        let (seconds, time_unit) = if span > MAX_SPAN_IN_SECONDS { (60.0, "min") } else { (1.0, "s") };
        let area = SVGBackend::with_string(svg, SIZE).into_drawing_area();
        let mut chart = ChartBuilder::on(&area);
        chart.margin_top(8).margin_right(16).x_label_area_size(20).y_label_area_size(70);

        let mut chart = chart.build_cartesian_2d(-span / seconds..0.0, 0.0..top / unit).ok()?;
        let ago = |time: &f64| if *time > -0.5 { "now".to_owned() } else { format!("{time:.0} {time_unit}") };
        let amount = |value: &f64| (self.format)(value * unit);
        let mut mesh = chart.configure_mesh();
        mesh.disable_x_mesh().max_light_lines(0).bold_line_style(GRID_COLOR).axis_style(TRANSPARENT);
        mesh.x_labels(5).y_labels(4).x_label_formatter(&ago).y_label_formatter(&amount).draw().ok()?;

        for (segments, color) in lines.iter().zip(SERIES_COLORS) {
            for segment in segments {
                let line: Vec<_> =
                    segment.iter().map(|(age, value)| (-age.as_secs_f64() / seconds, value / unit)).collect();
                chart.draw_series(AreaSeries::new(line.clone(), 0.0, color.mix(0.1))).ok()?;
                // The dot also shows a segment of one point.
                chart.draw_series(line.last().map(|last| Circle::new(*last, 2, color.filled()))).ok()?;
                chart.draw_series(LineSeries::new(line, color.stroke_width(2))).ok()?;
            }
        }
        area.present().ok()
    }
}

/// Splits a series, oldest first, wherever a value is unknown or no point was taken.
fn segments(points: impl Iterator<Item = (Duration, Option<f64>)>) -> Vec<Segment> {
    let mut all: Vec<Segment> = Vec::new();
    let mut previous: Option<Duration> = None;
    for (age, value) in points {
        let is_connected = previous.is_some_and(|before| before.saturating_sub(age) <= MAX_GAP);
        previous = value.and(Some(age));
        match (value, all.last_mut()) {
            (Some(value), Some(segment)) if is_connected => segment.push((age, value)),
            (Some(value), _) => all.push(vec![(age, value)]),
            (None, _) => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_values_and_pauses_are_gaps() {
        let points = [(90, Some(1.0)), (85, Some(2.0)), (80, None), (75, Some(3.0)), (5, Some(4.0)), (0, Some(5.0))];
        let found = segments(points.into_iter().map(|(age, value)| (Duration::from_secs(age), value)));
        let values = found.iter().map(|segment| segment.iter().map(|(_, value)| *value).collect::<Vec<_>>());
        assert_eq!(values.collect::<Vec<_>>(), [vec![1.0, 2.0], vec![3.0], vec![4.0, 5.0]]);
    }
}
