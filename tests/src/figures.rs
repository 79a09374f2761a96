//! Results of benchmarks, as they appear in the manual.

/// Prints the heading and the first row of a Markdown table.
pub fn table(title: &str, columns: &[&str]) {
    println!("\n### {title}\n");
    row(columns);
    println!("|{}", "---|".repeat(columns.len()));
}

/// Prints a row of a table.
pub fn row(cells: &[&str]) {
    println!("| {} |", cells.join(" | "));
}

/// A value with about three significant digits, and its unit.
pub fn rounded(value: f64, unit: &str) -> String {
    let number = match value {
        10_000.0.. => grouped((value / 100.0).round() as u64 * 100),
        1_000.0.. => grouped((value / 10.0).round() as u64 * 10),
        _ if value >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        10.0.. => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    };
    match unit {
        "" | "/s" => number + unit,
        _ => format!("{number} {unit}"),
    }
}

/// `12345` as `12,345`.
pub fn grouped(number: u64) -> String {
    match number / 1_000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_rounded_and_grouped() {
        assert_eq!(rounded(1_002_049.0, "/s"), "1,002,000/s");
        assert_eq!(rounded(1_276.0, "ms"), "1,280 ms");
        assert_eq!(rounded(0.543, "ms"), "0.54 ms");
        assert_eq!(rounded(0.0, ""), "0");
    }
}
