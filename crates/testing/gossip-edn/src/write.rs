//! Writes values as EDN.

use std::fmt;

use crate::value::Value;

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_value(f, self)
    }
}

/// Writes a value on one line.
pub fn write_value(out: &mut impl fmt::Write, v: &Value) -> fmt::Result {
    match v {
        Value::Nil => out.write_str("nil"),
        Value::Bool(b) => write!(out, "{b}"),
        Value::Int(i) => write!(out, "{i}"),
        Value::Float(x) => float(out, *x),
        Value::Str(s) => string(out, s),
        Value::Keyword(name) => write!(out, ":{name}"),
        Value::Symbol(name) => out.write_str(name),
        Value::Vec(items) => sequence(out, "[", items, "]"),
        Value::List(items) => sequence(out, "(", items, ")"),
        Value::Set(items) => sequence(out, "#{", items, "}"),
        Value::Map(map) => {
            out.write_char('{')?;
            for (i, (key, item)) in map.iter().enumerate() {
                out.write_str(if i == 0 { "" } else { ", " })?;
                write_value(out, key)?;
                out.write_char(' ')?;
                write_value(out, item)?;
            }
            out.write_char('}')
        }
        Value::Tagged(tag, inner) => {
            write!(out, "#{tag} ")?;
            write_value(out, inner)
        }
    }
}

fn sequence(out: &mut impl fmt::Write, open: &str, items: &[Value], close: &str) -> fmt::Result {
    out.write_str(open)?;
    for (i, item) in items.iter().enumerate() {
        out.write_str(if i == 0 { "" } else { " " })?;
        write_value(out, item)?;
    }
    out.write_str(close)
}

fn float(out: &mut impl fmt::Write, x: f64) -> fmt::Result {
    if x.is_nan() {
        out.write_str("##NaN")
    } else if x.is_infinite() {
        out.write_str(if x > 0.0 { "##Inf" } else { "##-Inf" })
    } else {
        // Debug, unlike Display, always prints a decimal point or an exponent, so that it reads back as a float.
        write!(out, "{x:?}")
    }
}

fn string(out: &mut impl fmt::Write, s: &str) -> fmt::Result {
    out.write_char('"')?;
    let mut plain = 0;
    for (at, byte) in s.bytes().enumerate() {
        let escaped = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0x08 => "\\b",
            0x0c => "\\f",
            _ => continue,
        };
        out.write_str(&s[plain..at])?;
        out.write_str(escaped)?;
        plain = at + 1;
    }
    out.write_str(&s[plain..])?;
    out.write_char('"')
}
