//! DNS for the names that a pattern of `egress` allows. All of them have the same address in the sandbox; the node
//! reads the name again from the connection. So clients work that know no proxy, such as those of Node.js.

use std::{net::Ipv4Addr, sync::Arc};

use onrush_sandbox::PATTERN_ADDRESS;
use tokio::net::UdpSocket;

use super::ProgramEgress;

const HEADER_BYTES: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];
const NAME_ERROR: u8 = 3;

/// Answers queries until the future is dropped.
pub(super) async fn serve(socket: UdpSocket, egress: Arc<ProgramEgress>) {
    let mut query = [0; 512];
    while let Ok((length, client)) = socket.recv_from(&mut query).await {
        let address_of = |name: &str| egress.allows_web_host(name).then_some(PATTERN_ADDRESS);
        if let Some(response) = respond(&query[..length], address_of) {
            // The client repeats its query.
            socket.send_to(&response, client).await.ok();
        }
    }
}

/// The response to the first question of a query (RFC 1035, section 4.1). None if the query is malformed.
fn respond(query: &[u8], address_of: impl Fn(&str) -> Option<Ipv4Addr>) -> Option<Vec<u8>> {
    let mut labels = Vec::new();
    let mut rest = query.get(HEADER_BYTES..)?;
    while let (length @ 1.., after) = rest.split_first().map(|(length, after)| (usize::from(*length), after))? {
        let (label, after) = after.split_at_checked(length)?;
        labels.push(str::from_utf8(label).ok()?);
        rest = after;
    }
    // The root's label, the type and the class.
    let question = query.get(HEADER_BYTES..query.len() - rest.len() + 5)?;
    let address = address_of(&labels.join("."));
    let answer = address.filter(|_| rest[1..3] == TYPE_A);

    let code = if address.is_some() { 0 } else { NAME_ERROR };
    // A response with recursion available, one question, and no or one answer.
    let header = [query[0], query[1], 0x81, 0x80 | code, 0, 1, 0, u8::from(answer.is_some()), 0, 0, 0, 0];
    let mut response = [&header, question].concat();
    if let Some(address) = answer {
        // The name of the question, type A, class IN, valid for a minute, four bytes.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4]);
        response.extend(address.octets());
    }
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_that_is_cut_off_gets_no_response() {
        let query = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x01a\x07example\0\0\x01\0\x01";
        let address_of = |name: &str| (name == "a.example").then_some(PATTERN_ADDRESS);
        assert!(respond(query, address_of).unwrap().ends_with(&PATTERN_ADDRESS.octets()));
        assert!((0..query.len()).all(|length| respond(&query[..length], address_of).is_none()));
    }
}
