//! Asks the server for the types of placeholders, which decide whether a list is an array or JSON. This precedes the
//! request's pipeline, so no lock is held across the round trip.

use std::{collections::HashMap, io};

use fallible_iterator::FallibleIterator as _;
use onrush_types::Code;
use postgres_protocol::message::{backend::Message, frontend};

use super::MessageStream;
use crate::{Parameter, SqlError, SqlRequest};

/// By the text of a statement. Only statements with lists are looked up.
pub(super) type ParameterTypes<'a> = HashMap<&'a str, Vec<u32>>;

/// After an error nothing has run, and the connection must be closed.
pub(super) async fn look_up_types<'a>(
    request: &'a SqlRequest,
    stream: &mut MessageStream,
) -> Result<ParameterTypes<'a>, SqlError> {
    let mut types = ParameterTypes::new();
    for statement in &request.statements {
        if statement.parameters.iter().any(Parameter::is_list) && !types.contains_key(statement.text.as_str()) {
            types.insert(&statement.text, describe(&statement.text, stream).await?);
        }
    }
    Ok(types)
}

/// Empty for a statement that is invalid, which it may cease to be after earlier statements of its transaction.
async fn describe(text: &str, stream: &mut MessageStream) -> Result<Vec<u32>, SqlError> {
    let lost = |error: io::Error| SqlError::unavailable(format!("the connection was lost before the request: {error}"));
    frontend::parse("", text, [], &mut stream.outgoing).map_err(lost)?;
    frontend::describe(b'S', "", &mut stream.outgoing).map_err(lost)?;
    frontend::sync(&mut stream.outgoing);

    let mut types = Vec::new();
    loop {
        match stream.receive().await.map_err(lost)? {
            Message::ParameterDescription(body) => types = body.parameters().collect().map_err(lost)?,
            Message::ErrorResponse(body) => {
                let error = SqlError::from_server(&body);
                if error.code != Code::BadRequest || error.field("severity") != Some("ERROR") {
                    return Err(error);
                }
            }
            Message::ReadyForQuery(_) => return Ok(types),
            _ => {}
        }
    }
}
