//! The end of a call's work, which may come after its caller has gone or has got the response.

use std::fmt;

use onrush_invoke::InvokeError;
use onrush_types::Code;
use parking_lot::Mutex;

/// The status of a call's response, or the code of its error.
pub type CallAnswer = Result<u16, Code>;

/// What a runtime tells the worker about a call whose caller no longer waits.
#[derive(Default)]
pub struct CallEnd(Mutex<EndState>);

#[derive(Default)]
struct EndState {
    answer: Option<CallAnswer>,
    has_ended: bool,
    observer: Option<Box<dyn FnOnce() + Send>>,
}

impl CallEnd {
    /// A runtime calls this with an answer that may reach no caller, before it drops the call's permit.
    pub fn record_answer(&self, answer: Result<http::StatusCode, &InvokeError>) {
        self.0.lock().answer.get_or_insert(answer.map(|status| status.as_u16()).map_err(|error| error.code));
    }

    /// What [`Self::record_answer`] has got.
    pub fn answer(&self) -> Option<CallAnswer> {
        self.0.lock().answer
    }

    /// The call's permit is dropped.
    pub fn finish(&self) {
        let mut state = self.0.lock();
        state.has_ended = true;
        let observer = state.observer.take();
        drop(state);
        observer.into_iter().for_each(|observer| observer());
    }

    /// Runs `observer` when the call's work has ended, or now if it has. A call has one observer.
    pub fn observe(&self, observer: impl FnOnce() + Send + 'static) {
        let mut state = self.0.lock();
        if state.has_ended {
            drop(state);
            return observer();
        }
        state.observer = Some(Box::new(observer));
    }
}

impl fmt::Debug for CallEnd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("CallEnd").field(&self.answer()).finish()
    }
}
