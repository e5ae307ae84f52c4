//! Copies each column's heading to its cells as `data-label`. Narrow screens stack the cells and show it.
//!
//! The input is a rendered page. Templates escape `<`, `>` and `"` in every value, so all tags are their own.

/// Tables must not nest or span columns.
pub fn label_cells(html: &str) -> String {
    let mut out = String::with_capacity(html.len() + html.len() / 4);
    let mut headings: Vec<String> = Vec::new();
    let mut is_in_heading = false;
    let mut column = 0;

    // Each piece is a tag without its `<`, and the text that follows it.
    for piece in html.split_inclusive('<') {
        let (tag, text) = piece.split_once('>').unwrap_or((piece, ""));
        match tag.split_ascii_whitespace().next().unwrap_or_default() {
            "table" => headings.clear(),
            "tr" => column = 0,
            "th" => {
                headings.push(String::new());
                is_in_heading = true;
            }
            "/th" => is_in_heading = false,
            "td" => {
                let label = headings.get(column).map_or("", |heading| heading.trim());
                out.extend([tag, " data-label=\"", label, "\">", text]);
                column += 1;
                continue;
            }
            _ => {}
        }

        if is_in_heading && let Some(heading) = headings.last_mut() {
            heading.push_str(text.trim_end_matches('<'));
        }
        out.push_str(piece);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_get_the_text_of_their_heading() {
        let head = r#"<table><thead><tr><th class="n"><a href="x">Lag</a></th><th></th></tr></thead>"#;
        assert_eq!(
            label_cells(&format!(r#"{head}<tr><td class="n">1</td><td>td &lt;td&gt;</td></tr>"#)),
            format!(r#"{head}<tr><td class="n" data-label="Lag">1</td><td data-label="">td &lt;td&gt;</td></tr>"#)
        );
    }
}
