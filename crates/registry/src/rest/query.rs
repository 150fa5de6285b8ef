//! The parameters after the `?` of a request.

use crate::error::{Code, Result};
use crate::model::state::Version;
use ottla_text::percent::decode_leniently;

#[derive(Default)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(text: &str) -> Query {
        let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
        Query(
            pairs
                .map(|(name, value)| (decode_leniently(name), decode_leniently(value)))
                .collect(),
        )
    }

    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    }

    pub fn value(&self, name: &'static str) -> Option<&str> {
        self.all(name).next().filter(|value| !value.is_empty())
    }

    /// Python's client writes `True`.
    pub fn flag(&self, name: &'static str) -> bool {
        self.value(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// `None` also if it is negative, which stands for the default.
    pub fn count(&self, name: &'static str) -> Result<Option<usize>> {
        let number = self.value(name).map(str::parse::<i64>).transpose();
        let number = number.map_err(|_| Code::BadRequest.because(format!("The parameter {name} must be a number")))?;
        Ok(number.and_then(|number| number.try_into().ok()))
    }

    /// Which versions the client wants to see.
    pub fn filter(&self) -> fn(&&Version) -> bool {
        if self.flag("deletedOnly") {
            |version| version.is_deleted
        } else if self.flag("deleted") {
            |_| true
        } else {
            |version| !version.is_deleted
        }
    }
}
