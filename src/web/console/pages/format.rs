//! Numbers, times and values as people read them. Times are in UTC, like those in the brokers' logs.

use ferrymq_overseer::{Table, now};
use serde_json::Value;

/// Writes `1,204`.
pub(crate) fn count(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1000), number % 1000),
    }
}

/// Writes `1 message` or `2 messages`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), if number == 1 { "" } else { "s" })
}

/// Writes `2.5` or `1,204`.
pub(crate) fn decimal(number: f64) -> String {
    if number > 0.0 && number < 10.0 {
        ((number * 10.0).round() / 10.0).to_string()
    } else {
        count(number.round() as u64)
    }
}

/// Writes `2.5/s`.
pub(crate) fn rate(per_second: f64) -> String {
    decimal(per_second) + "/s"
}

/// Writes `1.5 MiB`.
pub(crate) fn bytes(number: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) = units.into_iter().find(|(shift, _)| number >> shift > 0).unwrap_or((0, "B"));
    format!("{} {unit}", decimal(number as f64 / (1_u64 << shift) as f64))
}

/// Writes `41 min`.
pub(crate) fn duration(milliseconds: u64) -> String {
    match milliseconds / 1000 {
        seconds @ 0..60 => format!("{seconds} s"),
        seconds @ 60..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => counted(seconds / 86_400, "day"),
    }
}

/// Writes how long ago something happened.
pub(crate) fn age(time: u64) -> String {
    duration(now().saturating_sub(time))
}

/// Writes `02:14:07`.
pub(crate) fn clock(time: u64) -> String {
    format!("{:02}:{:02}:{:02}", time / 3_600_000 % 24, time / 60_000 % 60, time / 1000 % 60)
}

/// Writes `2027-01-01 02:14:07`.
pub(crate) fn moment(time: u64) -> String {
    let parsed = i64::try_from(time).ok().and_then(|time| jiff::Timestamp::from_millisecond(time).ok());
    parsed.map_or_else(|| time.to_string(), |parsed| parsed.strftime("%F %T").to_string())
}

/// Makes a sentence of an error's text. A leading name, such as `orders-1`, keeps its case.
pub(crate) fn sentence(text: &str) -> String {
    let mut text = format!("{}.", text.trim_end_matches('.'));
    let is_word = text.split(' ').next().is_some_and(|word| word.chars().all(char::is_alphabetic));
    if is_word && let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

pub(crate) fn yes_or_no(is: bool) -> &'static str {
    if is { "Yes" } else { "No" }
}

/// Writes a value as JSON, and a text without its quotes.
pub(crate) fn value(value: &Value) -> String {
    value.as_str().filter(|text| !text.is_empty()).map_or_else(|| value.to_string(), str::to_owned)
}

/// Writes a table as a YAML mapping under `name`. Its values are JSON, which YAML reads without guessing types.
pub(crate) fn yaml(name: &str, table: &Table) -> String {
    let mut text = format!("{name}:{}\n", if table.is_empty() { " {}" } else { "" });
    for (key, value) in table {
        // No word with a dash is a number or a boolean.
        let plain = key.find('-').is_some_and(|at| at > 0) && key.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        let key = if plain { key.clone() } else { Value::from(key.as_str()).to_string() };
        text += &format!("  {key}: {value}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short_and_grouped() {
        assert_eq!([count(1_002_003), bytes(1536), bytes(0), rate(0.2)], ["1,002,003", "1.5 KiB", "0 B", "0.2/s"]);
        assert_eq!([moment(61_000), clock(61_000), duration(61_000)], ["1970-01-01 00:01:01", "00:01:01", "1 min"]);
    }

    #[test]
    fn yaml_quotes_what_could_be_misread() {
        let table: Table = serde_json::from_str(r#"{"no": "a\nb", "x-expires": 5}"#).unwrap();
        assert_eq!(yaml("arguments", &table), "arguments:\n  \"no\": \"a\\nb\"\n  x-expires: 5\n");
    }
}
