//! A response as one buffer, for code in this process that reads or changes it.

use crate::session::outcome::Outcome;
use bytes::{Bytes, BytesMut};
use ottla_messages::writer::Part;
use ottla_system::spawn_blocking;
use std::io;
use std::os::unix::fs::FileExt;

/// The result of a request.
pub enum Answer {
    /// A response, with its length in front.
    Response(Bytes),
    /// Nothing, as for `acks=0`.
    Silence,
    /// A closed connection, for this reason.
    Close(String),
}

impl Answer {
    /// Waits for the response, and reads its records from their files.
    pub(crate) async fn of(outcome: Outcome) -> Answer {
        let parts = match outcome {
            Outcome::Answer(parts) => parts,
            Outcome::Later(rest) => rest.await,
            Outcome::Silence => return Answer::Silence,
            Outcome::Close(reason) => return Answer::Close(reason),
        };
        if !parts.iter().any(|part| matches!(part, Part::File(_))) {
            return Answer::of_parts(parts);
        }
        let joined = spawn_blocking(|| Answer::of_parts(parts)).await;
        joined.unwrap_or_else(|error| Answer::Close(error.to_string()))
    }

    /// Joins the parts of a response. This blocks if some are in files.
    pub fn of_parts(parts: Vec<Part>) -> Answer {
        join(parts).map_or_else(|error| Answer::Close(error.to_string()), Answer::Response)
    }
}

fn join(parts: Vec<Part>) -> io::Result<Bytes> {
    let mut all = BytesMut::new();
    for part in parts {
        match part {
            Part::Own(bytes) => all.unsplit(bytes),
            Part::Shared(bytes) => all.extend_from_slice(&bytes),
            Part::File(range) => {
                let from = all.len();
                all.resize(from + range.length as usize, 0);
                range.open()?.read_exact_at(&mut all[from..], range.position)?;
            }
        }
    }
    Ok(all.freeze())
}
