//! Rows of text as aligned columns.

use std::fmt;

/// Rows under a head, each column as wide as its widest cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new<const COLUMNS: usize>(head: [&str; COLUMNS]) -> Self {
        Self { rows: vec![head.map(str::to_owned).to_vec()] }
    }

    /// Adds a row; a cell that is empty is shown as `-`, unless it is the last one.
    pub(crate) fn row<const COLUMNS: usize>(&mut self, cells: [String; COLUMNS]) {
        self.rows.push(cells.map(|cell| plain(&cell)).to_vec());
    }

    /// Returns the table as a paragraph to follow another table, or an empty string if it has no rows.
    pub(crate) fn appendix(&self) -> String {
        if self.rows.len() > 1 { format!("\n{self}") } else { String::new() }
    }

    fn width(&self, column: usize) -> usize {
        self.rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max().unwrap_or(0).max(1)
    }
}

/// Replaces control characters in untrusted text, so that a queue's name cannot control the reader's terminal.
pub(crate) fn plain(text: &str) -> String {
    text.chars().map(|letter| if letter.is_control() { char::REPLACEMENT_CHARACTER } else { letter }).collect()
}

/// Returns a cell of names and values: `a=1 b=2`.
pub(crate) fn pairs(all: impl IntoIterator<Item = (impl fmt::Display, impl fmt::Display)>) -> String {
    all.into_iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

/// Returns the cell of a value that may be absent.
pub(crate) fn optional(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for row in &self.rows {
            let mut line = String::new();
            for (column, cell) in row.iter().enumerate() {
                let last = column + 1 == row.len();
                let cell = if cell.is_empty() && !last { "-" } else { cell };
                if last {
                    line.push_str(cell);
                } else {
                    line.push_str(&format!("{cell:width$}  ", width = self.width(column)));
                }
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(["BROKER", "STATE", "MESSAGE"]);
        table.row(["orders-0".to_owned(), "Serving".to_owned(), "serves clients".to_owned()]);
        table.row(["ö".to_owned(), String::new(), String::new()]);
        assert_eq!(table.to_string(), "BROKER    STATE    MESSAGE\norders-0  Serving  serves clients\nö         -\n");
    }

    #[test]
    fn what_is_in_a_cell_moves_nothing_on_the_screen() {
        let mut table = Table::new(["QUEUE"]);
        table.row(["a\u{1b}[2Jb\nc".to_owned()]);
        assert_eq!(table.to_string(), "QUEUE\na\u{fffd}[2Jb\u{fffd}c\n");
    }
}
