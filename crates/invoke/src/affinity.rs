//! Session affinity: how a request names the process that has its session. Pure.
//!
//! The route travels with the client, so gateways share no state. It is a tag in front of the session id that the
//! function has issued, like HAProxy's cookie prefix, and also a cookie of its own, for functions that send the id
//! elsewhere. Functions see neither.

use std::fmt;

use http::{
    HeaderMap, HeaderValue,
    header::{COOKIE, Entry, SET_COOKIE},
};
use onrush_types::{Affinity, FunctionName, NodeId, stable_hash};

use crate::headers::split_cookies;

/// Begins a tag, which ends with [`TAG_END`].
const TAG_START: &str = "onrush.";
const TAG_END: char = '~';

/// A process of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessRoute {
    /// The node.
    pub node: NodeId,
    /// A random number of the process.
    pub process: u32,
}

/// Where a request of a session belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionRoute {
    /// To the process that has issued the session id.
    Process(ProcessRoute),
    /// The client has chosen the id; this is its hash.
    Key(u64),
}

/// The affinity of one function.
#[derive(Debug, Clone, Copy)]
pub struct SessionAffinity<'a> {
    /// Where its session ids are.
    pub affinity: &'a Affinity,
    /// Names its own cookie.
    pub function: &'a FunctionName,
}

/// What [`SessionAffinity::untag_request`] has found.
#[derive(Debug)]
pub struct RequestSession {
    /// None for a request without a session.
    pub route: Option<SessionRoute>,
    cookie_route: Option<ProcessRoute>,
    /// The session id, if the client sends it without a tag.
    untagged_id: Option<String>,
}

impl fmt::Display for ProcessRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{TAG_START}{:x}.{:x}{TAG_END}", self.node.0, self.process)
    }
}

/// The route of a tagged value, and the value without the tag.
fn split_tag(value: &str) -> Option<(ProcessRoute, &str)> {
    let (tag, rest) = value.strip_prefix(TAG_START)?.split_once(TAG_END)?;
    let (node, process) = tag.split_once('.')?;
    let node = NodeId(u64::from_str_radix(node, 16).ok()?);
    Some((ProcessRoute { node, process: u32::from_str_radix(process, 16).ok()? }, rest))
}

/// The value of a cookie if it has this name, without an opening quote.
fn value_of<'c>(cookie: &'c [u8], name: &str) -> Option<&'c str> {
    let value = str::from_utf8(cookie.strip_prefix(name.as_bytes())?.strip_prefix(b"=")?).ok()?;
    Some(value.trim_prefix('"'))
}

/// The text with its last bytes, `old`, replaced by `new`.
fn replace_end(text: &[u8], old: &str, new: &str) -> Vec<u8> {
    [&text[..text.len() - old.len()], new.as_bytes()].concat()
}

impl SessionAffinity<'_> {
    /// Where a request belongs; none if it has no session.
    pub fn route(&self, headers: &HeaderMap) -> Option<SessionRoute> {
        self.read(headers).route
    }

    fn read(&self, headers: &HeaderMap) -> RequestSession {
        let cookie = |name: &str| split_cookies(headers).find_map(|cookie| value_of(cookie, name));
        let id = match self.affinity {
            Affinity::Cookie(name) => cookie(name),
            Affinity::Header(name) => headers.get(name).and_then(|value| value.to_str().ok()),
        };
        let tagged_route = id.and_then(split_tag).map(|(route, _)| route);
        let untagged_id = id.filter(|id| !id.is_empty() && tagged_route.is_none());
        let cookie_route = cookie(&self.cookie_name()).and_then(split_tag).map(|(route, _)| route);

        let key = untagged_id.map(|id| SessionRoute::Key(stable_hash(id.bytes())));
        let route = tagged_route.or(cookie_route).map(SessionRoute::Process).or(key);
        RequestSession { route, cookie_route, untagged_id: untagged_id.map(str::to_owned) }
    }

    fn cookie_name(&self) -> String {
        format!("onrush-affinity.{}", self.function)
    }

    /// Removes the route from a request.
    pub fn untag_request(&self, headers: &mut HeaderMap) -> RequestSession {
        let session = self.read(headers);
        if let Affinity::Header(name) = self.affinity
            && let Some(value) = headers.get_mut(name)
            && let Some((_, id)) = value.to_str().ok().and_then(split_tag)
            && let Ok(id) = HeaderValue::from_bytes(id.as_bytes())
        {
            *value = id;
        }

        let own_name = self.cookie_name();
        let kept = split_cookies(headers).filter(|cookie| value_of(cookie, &own_name).is_none()).map(|cookie| {
            let Affinity::Cookie(name) = self.affinity else { return cookie.to_vec() };
            let tagged = value_of(cookie, name).and_then(|value| Some((value, split_tag(value)?.1)));
            tagged.map_or_else(|| cookie.to_vec(), |(value, id)| replace_end(cookie, value, id))
        });
        match HeaderValue::from_bytes(&kept.collect::<Vec<_>>().join(&b"; "[..])) {
            Ok(line) if !line.is_empty() => headers.insert(COOKIE, line),
            Ok(_) | Err(_) => headers.remove(COOKIE),
        };
        session
    }

    /// Adds the route of the process that has sent a response.
    pub fn tag_response(&self, session: &RequestSession, route: ProcessRoute, headers: &mut HeaderMap) {
        let name = match self.affinity {
            Affinity::Cookie(_) => SET_COOKIE.as_str(),
            Affinity::Header(name) => name,
        };
        if let Ok(Entry::Occupied(mut values)) = headers.try_entry(name) {
            for value in values.iter_mut() {
                if let Some(tagged) = self.tag_value(session, route, value) {
                    *value = tagged;
                }
            }
        }

        let is_routed = session.cookie_route == Some(route) || matches!(session.route, Some(SessionRoute::Key(_)));
        if !is_routed {
            let cookie = format!("{}={route}; Path=/; HttpOnly; SameSite=Lax", self.cookie_name());
            if let Ok(cookie) = HeaderValue::try_from(cookie) {
                headers.append(SET_COOKIE, cookie);
            }
        }
    }

    /// None if the header has no session id, deletes it, or repeats an id that the client sends without a tag.
    fn tag_value(&self, session: &RequestSession, route: ProcessRoute, header: &HeaderValue) -> Option<HeaderValue> {
        let (rest, id) = match self.affinity {
            Affinity::Cookie(name) => {
                value_of(header.as_bytes(), name).and_then(|it| Some((it, it.split(';').next()?)))?
            }
            Affinity::Header(_) => header.to_str().ok().map(|id| (id, id))?,
        };
        if id.trim_matches('"').is_empty() || session.untagged_id.as_deref() == Some(id) {
            return None;
        }
        HeaderValue::from_bytes(&replace_end(header.as_bytes(), rest, &format!("{route}{rest}"))).ok()
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    const ROUTE: ProcessRoute = ProcessRoute { node: NodeId(10), process: 255 };
    const OWN_COOKIE: &str = "set-cookie: onrush-affinity.shop.default=onrush.a.ff~; Path=/; HttpOnly; SameSite=Lax";

    fn parse(lines: &[&str]) -> HeaderMap {
        let pairs = lines.iter().map(|line| line.split_once(": ").unwrap());
        pairs
            .map(|(name, value)| {
                (name.parse::<HeaderName>().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())
            })
            .collect()
    }

    /// The route of the request, what the function sees of it, and what the client sees of the response.
    fn exchange(
        affinity: &Affinity,
        request: &[&str],
        response: &[&str],
    ) -> (Option<SessionRoute>, HeaderMap, HeaderMap) {
        let function = FunctionName::new("default".parse().unwrap(), "shop".parse().unwrap());
        let affinity = SessionAffinity { affinity, function: &function };
        let mut request = parse(request);
        let mut response = parse(response);
        let session = affinity.untag_request(&mut request);
        affinity.tag_response(&session, ROUTE, &mut response);
        (session.route, request, response)
    }

    #[test]
    fn a_session_cookie_carries_its_route_and_the_function_sees_it_unchanged() {
        let affinity = Affinity::Cookie("sid".to_owned());
        let issued = ["set-cookie: sid=\"a b\"; Path=/", "set-cookie: sidecar=1", "set-cookie: sid=; Max-Age=0"];
        let tagged = ["set-cookie: sid=\"onrush.a.ff~a b\"; Path=/", issued[1], issued[2], OWN_COOKIE];
        assert_eq!(exchange(&affinity, &[], &issued), (None, parse(&[]), parse(&tagged)));

        let request = ["cookie: a=é; sid=\"onrush.a.ff~a b\"; onrush-affinity.shop.default=onrush.a.ff~"];
        let seen = parse(&["cookie: a=é; sid=\"a b\""]);
        assert_eq!(exchange(&affinity, &request, &[]), (Some(SessionRoute::Process(ROUTE)), seen, parse(&[])));
    }

    #[test]
    fn a_session_header_carries_its_route_which_overrides_the_cookie() {
        let affinity = Affinity::Header("Mcp-Session-Id".to_owned());
        let request = ["mcp-session-id: onrush.a.ff~1", "cookie: onrush-affinity.shop.default=onrush.1.1~"];
        let (route, seen, response) = exchange(&affinity, &request, &["mcp-session-id: 1"]);
        assert_eq!((route, seen), (Some(SessionRoute::Process(ROUTE)), parse(&["mcp-session-id: 1"])));
        assert_eq!(response, parse(&[request[0], OWN_COOKIE]));
    }

    #[test]
    fn an_id_that_the_client_has_chosen_is_hashed_and_stays_as_it_is() {
        let chosen = ["x-user: ada"];
        let key = Some(SessionRoute::Key(stable_hash(*b"ada")));
        let affinity = Affinity::Header("x-user".to_owned());
        assert_eq!(exchange(&affinity, &chosen, &chosen), (key, parse(&chosen), parse(&chosen)));
    }
}
