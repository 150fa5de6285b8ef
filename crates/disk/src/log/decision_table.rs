//! Decisions that are written as tables: one column for each fact, and one named row for each case.
//!
//! Unlike the arms of a `match`, the rows must not overlap. So each can be read alone, and their order means nothing.

/// One case of a decision.
pub(crate) struct Row<Facts, Outcome> {
    #[cfg(test)]
    pub name: &'static str,
    pub applies: fn(&Facts) -> bool,
    pub outcome: Outcome,
}

pub(crate) struct Table<Facts: 'static, Outcome: 'static>(pub &'static [Row<Facts, Outcome>]);

/// Builds a `Table`. The first line names fields of the facts, and each row has a pattern for each of them.
macro_rules! table {
    (@applies [$($field:ident),+] [$($cell:pat),+]) => {
        |facts| matches!(($(facts.$field),+), ($($cell),+))
    };
    ($fields:tt $($name:literal $cells:tt => $outcome:expr,)+) => {
        Table(&[$($crate::log::decision_table::Row {
            #[cfg(test)]
            name: $name,
            applies: table!(@applies $fields $cells),
            outcome: $outcome,
        }),+])
    };
}
pub(crate) use table;

impl<Facts, Outcome: Copy> Table<Facts, Outcome> {
    pub fn decide(&self, facts: &Facts) -> Outcome {
        let row = self.0.iter().find(|row| (row.applies)(facts));
        row.expect("the table has a row for all possible facts").outcome
    }
}

#[cfg(test)]
impl<Facts: std::fmt::Debug, Outcome> Table<Facts, Outcome> {
    /// Checks that exactly one row applies to each of these inputs, and that each row applies to some input.
    pub fn assert_complete(&self, possible: &[Facts]) {
        for facts in possible {
            let rows = Vec::from_iter(self.0.iter().filter(|row| (row.applies)(facts)).map(|row| row.name));
            assert_eq!(rows.len(), 1, "{rows:?} apply to {facts:?}");
        }
        for row in self.0 {
            assert!(possible.iter().any(row.applies), "no input reaches {:?}", row.name);
        }
    }
}

/// Calls `build` once for each combination of its choices. It must always ask for the same numbers of choices.
#[cfg(test)]
pub(crate) fn combinations<T>(build: impl Fn(&mut dyn FnMut(usize) -> usize) -> T) -> impl Iterator<Item = T> {
    (0..).map_while(move |mut number: usize| {
        let built = build(&mut |choices| {
            let choice = number % choices;
            number /= choices;
            choice
        });
        (number == 0).then_some(built)
    })
}
