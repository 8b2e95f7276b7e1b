//! The protocol to which a client wants to change its connection. It is read once for each call.

use http::{HeaderMap, HeaderValue, Method, header::UPGRADE};
use onrush_invoke::InvokeError;
use onrush_types::Code;

/// A protocol that a function can serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UpgradeOffer {
    /// As the client has spelled it.
    pub(crate) protocol: HeaderValue,
}

impl UpgradeOffer {
    /// Offers of other HTTP versions or of TLS concern the connection itself and may be ignored (RFC 9110, section
    /// 7.8): curl and Apache's client send them with ordinary requests.
    pub(crate) fn read(headers: &HeaderMap) -> Option<Self> {
        let offers = headers.get_all(UPGRADE).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        let concerns_connection = |offer: &[u8]| {
            let name = offer.split(|byte| *byte == b'/').next().unwrap_or_default();
            [&b""[..], b"h2", b"h2c", b"http", b"tls"].iter().any(|known| name.eq_ignore_ascii_case(known))
        };
        let offer = offers.map(<[u8]>::trim_ascii).find(|offer| !concerns_connection(offer))?;
        Some(Self { protocol: HeaderValue::from_bytes(offer).ok()? })
    }

    pub(crate) fn is_websocket(&self) -> bool {
        self.protocol.as_bytes().eq_ignore_ascii_case(b"websocket")
    }
}

/// Refuses `CONNECT`, and upgrades that the function cannot serve. Only those to WebSockets, because other clients
/// can use an ordinary reply.
pub(crate) fn refuse_other_protocols(method: &Method, offer: Option<&UpgradeOffer>) -> Result<(), InvokeError> {
    let why = if *method == Method::CONNECT {
        "the method CONNECT is not supported: the gateway calls functions and is not a proxy"
    } else if offer.is_some_and(UpgradeOffer::is_websocket) {
        "upgrades to websocket need a function that is an HTTP server, and a request without a body; use ordinary \
         requests, streams or server-sent events instead"
    } else {
        return Ok(());
    };
    Err(InvokeError::refused(Code::BadRequest, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &[&'static str]) -> Option<UpgradeOffer> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(UPGRADE, HeaderValue::from_static(line));
        }
        UpgradeOffer::read(&headers)
    }

    #[test]
    fn websockets_and_tunnels_are_refused_and_other_offers_ignored() {
        let check = |offer| refuse_other_protocols(&Method::GET, read(&[offer]).as_ref());
        assert!(check("websocket").unwrap_err().message().contains("websocket"));
        refuse_other_protocols(&Method::CONNECT, None).unwrap_err();
        for offer in ["H2C", "TLS/1.2", "TLS/1.2, HTTP/1.1", "echo", ""] {
            assert!(check(offer).is_ok(), "{offer}");
        }
    }

    #[test]
    fn an_upgrade_that_concerns_the_connection_itself_is_ignored() {
        for (lines, expected) in [
            (&["websocket"][..], Some("websocket")),
            (&["h2c, WebSocket ,x"], Some("WebSocket")),
            (&["TLS/1.3", "http/2.0", "echo/1"], Some("echo/1")),
            (&["TLS/1.2, h2,,h2c"], None),
            (&[], None),
        ] {
            assert_eq!(read(lines).map(|offer| offer.protocol), expected.map(HeaderValue::from_static), "{lines:?}");
        }
    }
}
