//! Dedicated threads for bulk disk reads, so that serving threads do not wait for the disk.
//!
//! Other threads free the buffers that a reader allocates, and the allocator reclaims such memory when the allocating
//! thread asks for more. Many occasional readers would each retain theirs, so there is one thread per kind of read.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        mpsc::{self, Sender},
    },
    thread,
};

use tokio::sync::{Semaphore, oneshot};

/// The maximum number of `read_in_turn` jobs handed to the thread: enough that the next is ready when it finishes one.
const TURNS: usize = 8;

type Job = Box<dyn FnOnce() + Send>;

/// A thread that runs reads sequentially. Ends when this is dropped.
pub struct DiskReader {
    jobs: Sender<Job>,
    turns: Arc<Semaphore>,
}

impl DiskReader {
    /// Starts a thread of this name.
    ///
    /// # Errors
    ///
    /// The system cannot create the thread.
    pub fn start(name: &str) -> io::Result<Self> {
        let (jobs, waiting) = mpsc::channel::<Job>();
        thread::Builder::new().name(name.to_owned()).spawn(move || waiting.into_iter().for_each(|job| job()))?;
        Ok(Self { jobs, turns: Arc::new(Semaphore::new(TURNS)) })
    }

    /// Queues `job` after the earlier ones. Never blocks.
    pub fn read(&self, job: impl FnOnce() + Send + 'static) {
        #[cfg(feature = "simulation")]
        if crate::simulation::Process::current().is_some() {
            crate::task::spawn(async move { job() });
            return;
        }
        // The thread lives as long as this does.
        let _ = self.jobs.send(Box::new(job));
    }

    /// Waits for a turn, runs `work` and returns its result. For client requests, whose number is unbounded: a caller
    /// that gives up before its turn leaves nothing queued, and [`DiskReader::read`] waits behind only a few of them.
    pub async fn read_in_turn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let turn = self.turns.clone().acquire_owned().await.ok()?;
        let (tell, told) = oneshot::channel();
        self.read(move || {
            // The caller may have given up.
            let _ = tell.send(work());
            drop(turn);
        });
        told.await.ok()
    }
}

/// Runs a read of data that is forwarded unchanged: to an archive, or to another replica with a snapshot.
pub(crate) async fn reading<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    static READER: OnceLock<DiskReader> = OnceLock::new();
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::Process::current() {
        process.until_read().await;
        return work();
    }
    let reader = match READER.get() {
        Some(reader) => reader,
        // If two callers race to start the thread, the extra one ends again.
        None => {
            let started = DiskReader::start("bulk-reader")?;
            READER.get_or_init(|| started)
        }
    };
    let (done, result) = oneshot::channel();
    reader.read(move || {
        // This fails only if the caller has stopped waiting.
        let _ = done.send(work());
    });
    result.await.map_err(io::Error::other)?
}
