//! Threads that read much of the disk, so that those that serve do not wait for it.
//!
//! What one has read is let go of by other threads, and an allocator gets such memory back when the thread that it came from
//! asks for more. Many threads that read now and then would each keep theirs: so it is one for all of a kind.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        mpsc::{self, Sender},
    },
    thread,
};

use tokio::sync::{Semaphore, oneshot};

/// Reads that are done in turn, and are with the thread at a time: enough that it has the next one when it is done with one.
const TURNS: usize = 8;

type Job = Box<dyn FnOnce() + Send>;

/// Reads, one thing after the other. Ends when it is dropped.
pub struct DiskReader {
    jobs: Sender<Job>,
    turns: Arc<Semaphore>,
}

impl DiskReader {
    /// Starts a thread of this name.
    ///
    /// # Errors
    ///
    /// The system has no thread for it.
    pub fn start(name: &str) -> io::Result<Self> {
        let (jobs, waiting) = mpsc::channel::<Job>();
        thread::Builder::new().name(name.to_owned()).spawn(move || waiting.into_iter().for_each(|job| job()))?;
        Ok(Self { jobs, turns: Arc::new(Semaphore::new(TURNS)) })
    }

    /// Does this behind what it was given before. Never blocks.
    pub fn read(&self, job: impl FnOnce() + Send + 'static) {
        #[cfg(feature = "simulation")]
        if crate::simulation::Process::current().is_some() {
            crate::task::spawn(async move { job() });
            return;
        }
        // The thread lives as long as this does.
        let _ = self.jobs.send(Box::new(job));
    }

    /// Does this when it is its turn, and gives what came of it. For what clients ask, who may be any number: who gives up
    /// before its turn leaves nothing behind, and [`DiskReader::read`] waits for few of them.
    pub async fn read_in_turn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let turn = self.turns.clone().acquire_owned().await.ok()?;
        let (tell, told) = oneshot::channel();
        self.read(move || {
            // Whoever asked may have gone.
            let _ = tell.send(work());
            drop(turn);
        });
        told.await.ok()
    }
}

/// Reads what goes elsewhere as it is: to an archive, or to another replica with a snapshot.
pub(crate) async fn reading<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    static READER: OnceLock<DiskReader> = OnceLock::new();
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::Process::current() {
        process.until_read().await;
        return work();
    }
    let reader = match READER.get() {
        Some(reader) => reader,
        // Of two that start one, one ends again.
        None => {
            let started = DiskReader::start("bulk-reader")?;
            READER.get_or_init(|| started)
        }
    };
    let (done, result) = oneshot::channel();
    reader.read(move || {
        // Nobody waits for it any more where this fails.
        let _ = done.send(work());
    });
    result.await.map_err(io::Error::other)?
}
