//! A table that the status page shows in place of charts.

use crate::shared::metrics::plot::escaped;

const ROWS_MAX: usize = 500;

#[derive(Clone, Default)]
pub(crate) struct Table {
    pub caption: String,
    /// Paragraphs that concern all rows.
    pub notes: Vec<String>,
    pub head: &'static [&'static str],
    /// The most important ones come first.
    pub rows: Vec<Row>,
}

#[derive(Clone)]
pub(crate) struct Row {
    /// The class in the style sheet: `up`, `neutral`, `degraded` or `down`.
    pub class: &'static str,
    pub cells: Vec<String>,
    /// The titles and texts of paragraphs below the cells.
    pub details: Vec<(String, String)>,
}

impl Table {
    pub(super) fn html(&self) -> String {
        let mut html = format!("<h2>{}</h2>", escaped(&self.caption));
        for note in &self.notes {
            html += &format!("<p class=\"note\">{}</p>", escaped(note));
        }
        if self.rows.is_empty() {
            return html;
        }

        html += "<table class=\"list\"><tr>";
        for title in self.head {
            html += &format!("<th>{title}</th>");
        }
        html += "</tr>";
        for row in self.rows.iter().take(ROWS_MAX) {
            html += &format!("<tr class=\"{}\">", row.class);
            for cell in &row.cells {
                html += &format!("<td>{}</td>", escaped(cell));
            }
            html += "</tr>";

            for (title, text) in &row.details {
                html += &format!(
                    "<tr class=\"{} detail\"><td></td><td colspan=\"{}\"><b>{}</b>\n{}</td></tr>",
                    row.class,
                    self.head.len() - 1,
                    escaped(title),
                    escaped(text)
                );
            }
        }
        html += "</table>";

        if let omitted @ 1.. = self.rows.len().saturating_sub(ROWS_MAX) {
            html += &format!("<p>and {omitted} more</p>");
        }
        html
    }
}
