//! Charts. Only the lines are stretched to the page's width, so the labels keep their size on a phone.

use ferrymq_overseer::Sample;
use maud::{Markup, html};

use super::{card, empty};
use crate::pages::format::{clock, decimal};

/// A line's label, and its value in a sample.
type Series = (&'static str, fn(&Sample) -> f64);

/// Draws the rates and the depth, side by side.
pub(crate) fn history(samples: &[Sample]) -> Markup {
    let rates: [Series; 2] = [("In", |s| s.traffic.published.rate), ("Out", |s| s.traffic.delivered.rate)];
    let depth: [Series; 2] = [("Ready", |s| s.ready as f64), ("Unacknowledged", |s| s.unacknowledged as f64)];
    html! {
        div.pair data-key="history" {
            (card("Messages a second", chart(samples, rates)))
            (card("Messages stored", chart(samples, depth)))
        }
    }
}

fn chart(samples: &[Sample], series: [Series; 2]) -> Markup {
    let [first, .., last] = samples else {
        return empty("There is no history yet.", "A point is added every five seconds.");
    };
    let peak = |value: fn(&Sample) -> f64| samples.iter().map(value).fold(0.0, f64::max);
    let top = ceiling(series.iter().map(|(_, value)| peak(*value)).fold(0.0, f64::max));
    let span = last.time.saturating_sub(first.time).max(1);
    let points = |value: fn(&Sample) -> f64| {
        let point = |sample: &Sample| {
            let x = sample.time.saturating_sub(first.time) as f64 / span as f64;
            format!("{:.0},{:.0}", x * 1000.0, (1.0 - value(sample) / top) * 1000.0)
        };
        samples.iter().map(point).collect::<Vec<_>>().join(" ")
    };
    let summary = series
        .map(|(label, value)| format!("{label} is {} and peaked at {}.", decimal(value(last)), decimal(peak(value))));
    let lines = || series.into_iter().zip(["first", "second"]);
    html! {
        div.legend { @for ((label, _), class) in lines() { span class=(class) { (label) } } }
        div.chart {
            svg role="img" aria-label=(summary.join(" ")) {
                @for (y, value) in [("0", top), ("50%", top / 2.0), ("100%", 0.0)] {
                    line x1="0" x2="100%" y1=(y) y2=(y) {}
                    text x="-10" y=(y) dy="4" text-anchor="end" { (tick(value)) }
                }
                @for (x, anchor, after) in [("0", "start", 0), ("50%", "middle", span / 2), ("100%", "end", span)] {
                    text x=(x) y="100%" dy="20" text-anchor=(anchor) { (clock(first.time.saturating_add(after))) }
                }
                svg viewBox="0 0 1000 1000" preserveAspectRatio="none" {
                    @for ((_, value), class) in lines() {
                        @let points = points(value);
                        @if class == "first" { polygon points={ "0,1000 " (points) " 1000,1000" } {} }
                        polyline class=(class) points=(points) {}
                    }
                }
            }
        }
    }
}

/// Returns the top of an axis: a round number whose half is round too.
fn ceiling(peak: f64) -> f64 {
    let unit = 10_f64.powi(peak.max(1.0).log10() as i32);
    [2.0, 4.0, 6.0, 8.0].into_iter().map(|step| step * unit).find(|top| *top >= peak).unwrap_or(10.0 * unit)
}

fn tick(value: f64) -> String {
    let (unit, suffix) =
        [(1e9, "G"), (1e6, "M"), (1e3, "k")].into_iter().find(|(u, _)| value >= *u).unwrap_or((1.0, ""));
    decimal(value / unit) + suffix
}

/// Draws how full something is. It goes with a text that says the same.
pub(crate) fn bar(used: u64, capacity: u64, alarm: bool) -> Markup {
    let percent = (used.saturating_mul(100) / capacity.max(1)).min(100);
    html! { svg.bar.critical[alarm] aria-hidden="true" { rect width={ (percent) "%" } height="100%" {} } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number_above_the_peak() {
        assert_eq!([0.0, 7.0, 1204.0, 850_000.0].map(|peak| tick(ceiling(peak))), ["2", "8", "2k", "1M"]);
    }
}
