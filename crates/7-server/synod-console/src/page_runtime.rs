//! [`PageRuntime`]: the runtime of all pages.
//!
//! Each page runs on its own thread, and ends when its browser leaves. The tasks that it has spawned must
//! go on, because the router's tasks also send the writes of other clients.

use std::io;
use std::sync::Mutex;

use synod_base::lock;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Its thread starts with the first page, and ends when this is dropped.
#[derive(Default)]
pub(super) struct PageRuntime(Mutex<Option<(Handle, oneshot::Sender<()>)>>);

impl PageRuntime {
    pub fn handle(&self) -> io::Result<Handle> {
        let mut started = lock(&self.0);
        if let Some((handle, _)) = &*started {
            return Ok(handle.clone());
        }
        let (alive, dropped) = oneshot::channel::<()>();
        let (sender, built) = std::sync::mpsc::sync_channel(1);
        // A runtime must not be dropped on an async thread, so it is built on its own.
        std::thread::Builder::new().name("synod-console".into()).spawn(move || {
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    drop(sender.send(Ok(runtime.handle().clone())));
                    let _is_dropped = runtime.block_on(dropped);
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        })?;
        let handle = built.recv().map_err(io::Error::other)??;
        *started = Some((handle.clone(), alive));
        Ok(handle)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_task_outlives_the_page_that_has_spawned_it() {
        let (runtime, (sender, done)) = (PageRuntime::default(), std::sync::mpsc::channel());
        runtime.handle().unwrap().block_on(async {
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(10)).await;
                sender.send(()).unwrap();
            });
        });
        assert_eq!(done.recv(), Ok(()));
    }
}
