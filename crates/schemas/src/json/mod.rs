//! JSON Schema, from draft 4 to 2020-12.
//!
//! A text becomes a `tree`. The `compiler` turns the trees of a schema and its dependencies into one `graph`, in which
//! references are edges and the drafts no longer differ. A `comparison` says what one node needs to read others, and
//! the `solver` follows those needs through both graphs. Only code on trees is recursive, because only their depth is
//! limited: references can form chains of any length, and cycles. The `validation` of a record counts its own depth.

mod comparison;
mod compiler;
mod containers;
mod decimal;
mod graph;
mod patterns;
mod references;
mod report;
mod scalars;
mod solver;
#[cfg(test)]
mod tests;
mod tree;
mod validation;

use crate::limits::excerpt;
use crate::{Budget, Direction, Error, Incompatibility, Source, input};
use comparison::Comparison;
use graph::Graph;
use references::Resolver;
pub(crate) use tree::Tokens;
use tree::{Json, Style};

/// A JSON Schema with its references resolved.
pub(crate) struct JsonSchema {
    document: Json,
    graph: Graph,
    /// A hash of the document and its dependencies.
    digest: u64,
}

impl JsonSchema {
    pub(crate) fn parse(source: Source, budget: &Budget) -> Result<Self, Error> {
        let mut parser = tree::Parser::new("schema", budget);
        let document = parser.parse(source.text)?;
        let mut dependencies = Vec::new();
        for dependency in source.dependencies {
            dependencies.push((dependency.name, parser.parse(dependency.text)?));
        }
        let resolver = Resolver::new(&document, &dependencies, budget)?;
        let graph = compiler::compile(&resolver, source.origin, budget)?;
        let digest = tree::digest(&(&document, &dependencies));
        Ok(JsonSchema {
            document,
            graph,
            digest,
        })
    }

    pub(crate) fn text(&self) -> String {
        self.document.print(Style::Original)
    }

    pub(crate) fn normalized(&self) -> String {
        self.document.print(Style::Sorted)
    }

    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        direction: Direction,
        budget: &Budget,
    ) -> Result<Vec<Incompatibility>, Error> {
        if self.digest == writer.digest {
            return Ok(Vec::new());
        }
        let patterns = patterns::Patterns::new(budget);
        let comparison = Comparison {
            reader: &self.graph,
            writer: &writer.graph,
            swapped: false,
            patterns: &patterns,
            budget,
        };
        Ok(report::explain(&solver::solve(comparison)?, direction))
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, Error> {
        input::check_size(payload.len())?;
        Ok(Tokens::of_record(payload)?.collect())
    }

    pub(crate) fn encode(&self, json: &str, budget: &Budget) -> Result<Vec<u8>, Error> {
        let value = tree::Parser::new("record", budget).parse(json)?;
        validation::validate(&self.graph, &value, budget)?;
        // The text may have a name twice, and only the last value was checked.
        Ok(value.print(Style::Original).into())
    }
}

/// The steps that it costs to look up a name, which may be very long.
fn lookup_steps(name: &str) -> usize {
    2 + name.len() / 128
}
