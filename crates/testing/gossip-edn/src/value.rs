//! EDN values.

/// An EDN value. Maps and sets keep their order, but equality ignores it.
#[derive(Debug, Clone, Default)]
pub enum Value {
    #[default]
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Str(String),
    /// A keyword, without its colon.
    Keyword(String),
    Symbol(String),
    Vec(Vec<Value>),
    List(Vec<Value>),
    Map(Map),
    Set(Vec<Value>),
    /// The tag without the `#`, and its value.
    Tagged(String, Box<Value>),
}

/// Key-value pairs in insertion order. Maps in histories are small, so a linear scan is the fastest lookup.
#[derive(Debug, Clone, Default)]
pub struct Map(Vec<(Value, Value)>);

impl Map {
    pub fn new() -> Self {
        Self::default()
    }

    /// The keys must be distinct.
    pub fn from_pairs(pairs: Vec<(Value, Value)>) -> Self {
        Self(pairs)
    }

    /// Drops spare capacity, because a history holds millions of maps. It copies, since shrinking in place may not free
    /// memory.
    pub fn tight(mut self) -> Self {
        let mut pairs = Vec::with_capacity(self.len());
        pairs.append(&mut self.0);
        Self(pairs)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Value, &Value)> {
        self.0.iter().map(|(k, v)| (k, v))
    }

    /// The value for a keyword, given without its colon.
    #[inline]
    pub fn get(&self, keyword: &str) -> Option<&Value> {
        self.0.iter().find(|(k, _)| matches!(k, Value::Keyword(name) if name == keyword)).map(|(_, v)| v)
    }

    /// The value for any key.
    pub fn at(&self, key: &Value) -> Option<&Value> {
        self.0.iter().find(|(k, _)| k == key).map(|(_, v)| v)
    }

    /// Inserts or replaces a value.
    pub fn insert(&mut self, key: Value, value: Value) {
        match self.0.iter_mut().find(|(k, _)| *k == key) {
            Some((_, old)) => *old = value,
            None => self.0.push((key, value)),
        }
    }

    /// Sets the value for a keyword.
    pub fn set(&mut self, keyword: &str, value: Value) {
        match self.0.iter_mut().find(|(k, _)| matches!(k, Value::Keyword(name) if name == keyword)) {
            Some((_, old)) => *old = value,
            None => self.0.push((Value::keyword(keyword), value)),
        }
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|(k, v)| other.at(k) == Some(v))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Nil, Self::Nil) => true,
            (Self::Bool(a), Self::Bool(b)) => a == b,
            (Self::Int(a), Self::Int(b)) => a == b,
            (Self::Float(a), Self::Float(b)) => a == b,
            (Self::Str(a), Self::Str(b))
            | (Self::Keyword(a), Self::Keyword(b))
            | (Self::Symbol(a), Self::Symbol(b)) => a == b,
            // As in Clojure, a list equals a vector of the same members.
            (Self::Vec(a) | Self::List(a), Self::Vec(b) | Self::List(b)) => a == b,
            (Self::Map(a), Self::Map(b)) => a == b,
            (Self::Set(a), Self::Set(b)) => a.len() == b.len() && a.iter().all(|x| b.contains(x)),
            (Self::Tagged(a, x), Self::Tagged(b, y)) => a == b && x == y,
            _ => false,
        }
    }
}

impl Value {
    pub fn keyword(name: impl Into<String>) -> Self {
        Self::Keyword(name.into())
    }

    /// A map with keywords as keys.
    pub fn map<K: Into<String>, V: Into<Value>>(pairs: impl IntoIterator<Item = (K, V)>) -> Self {
        Self::Map(Map(pairs.into_iter().map(|(k, v)| (Self::keyword(k), v.into())).collect()))
    }

    /// Sets the value for a keyword. A value that is not a map is replaced by an empty map first.
    #[must_use]
    pub fn with(self, keyword: &str, value: impl Into<Value>) -> Self {
        let mut map = match self {
            Self::Map(map) => map,
            _ => Map::new(),
        };
        map.set(keyword, value.into());
        Self::Map(map)
    }

    /// The value for a keyword, if this is a map.
    #[inline]
    pub fn get(&self, keyword: &str) -> Option<&Value> {
        self.as_map()?.get(keyword)
    }

    /// Like [`Value::get`], but treats `nil` as absent.
    #[inline]
    pub fn some(&self, keyword: &str) -> Option<&Value> {
        self.get(keyword).filter(|v| !v.is_nil())
    }

    #[inline]
    pub fn as_map(&self) -> Option<&Map> {
        match self {
            Self::Map(map) => Some(map),
            Self::Tagged(_, inner) => inner.as_map(),
            _ => None,
        }
    }

    /// The members of a vector, list or set.
    pub fn items(&self) -> Option<&[Value]> {
        match self {
            Self::Vec(items) | Self::List(items) | Self::Set(items) => Some(items),
            _ => None,
        }
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Str(s) => Some(s),
            _ => None,
        }
    }

    /// The text of a string, keyword or symbol.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Str(s) | Self::Keyword(s) | Self::Symbol(s) => Some(s),
            _ => None,
        }
    }

    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Int(i) => Some(*i),
            _ => None,
        }
    }

    pub fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }

    /// Clojure's truthiness: anything but nil and false.
    pub fn is_truthy(&self) -> bool {
        !matches!(self, Self::Nil | Self::Bool(false))
    }

    /// Decodes a key from a hex string. Returns `None` for any other value, including `nil` (infinity).
    pub fn as_hex_key(&self) -> Option<Vec<u8>> {
        hex::decode(self.as_str()?).ok()
    }

    /// Encodes a key as a hex string, as histories store it.
    pub fn hex_key(bytes: &[u8]) -> Self {
        // Several times faster than `hex::encode`, which appends one character at a time.
        let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
        let mut text = vec![0; 2 * bytes.len()];
        for (pair, byte) in text.as_chunks_mut().0.iter_mut().zip(bytes) {
            *pair = [digit(byte >> 4), digit(byte & 15)];
        }
        Self::Str(String::from_utf8(text).expect("hexadecimal digits are ASCII"))
    }
}

impl From<&str> for Value {
    fn from(s: &str) -> Self {
        Self::Str(s.to_owned())
    }
}

impl From<String> for Value {
    fn from(s: String) -> Self {
        Self::Str(s)
    }
}

impl From<i64> for Value {
    fn from(i: i64) -> Self {
        Self::Int(i)
    }
}

impl From<bool> for Value {
    fn from(b: bool) -> Self {
        Self::Bool(b)
    }
}

impl From<f64> for Value {
    fn from(x: f64) -> Self {
        Self::Float(x)
    }
}

impl From<Map> for Value {
    fn from(map: Map) -> Self {
        Self::Map(map)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Self {
        Self::Vec(items.into_iter().map(Into::into).collect())
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(item: Option<T>) -> Self {
        item.map_or(Self::Nil, Into::into)
    }
}
