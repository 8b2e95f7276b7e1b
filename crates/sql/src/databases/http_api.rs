//! `POST /sql/NAME` below `$ONRUSH_STATE_URL`, and `POST /sql` with the connection string of Neon's driver.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode, request::Parts};
use onrush_invoke::{Body, Deadline, ParentCall};
use onrush_types::{Code, DatabaseName, FunctionName, FunctionSpec, Limits};
use tokio::time::Instant;

use super::{Databases, body_reader::BodyReader};
use crate::{Caller, RequestRecord, SqlError, SqlRequest, error::json_response, request_json::parse_request};

const PATH: &str = "/v1/sql";

const CONNECTION_STRING: HeaderName = HeaderName::from_static("neon-connection-string");

/// A function gets its error up to this long before its own deadline, so that it can still respond.
const RESPONSE_TIME: Duration = Duration::from_millis(250);

impl Databases {
    /// Whether a path below `$ONRUSH_STATE_URL` is for [`Self::answer_function`].
    pub fn owns_path(path: &str) -> bool {
        path.strip_prefix(PATH).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Answers a function's request, if its spec lists the database.
    pub async fn answer_function(
        self: &Arc<Self>,
        function: &FunctionName,
        spec: &FunctionSpec,
        parent: &ParentCall,
        request: Request<Body>,
    ) -> Response<Body> {
        let (head, body) = request.into_parts();
        let outcome = self.run_for_function(function, spec, parent, &head, body).await;
        respond(&head.headers, outcome)
    }

    /// Answers a function's code that runs outside of the cluster. The API has checked its permission.
    pub async fn answer_operator(self: &Arc<Self>, name: &DatabaseName, request: Request<Body>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let deadline = Deadline::after(Limits::default().timeout);
        let outcome = async {
            let request = read_request(&self.bodies, &head, body, deadline).await?;
            self.execute(&self.find(name)?, Caller::Operator, request, deadline).await
        };
        respond(&head.headers, outcome.await)
    }

    async fn run_for_function(
        self: &Arc<Self>,
        function: &FunctionName,
        spec: &FunctionSpec,
        parent: &ParentCall,
        head: &Parts,
        body: Body,
    ) -> Result<Bytes, SqlError> {
        let started = Instant::now();
        let database = self.find(&listed_database(function, spec, head)?)?;
        // A streamed response may outlast its deadline, and a program may work between calls.
        let deadline = parent.deadline.filter(|_| !spec.limits.streaming);
        let deadline = deadline.unwrap_or_else(|| Deadline::after(spec.limits.timeout));
        let deadline = Deadline::at(deadline.instant() - RESPONSE_TIME.min(deadline.remaining() / 10));

        let request = Arc::new(read_request(&self.bodies, head, body, deadline).await?);
        let outcome =
            self.execute_shared(&database, &Caller::Function(function.name.clone()), &request, deadline).await;
        if let Some(traces) = &self.traces
            && let Some(traceparent) = head.headers.get("traceparent").or(parent.trace.as_ref())
        {
            traces.record_request(&RequestRecord {
                database: &database.name,
                function: &function.name,
                traceparent,
                request: &request,
                duration: started.elapsed(),
                error: outcome.as_ref().err(),
            });
        }
        outcome
    }
}

fn listed_database(function: &FunctionName, spec: &FunctionSpec, head: &Parts) -> Result<DatabaseName, SqlError> {
    let in_path = head.uri.path().strip_prefix(PATH).and_then(|rest| rest.strip_prefix('/'));
    let in_header = || head.headers.get(CONNECTION_STRING)?.to_str().ok()?.split('?').next()?.rsplit('/').next();
    let name = in_path.or_else(in_header).ok_or_else(|| SqlError::bad_request("expected POST sql/DATABASE"))?;

    let listed = spec.databases.iter().find(|listed| *listed == name).and_then(|name| name.parse().ok());
    let forbidden = || {
        let message = format!("{} may not use the database {name:?}: add it to its `databases`", function.name);
        SqlError::new(Code::Forbidden, message)
    };
    Ok(DatabaseName::new(function.namespace.clone(), listed.ok_or_else(forbidden)?))
}

async fn read_request(
    bodies: &BodyReader,
    head: &Parts,
    body: Body,
    deadline: Deadline,
) -> Result<SqlRequest, SqlError> {
    if head.method != Method::POST {
        return Err(SqlError::bad_request(format!("expected POST, not {}", head.method)));
    }
    let too_slow = |_| SqlError::new(Code::DeadlineExceeded, "the request's body did not arrive before the deadline");
    let body = deadline.bound(bodies.read(body)).await.map_err(too_slow)??;
    parse_request(&head.headers, &body)
}

fn respond(request_headers: &HeaderMap, outcome: Result<Bytes, SqlError>) -> Response<Body> {
    match outcome {
        Ok(results) => json_response(Body::whole(results)),
        Err(error) => {
            let mut response = error.into_response();
            // The driver reads the code of an error only with this status.
            if request_headers.contains_key(CONNECTION_STRING) {
                *response.status_mut() = StatusCode::BAD_REQUEST;
            }
            response
        }
    }
}
