//! Tests of a single log, including crashes and damaged files.

mod appending;
mod compacting;
mod damage;
mod doubts;
mod folders;
mod golden;
mod histories;
mod idle;
mod manifests;
mod noise;
mod producing;
mod retaining;
mod swapping;
mod together;
mod world;
