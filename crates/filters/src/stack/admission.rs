//! The filters that can refuse a request, in their order.

use std::time::Duration;

use onrush_types::Qualifier;

use super::FilterStack;
use crate::{
    FilterRejection, FilterRequest,
    filter::{
        Filter,
        auth::AuthFilter,
        concurrency_limit::{ConcurrencyLimit, ConcurrencyPermit},
        ip_allow::IpAllow,
        rate_limit::RateLimit,
    },
};

/// What the filters set for an admitted request.
#[derive(Debug, Default)]
pub struct Admitted<'a> {
    /// The permit of `concurrency-limit`; held until the reply's last byte.
    pub permit: Option<ConcurrencyPermit>,
    /// Maximum size of the request's body in bytes.
    pub body_limit: Option<u64>,
    /// Maximum time for the call.
    pub timeout: Option<Duration>,
    /// The version to call instead of the route's.
    pub qualifier: Option<&'a Qualifier>,
}

/// Adds the name of the filter `F` to a refusal.
fn attribute_to<F: Filter, T, E: Into<FilterRejection>>(outcome: Result<T, E>) -> Result<T, FilterRejection> {
    outcome.map_err(|stop| stop.into().by(F::NAME))
}

impl FilterStack {
    /// Runs the filters that can refuse a request, except `waiting-room`. None of its body has been read at this point.
    ///
    /// # Errors
    /// The response, if the request ends here.
    pub fn admit(&self, passing: FilterRequest<'_>) -> Result<Admitted<'_>, FilterRejection> {
        self.check_client(passing)?;
        self.reserve(passing)
    }

    /// The first half of [`Self::admit`]: the filters before `redirect` and `waiting-room`.
    ///
    /// # Errors
    /// The response, if the request ends here.
    pub fn check_client(&self, passing: FilterRequest<'_>) -> Result<(), FilterRejection> {
        self.try_with_inherited(|stack| stack.check_address(&passing))?;
        if let Some(response) = self.cors.as_ref().and_then(|cors| cors.answer_preflight(passing.parts)) {
            return Err(FilterRejection::Answered(Box::new(response)));
        }
        self.try_with_inherited(|stack| stack.check_caller(&passing))
    }

    /// The second half of [`Self::admit`]: the limits of the call, and its version.
    ///
    /// # Errors
    /// The refusal of `concurrency-limit`.
    pub fn reserve(&self, passing: FilterRequest<'_>) -> Result<Admitted<'_>, FilterRejection> {
        if let Some(retry) = &self.retry {
            retry.record_call();
        }

        let qualifier = self.canary.as_ref().and_then(|canary| canary.choose(&passing));
        let mut admitted = Admitted { qualifier, ..Admitted::default() };
        self.try_with_inherited(|stack| stack.add_limits(&mut admitted))?;
        Ok(admitted)
    }

    /// Runs a step for the route's own filters, then for the inherited ones.
    fn try_with_inherited(
        &self,
        mut step: impl FnMut(&Self) -> Result<(), FilterRejection>,
    ) -> Result<(), FilterRejection> {
        step(self)?;
        self.inherited.iter().try_for_each(|other| step(&other.filters).map_err(|refusal| other.explain(refusal)))
    }

    fn check_address(&self, passing: &FilterRequest<'_>) -> Result<(), FilterRejection> {
        let Some(ip_allow) = &self.ip_allow else { return Ok(()) };
        attribute_to::<IpAllow, _, _>(ip_allow.check(passing.client, passing.proxy))
    }

    fn check_caller(&self, passing: &FilterRequest<'_>) -> Result<(), FilterRejection> {
        let rate_limit = self.rate_limit.as_deref();
        if let Some(limit) = rate_limit.filter(|limit| limit.runs_before_auth()) {
            attribute_to::<RateLimit, _, _>(limit.check(passing, None))?;
        }
        let authenticate =
            |auth: &AuthFilter| attribute_to::<AuthFilter, _, _>(auth.authenticate(&passing.parts.headers));
        let caller = self.auth.as_deref().map(authenticate).transpose()?;
        if let Some(limit) = rate_limit.filter(|limit| !limit.runs_before_auth()) {
            attribute_to::<RateLimit, _, _>(limit.check(passing, caller))?;
        }
        Ok(())
    }

    fn add_limits(&self, admitted: &mut Admitted<'_>) -> Result<(), FilterRejection> {
        if let Some(limit) = &self.concurrency_limit {
            let permit = attribute_to::<ConcurrencyLimit, _, _>(limit.try_acquire())?;
            admitted.permit = Some(permit.together_with(admitted.permit.take()));
        }
        if let Some(limit) = &self.body_limit {
            admitted.body_limit = Some(admitted.body_limit.unwrap_or(u64::MAX).min(limit.max_bytes));
        }
        if let Some(timeout) = &self.timeout {
            admitted.timeout = Some(admitted.timeout.unwrap_or(Duration::MAX).min(timeout.after));
        }
        Ok(())
    }
}
