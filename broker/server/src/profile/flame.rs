//! Renders a flame graph: callees above callers, with widths proportional to inclusive CPU time.

use std::collections::BTreeMap;
use std::fmt::Write;

use rpprof::{Report, Symbol};

/// Height of a function in pixels.
const ROW: usize = 18;
/// Frames below this share of the total are not drawn.
const LEAST: f64 = 0.0005;

/// A click zooms to a frame; a click on the bottom row resets the zoom.
const ZOOM: &str = "addEventListener('click', event => {
  const chosen = event.target.closest('.f');
  if (!chosen) return;
  const [from, wide] = [+chosen.dataset.x, +chosen.dataset.w];
  for (const f of document.querySelectorAll('.f')) {
    const [x, w] = [(f.dataset.x - from) / wide * 100, f.dataset.w / wide * 100];
    f.setAttribute('x', Math.max(x, 0) + '%');
    f.setAttribute('width', Math.max(Math.min(x + w, 100) - Math.max(x, 0), 0) + '%');
  }
});";

/// A node of the call tree.
#[derive(Default)]
struct Call {
    count: u64,
    calls: BTreeMap<String, Call>,
}

impl Call {
    /// Adds a stack, the outermost function first.
    fn add(&mut self, stack: impl Iterator<Item = String>, count: u64) {
        self.count += count;
        let mut call = self;
        for name in stack {
            call = call.calls.entry(name).or_default();
            call.count += count;
        }
    }

    fn depth(&self, least: u64) -> usize {
        let shown = self.calls.values().filter(|call| call.count >= least);
        1 + shown.map(|call| call.depth(least)).max().unwrap_or_default()
    }
}

/// The SVG under construction.
struct Drawing {
    text: String,
    /// The total sample count.
    count: u64,
    least: u64,
    rows: usize,
    period_s: f64,
}

impl Drawing {
    fn call(&mut self, name: &str, call: &Call, from: u64, row: usize) {
        let part = |count: u64| count as f64 * 100.0 / self.count.max(1) as f64;
        let x = part(from);
        let width = part(call.count);
        let y = (self.rows - row - 1) * ROW;
        let name = escape(name);
        let seconds = call.count as f64 * self.period_s;

        // Writing to a string cannot fail.
        let _ = writeln!(
            self.text,
            "<svg class=\"f\" x=\"{x:.3}%\" y=\"{y}\" width=\"{width:.3}%\" height=\"{ROW}\" data-x=\"{x:.3}\" data-w=\"{width:.3}\">\
             <title>{name}: {seconds:.2} s, {width:.1} %</title>\
             <rect width=\"100%\" height=\"{}\" fill=\"{}\"/><text x=\"3\" y=\"13\">{name}</text></svg>",
            ROW - 1,
            colour(&name),
        );

        let mut from = from;
        for (name, above) in &call.calls {
            if above.count >= self.least {
                self.call(name, above, from, row + 1);
            }
            from += above.count;
        }
    }
}

/// Frames of one library get similar colours.
fn colour(name: &str) -> String {
    let library = name.trim_start_matches('&').split("::").next().unwrap_or_default();
    let sum = library.bytes().fold(7u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    format!("hsl({},70%,{}%)", sum % 360, 72 + sum / 360 % 10)
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Renders an SVG as wide as the window.
pub fn draw(report: &Report) -> String {
    let mut all = Call::default();
    for (stack, count) in &report.data {
        let names = stack.frames.iter().flatten().rev().map(Symbol::name);
        all.add([stack.thread_name_or_id()].into_iter().chain(names), count.unsigned_abs() as u64);
    }

    let least = (all.count as f64 * LEAST).ceil() as u64;
    let rows = all.depth(least);
    let period_s = 1.0 / f64::from(report.timing.frequency);
    let mut drawing = Drawing { text: String::new(), count: all.count, least, rows, period_s };
    let took = report.timing.duration.as_secs_f64();
    let cpu = all.count as f64 * period_s;
    drawing.call(&format!("{cpu:.2} s of CPU time in {took:.0} s"), &all, 0, 0);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"100%\" height=\"{}\" font-family=\"monospace\" font-size=\"12\">\n\
         <script><![CDATA[{ZOOM}]]></script>\n{}</svg>\n",
        rows * ROW,
        drawing.text
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_are_as_wide_as_what_they_call() {
        let mut all = Call::default();
        all.add(["main", "a<T>"].map(String::from).into_iter(), 3);
        all.add(["main", "b"].map(String::from).into_iter(), 1);
        let mut drawing = Drawing { text: String::new(), count: 4, least: 1, rows: all.depth(1), period_s: 0.01 };
        drawing.call("all", &all, 0, 0);
        let lines: Vec<&str> = drawing.text.lines().collect();
        assert_eq!((drawing.rows, lines.len()), (3, 4));
        assert!(lines[1].contains("x=\"0.000%\" y=\"18\" width=\"100.000%\"") && lines[1].contains(">main<"));
        assert!(lines[2].contains("x=\"0.000%\" y=\"0\" width=\"75.000%\"") && lines[2].contains("a&lt;T&gt;: 0.03 s"));
        assert!(lines[3].contains("x=\"75.000%\" y=\"0\" width=\"25.000%\""));
    }
}
