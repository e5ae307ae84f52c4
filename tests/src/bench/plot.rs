//! Draws the ratios of Millrace to Kafka as an SVG bar chart.

const LABEL_WIDTH: f64 = 400.0;
/// Pixels per doubling.
const OCTAVE: f64 = 60.0;
/// The longest bar for a win, in doublings. That for a loss is half as long.
const MAX_OCTAVES: f64 = 3.0;
const LINE_HEIGHT: usize = 24;

/// One bar for each throughput, CPU, p99 and device row, on a logarithmic axis. Bars to the right are Millrace's wins.
pub fn svg<'a>(ratios: impl Iterator<Item = (&'a str, f64)>) -> String {
    let is_plotted = |row: &str| ["MB/s", "s/GB", "p99 ms", "device bytes"].iter().any(|unit| row.contains(unit));
    let rows: Vec<_> = ratios.filter(|(row, _)| is_plotted(row)).collect();
    let axis = LABEL_WIDTH + OCTAVE * MAX_OCTAVES / 2.0;
    let (width, height) = (axis + OCTAVE * MAX_OCTAVES + 60.0, (rows.len() + 2) * LINE_HEIGHT);
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">"#
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        r#"<text x="8" y="20" font-weight="bold">Millrace ÷ Apache Kafka</text>"#.to_owned(),
        format!(r#"<text x="{}" y="20" text-anchor="end">Kafka is better</text>"#, axis - 8.0),
        format!(r#"<text x="{}" y="20">Millrace is better</text>"#, axis + 8.0),
    ];
    for (line, (row, ratio)) in rows.into_iter().enumerate() {
        let gain = if row.contains("MB/s") { ratio.log2() } else { -ratio.log2() };
        let length = gain.clamp(-MAX_OCTAVES / 2.0, MAX_OCTAVES) * OCTAVE;
        let (y, colour) = ((line + 2) * LINE_HEIGHT, if gain >= 0.0 { "#2a7ab0" } else { "#d9822b" });
        let (x, end) = (axis + length.min(0.0), axis + length.max(0.0) + 6.0);
        lines.push(format!(r#"<text x="8" y="{y}">{}</text>"#, row.replace('&', "&amp;").replace('<', "&lt;")));
        lines.push(format!(
            r#"<rect x="{x:.0}" y="{}" width="{:.0}" height="16" fill="{colour}"/>"#,
            y - 13,
            length.abs()
        ));
        lines.push(format!(r#"<text x="{end:.0}" y="{y}">{ratio:.2} ×</text>"#));
    }
    lines.push(format!(r#"<path d="M{axis} 8V{height}" stroke="black"/>"#));
    lines.join("\n") + "\n</svg>\n"
}
