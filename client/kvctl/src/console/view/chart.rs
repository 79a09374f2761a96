//! A request rate over time, as SVG.

use std::collections::VecDeque;

use maud::{Html, html};

use super::number;
use crate::console::monitor::Sample;

pub(in crate::console) fn chart(
    id: &str,
    title: &str,
    samples: &VecDeque<Sample>,
    rate: fn(&Sample) -> f64,
) -> Html {
    let age = |sample: &Sample| {
        samples
            .back()
            .map_or(0.0, |newest| (newest.at - sample.at).as_secs_f64())
    };
    let oldest = samples.front().map_or(0.0, age);
    let minutes = (oldest / 60.0).ceil().max(1.0);
    let peak = samples.iter().map(rate).fold(0.0, f64::max);
    let top = axis_top(peak);
    let x = |age: f64| 100.0 - 100.0 * age / (minutes * 60.0);
    let point = |sample: &Sample| {
        format!(
            "{:.2},{:.2}",
            x(age(sample)),
            100.0 - 100.0 * rate(sample) / top
        )
    };
    let line = samples.iter().map(point).collect::<Vec<_>>().join(" ");
    html! {
        figure.card.chart id=(id) {
            figcaption { (title) strong { (samples.back().map(rate).map_or_else(|| "–".to_owned(), show)) } }
            div.y-axis aria-hidden="true" { span { (show(top)) } span { (show(top / 2.0)) } span { "0" } }
            svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label={ "Peak: " (show(peak)) } {
                path d="M0 0H100M0 50H100M0 100H100" {}
                polygon points=(format!("{:.2},100 {line} 100,100", x(oldest))) {}
                polyline points=(line) {}
            }
            div.x-axis aria-hidden="true" { span { (minutes) " min ago" } span { "now" } }
        }
    }
}

/// A round number that is at least `peak`, and whose half is whole.
fn axis_top(peak: f64) -> f64 {
    let peak = peak.max(10.0);
    let step = 10_f64.powf(peak.log10().floor());
    (peak / step).ceil() * step
}

fn show(rate: f64) -> String {
    if rate > 0.0 && rate < 1.0 {
        format!("{rate:.1}")
    } else {
        number(rate.round() as u64)
    }
}
