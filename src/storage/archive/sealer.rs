//! The single thread that packs, compresses and encrypts objects, and does the reverse. It reuses its buffers; if any
//! idle thread did this work, each would retain as much memory.

use std::{
    sync::{OnceLock, mpsc},
    thread,
};

use tokio::sync::oneshot;

use crate::sealed::Tools;

type Work = Box<dyn FnOnce(&mut Tools) + Send>;

static THREAD: OnceLock<Option<mpsc::Sender<Work>>> = OnceLock::new();

#[cfg(feature = "simulation")]
thread_local! {
    /// The tools of a thread that seals its own objects.
    static TOOLS: std::cell::RefCell<Option<Tools>> = const { std::cell::RefCell::new(None) };
}

/// Makes the current thread do its own sealing and opening from now on, because a simulation must control the order of
/// events.
#[cfg(feature = "simulation")]
pub fn seal_here() {
    TOOLS.set(Some(Tools::default()));
}

/// Runs `work` on the sealer thread, one job at a time. Returns `None` if the thread cannot be started.
pub(crate) async fn on_its_thread<T: Send + 'static>(work: impl FnOnce(&mut Tools) -> T + Send + 'static) -> Option<T> {
    #[cfg(feature = "simulation")]
    if TOOLS.with_borrow(Option::is_some) {
        return TOOLS.with_borrow_mut(|tools| tools.as_mut().map(work));
    }
    let (done, result) = oneshot::channel();
    let work: Work = Box::new(move |tools| {
        // This fails only if the caller has stopped waiting.
        let _ = done.send(work(tools));
    });
    THREAD.get_or_init(start).as_ref()?.send(work).ok()?;
    result.await.ok()
}

fn start() -> Option<mpsc::Sender<Work>> {
    let (sender, works) = mpsc::channel::<Work>();
    let run = move || {
        let mut tools = Tools::default();
        works.into_iter().for_each(|work| work(&mut tools));
    };
    thread::Builder::new().name("archive".to_owned()).spawn(run).ok().map(|_| sender)
}
