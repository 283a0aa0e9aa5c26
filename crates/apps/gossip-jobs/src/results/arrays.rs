//! Prints the binary arrays of the Python package as JSON. Its module `_records` defines the format.

use std::slice::ChunksExact;

use serde_json::Number;

pub(super) const MAGIC: &[u8] = b"\0gossip-values 1\n";

/// It cannot occur within a JSON string, because its quotes would be escaped there.
const TAG: &str = r#"{"$array":"#;

/// NumPy's limit.
const MAX_DIMENSIONS: usize = 64;

/// Returns `None` for any other output.
pub(super) fn to_json_lines(output: &[u8]) -> Option<String> {
    let output = output.strip_prefix(MAGIC)?;
    let end = output.iter().position(|byte| *byte == 0)?;
    let data = &output[end + 1..];
    let mut parts = str::from_utf8(&output[..end]).ok()?.split(TAG);
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (reference, rest) = part.split_once('}')?;
        let (kind, size, shape, offset): (char, usize, Vec<usize>, usize) = serde_json::from_str(reference).ok()?;
        if !(1..=8).contains(&size) || shape.len() > MAX_DIMENSIONS || shape.iter().skip(1).any(|length| *length == 0) {
            return None;
        }
        write_array(kind, &shape, &mut data.get(offset..)?.chunks_exact(size), &mut text)?;
        text += rest;
    }
    Some(text)
}

fn write_array(kind: char, shape: &[usize], elements: &mut ChunksExact<'_, u8>, text: &mut String) -> Option<()> {
    let Some((length, inner)) = shape.split_first() else {
        text.push_str(&element(kind, elements.next()?)?);
        return Some(());
    };
    text.push('[');
    for index in 0..*length {
        if index > 0 {
            text.push(',');
        }
        write_array(kind, inner, elements, text)?;
    }
    text.push(']');
    Some(())
}

fn element(kind: char, bytes: &[u8]) -> Option<String> {
    let bits = bytes.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte));
    let unused = 64 - 8 * bytes.len();
    Some(match (kind, bytes.len()) {
        ('b', 1) => (bits != 0).to_string(),
        ('u', _) => bits.to_string(),
        ('i', _) => ((bits << unused).cast_signed() >> unused).to_string(),
        ('f', 2) => float(from_half_precision(bits as u16)),
        ('f', 4) => float(f32::from_bits(bits as u32).into()),
        ('f', 8) => float(f64::from_bits(bits)),
        _ => return None,
    })
}

/// A number that is not finite is spelled as by Python's `json`.
fn float(value: f64) -> String {
    Number::from_f64(value).map_or_else(|| value.to_string().replace("inf", "Infinity"), |number| number.to_string())
}

fn from_half_precision(bits: u16) -> f64 {
    let fraction = bits & 0x3ff;
    let magnitude = match i32::from(bits >> 10 & 0x1f) {
        0 => f64::from(fraction) * 2_f64.powi(-24),
        31 if fraction == 0 => f64::INFINITY,
        31 => f64::NAN,
        exponent => f64::from(fraction | 0x400) * 2_f64.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -magnitude } else { magnitude }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(reference: &str) -> Option<String> {
        to_json_lines(&[MAGIC, format!("[{TAG}{reference}}}]\n\0").as_bytes(), &[1, 0, 255, 255]].concat())
    }

    #[test]
    fn only_a_valid_reference_is_replaced() {
        assert_eq!(printed(r#"["i",2,[2,1],0]"#).as_deref(), Some("[[[1],[-1]]]\n"));
        for reference in [r#"["i",2,[3],0]"#, r#"["i",0,[1],0]"#, r#"["i",1,[1],9]"#, r#"["u",1,[99999999999,0],0]"#] {
            assert_eq!(printed(reference), None, "{reference}");
        }
    }
}
