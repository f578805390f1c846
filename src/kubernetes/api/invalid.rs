//! What is wrong with a resource.

use std::fmt;

use crate::sentence;

/// One wrong field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The field, from the resource's root: `spec.storage.size`, `spec.queues[1].name`.
    pub field: String,
    /// What is wrong with it, and what to do.
    pub sentence: String,
}

impl Problem {
    pub(crate) fn new(field: impl Into<String>, sentence: impl Into<String>) -> Self {
        Self { field: field.into(), sentence: sentence.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.sentence)
    }
}

/// Collects the problems of the fields of one object.
pub(crate) struct Fields<'a> {
    path: String,
    problems: &'a mut Vec<Problem>,
}

impl<'a> Fields<'a> {
    pub(crate) fn of(path: String, problems: &'a mut Vec<Problem>) -> Self {
        Self { path, problems }
    }

    /// Returns the collector for an item of a list of this object.
    pub(crate) fn item(&mut self, list: &str, index: usize) -> Fields<'_> {
        Fields::of(format!("{}.{list}[{index}]", self.path), self.problems)
    }

    /// Notes a problem unless the condition holds.
    pub(crate) fn require(&mut self, field: &str, holds: bool, sentence: &str) {
        if !holds {
            self.problems.push(Problem::new(format!("{}.{field}", self.path), sentence));
        }
    }

    /// Converts a field that is set, and notes a problem where that fails.
    pub(crate) fn convert<T, U>(
        &mut self,
        field: &str,
        value: Option<T>,
        sentence: &str,
        convert: impl FnOnce(T) -> Option<U>,
    ) -> Option<U> {
        let converted = convert(value?);
        self.require(field, converted.is_some(), sentence);
        converted
    }

    /// Converts a limit, which must not be negative.
    pub(crate) fn limit<T, U: TryFrom<T>>(&mut self, field: &str, value: Option<T>) -> Option<U> {
        self.convert(field, value, sentence::LIMIT, |value| U::try_from(value).ok())
    }
}

/// A resource that cannot be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", list(problems))]
pub struct InvalidResource {
    /// What is wrong with it; at least one.
    pub problems: Vec<Problem>,
}

impl InvalidResource {
    /// Nothing where nothing is wrong.
    pub(crate) fn unless_empty(problems: Vec<Problem>) -> Result<(), Self> {
        if problems.is_empty() { Ok(()) } else { Err(Self { problems }) }
    }
}

fn list(problems: &[Problem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
