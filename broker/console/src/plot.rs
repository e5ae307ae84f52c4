//! Draws time series as SVG.

use std::collections::VecDeque;

use plotters::prelude::*;
use serde::Serialize;

use crate::samples::{Point, WINDOW};

const SIZE: (u32, u32) = (400, 150);
/// The time axis grows from this many seconds to [`WINDOW`].
const MIN_SPAN_SECONDS: f64 = 30.0;
/// `console.css` replaces these with the theme's colors.
const SERIES_COLORS: [RGBColor; 2] = [RGBColor(0, 0, 1), RGBColor(0, 0, 2)];
const GRID_COLOR: RGBColor = RGBColor(0, 0, 3);

pub type Series = (&'static str, fn(&Point) -> Option<f64>);

pub struct Plot {
    pub title: &'static str,
    pub scope: &'static str,
    pub format: fn(f64) -> String,
    /// The factor between the units of `format`, so that the axis has round numbers.
    pub base: f64,
    pub series: &'static [Series],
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

impl Plot {
    pub fn render(&self, points: &VecDeque<Point>) -> Figure {
        let latest =
            |(name, value): &Series| LatestValue { name, value: points.back().and_then(value).map(self.format) };
        let mut svg = String::new();
        let has_data = self.draw(points, &mut svg).is_some();

        Figure {
            title: self.title,
            scope: self.scope,
            latest: self.series.iter().map(latest).collect(),
            svg: has_data.then_some(svg),
        }
    }

    fn draw(&self, points: &VecDeque<Point>, svg: &mut String) -> Option<()> {
        let now = points.back()?.at;
        let highest = points.iter().flat_map(|point| self.series.iter().filter_map(|(_, value)| value(point)));
        let top = highest.reduce(f64::max)?.max(1.0) * 1.15;
        let unit = self.base.powf(top.log(self.base).floor());
        let line = |(_, value): &Series| {
            points
                .iter()
                .filter_map(|point| Some((-(now - point.at).as_secs_f64(), value(point)? / unit)))
                .collect::<Vec<_>>()
        };
        let lines: Vec<_> = self.series.iter().map(line).collect();
        let span = (now - points.front()?.at).as_secs_f64().clamp(MIN_SPAN_SECONDS, WINDOW.as_secs_f64());
        let area = SVGBackend::with_string(svg, SIZE).into_drawing_area();
        let mut chart = ChartBuilder::on(&area);
        chart.margin_top(8).margin_right(16).x_label_area_size(20).y_label_area_size(70);

        let mut chart = chart.build_cartesian_2d(-span..0.0, 0.0..top / unit).ok()?;
        let ago = |seconds: &f64| if *seconds > -0.5 { "now".to_owned() } else { format!("{seconds:.0} s") };
        let amount = |value: &f64| (self.format)(value * unit);
        let mut mesh = chart.configure_mesh();
        mesh.disable_x_mesh().max_light_lines(0).bold_line_style(GRID_COLOR).axis_style(TRANSPARENT);
        mesh.x_labels(5).y_labels(4).x_label_formatter(&ago).y_label_formatter(&amount).draw().ok()?;
        for (line, color) in lines.into_iter().zip(SERIES_COLORS) {
            chart.draw_series(AreaSeries::new(line.clone(), 0.0, color.mix(0.1))).ok()?;
            chart.draw_series(line.last().map(|last| Circle::new(*last, 3, color.filled()))).ok()?;
            chart.draw_series(LineSeries::new(line, color.stroke_width(2))).ok()?;
        }
        area.present().ok()
    }
}
