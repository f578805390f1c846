//! Tables. On a phone their rows become cards, so each cell carries its column's label.

use maud::{Markup, Render, html};

use crate::pages::url::Url;

/// A column and its label.
#[derive(Clone, Copy)]
pub(crate) enum Column {
    /// Text of any length, which takes a whole line on a phone.
    Wide(&'static str),
    /// Text that may wrap.
    Text(&'static str),
    /// A few words that never wrap.
    Short(&'static str),
    /// A figure.
    Number(&'static str),
}

impl Column {
    fn class_and_label(self) -> (&'static str, &'static str) {
        match self {
            Self::Wide(label) => ("wide", label),
            Self::Text(label) => ("text", label),
            Self::Short(label) => ("short", label),
            Self::Number(label) => ("number", label),
        }
    }
}

/// Makes a link of a column's label.
pub(crate) struct SortLink {
    pub(crate) label: &'static str,
    pub(crate) url: Url,
    /// `ascending` or `descending`, if the rows are sorted by this column.
    pub(crate) direction: Option<&'static str>,
}

/// A table.
pub(crate) struct Grid {
    columns: Vec<Column>,
    rows: Vec<Markup>,
    pub(crate) sort_links: Vec<SortLink>,
}

impl Grid {
    pub(crate) fn new(columns: &[Column]) -> Self {
        Self { columns: columns.to_vec(), rows: Vec::new(), sort_links: Vec::new() }
    }

    pub(crate) fn row(&mut self, cells: &[&dyn Render]) {
        self.rows.push(html! {
            tr {
                @for (column, cell) in self.columns.iter().zip(cells) {
                    @let (class, label) = column.class_and_label();
                    td class=(class) data-label=(label) { (cell) }
                }
            }
        });
    }
}

impl Render for Grid {
    fn render(&self) -> Markup {
        html! {
            table {
                thead { tr {
                    @for column in &self.columns {
                        @let (class, label) = column.class_and_label();
                        @let link = self.sort_links.iter().find(|link| link.label == label);
                        th class=(class) scope="col" aria-sort=[link.and_then(|link| link.direction)] {
                            @if let Some(link) = link { a href=(link.url) { (label) } } @else { (label) }
                        }
                    }
                } }
                tbody { @for row in &self.rows { (row) } }
            }
        }
    }
}
