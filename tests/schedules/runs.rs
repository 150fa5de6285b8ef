//! Runs many schedules of each model on all cores.

use crate::Model;
use crate::pace::Pace;
use crate::scene::Scene;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// When to stop.
pub enum Extent {
    /// The default number of schedules of each model.
    Default,
    /// This number of schedules for each model.
    Seeds(u64),
    /// Runs schedules until this time is over.
    Time(Duration),
}

/// Stack size of a task. Tasks keep batches and paths on the stack, and debug builds need a lot of it.
const STACK: usize = 1 << 20;

/// Runs one schedule. Returns `false` if it failed; the reason has been printed then.
fn holds(model: &Model, seed: u64) -> bool {
    let scene = Arc::new(Scene::new(model.name, seed));
    let run = model.run;
    let in_thread = scene.clone();
    let schedule = move || {
        let time = in_thread.time.clone();
        let _entered = time.enter();
        let mut config = shuttle::Config::new();
        config.stack_size = STACK;
        config.silence_warnings = true;
        config.failure_persistence = shuttle::FailurePersistence::None;
        shuttle::Runner::new(Pace::new(seed), config).run(move || run(&in_thread));
    };
    // Uses a new thread to reset the standard library's thread-local state, such as hash seeds.
    let held = thread::spawn(schedule).join().is_ok();
    scene.remove();
    held
}

pub fn run(models: &[&Model], from: u64, extent: &Extent) -> ExitCode {
    let mut failed = Vec::new();
    for model in models {
        let began = Instant::now();
        let (done, wrong) = run_model(model, from, extent, models.len());
        println!(
            "schedules of {}: {done} in {:.1} s",
            model.name,
            began.elapsed().as_secs_f64()
        );
        failed.extend(wrong.map(|seed| (model.name, seed)));
    }
    for (name, seed) in &failed {
        println!("{name} failed with seed {seed}. Again: cargo schedules --model {name} --seed {seed}");
    }
    if failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs schedules of one model until one fails. Returns their number and the seed that failed.
fn run_model(model: &Model, from: u64, extent: &Extent, models: usize) -> (u64, Option<u64>) {
    let next = AtomicU64::new(from);
    let done = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let failed = Mutex::new(None::<u64>);
    let began = Instant::now();
    let work = || {
        while !stop.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            let ends = match extent {
                Extent::Default => seed >= from + model.default_seeds,
                Extent::Seeds(count) => seed >= from + count,
                Extent::Time(time) => began.elapsed() >= *time / models as u32,
            };
            if ends {
                return;
            }
            if !holds(model, seed) {
                stop.store(true, Ordering::Relaxed);
                let mut failed = failed.lock().expect("nobody panics with it");
                *failed = Some(failed.map_or(seed, |known| known.min(seed)));
            }
            done.fetch_add(1, Ordering::Relaxed);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    (done.into_inner(), failed.into_inner().expect("nobody panics with it"))
}
