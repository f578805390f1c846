//! Compares Kubernetes quantities by value. The API server normalizes them: `0.5` to `500m`, `1000m` to `1`, and
//! `1024Mi` to `1Gi`.

/// Whether two strings are the same quantity to a thousandth, which Kubernetes rounds requests and limits up to. A
/// string that is not a quantity equals only itself.
pub(crate) fn are_same(one: &str, other: &str) -> bool {
    let thousandths = |text: &str| billionths(text).map(|worth| worth.div_ceil(1_000_000));
    one == other || thousandths(one).is_some_and(|worth| thousandths(other) == Some(worth))
}

/// Converts a quantity read from Kubernetes, which writes `1.2Gi` as `1288490188800m`, to bytes. Rounds a fraction up,
/// as for the size in a spec. Otherwise such a volume would never reach its desired size.
pub(crate) fn bytes(text: &str) -> Option<u64> {
    u64::try_from(billionths(text)?.div_ceil(1_000_000_000)).ok()
}

/// Returns a quantity in billionths, rounded up as Kubernetes does. `None` if `text` is not a quantity, is negative, or
/// overflows.
fn billionths(text: &str) -> Option<u128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at_checked(end)?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let (factor, power) = unit_of(unit)?;
    let power = power + 9 - i32::try_from(fraction.len()).ok()?;
    let (worth, scale) = (digits.checked_mul(factor)?, 10_u128.checked_pow(power.unsigned_abs())?);
    if power < 0 { Some(worth.div_ceil(scale)) } else { worth.checked_mul(scale) }
}

/// Returns a unit's multiplier as a factor and a power of ten.
fn unit_of(unit: &str) -> Option<(u128, i32)> {
    let binary = |power: u32| Some((1_u128 << (10 * power), 0));
    match unit {
        "n" => Some((1, -9)),
        "u" => Some((1, -6)),
        "m" => Some((1, -3)),
        "" => Some((1, 0)),
        "k" => Some((1, 3)),
        "M" => Some((1, 6)),
        "G" => Some((1, 9)),
        "T" => Some((1, 12)),
        "P" => Some((1, 15)),
        "E" => Some((1, 18)),
        "Ki" => binary(1),
        "Mi" => binary(2),
        "Gi" => binary(3),
        "Ti" => binary(4),
        "Pi" => binary(5),
        "Ei" => binary(6),
        _ => Some((1, unit.strip_prefix(['e', 'E'])?.parse::<i8>().ok()?.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_api_server_writes_in_its_own_way_is_the_same() {
        for (asked, written) in [
            ("0.5", "500m"),
            ("1000m", "1"),
            ("1024Mi", "1Gi"),
            ("1.5Gi", "1536Mi"),
            ("1e3", "1k"),
            ("2E3", "2k"),
            ("0.1m", "100u"),
            (".5", "500m"),
            ("0.0000000001", "1n"),
        ] {
            assert!(are_same(asked, written), "{asked} and {written}");
        }
    }

    #[test]
    fn what_the_api_server_rounds_up_to_thousandths_is_the_same() {
        for (asked, written, less) in [("1.0001Gi", "1073849198183m", "1073849198182m"), ("0.1001", "101m", "100m")] {
            assert!(are_same(asked, written), "{asked} and {written}");
            assert!(!are_same(asked, less), "{asked} and {less}");
        }
    }

    #[test]
    fn a_size_that_is_read_back_has_as_many_bytes_as_in_the_spec() {
        for (asked, written) in [
            ("1.2Gi", "1288490188800m"),
            ("1.1Gi", "1181116006400m"),
            ("1.2Gi", "1288490189"),
            // Of a claim, Kubernetes rounds up to thousandths.
            ("1.0001Gi", "1073849198183m"),
            ("1e9", "1e9"),
            ("1.5e9", "1500e6"),
            ("1000000000.5e0", "1000000000500e-3"),
            ("1Gi", "+1Gi"),
            ("7Ei", "7Ei"),
        ] {
            let in_spec = ferrymq_api::Quantity(asked.to_owned()).bytes().unwrap();
            assert_eq!(bytes(written), Some(in_spec), "{asked} and {written}");
        }
        assert_eq!([bytes("-1Gi"), bytes("plenty"), bytes("1e20")], [None; 3]);
    }

    #[test]
    fn other_quantities_and_what_is_none_are_not() {
        for (one, other) in
            [("1", "1m"), ("1G", "1Gi"), ("500m", "5"), ("", "0"), ("1.1.1", "1.11"), ("x", "y"), ("1e99", "1e98")]
        {
            assert!(!are_same(one, other), "{one} and {other}");
        }
        assert!(are_same("none", "none"));
    }
}
