//! Pages of the catalog's lists, which are ordered by namespace and name.

use onrush_proto::Message;
use onrush_types::Label;

use crate::{ApiError, parse};

/// Clients accept messages of 4 MiB by default.
const MAX_PAGE_BYTES: usize = 3 << 20;

/// The part of a list that a client asks for.
pub(super) struct PageRequest {
    /// 0 stands for all entries.
    pub(super) page_size: u32,
    /// `NAME.NAMESPACE` of the last entry before the page.
    pub(super) page_token: String,
}

impl PageRequest {
    /// The messages of the page, and the token of the next one. `key` returns an entry's namespace and name.
    pub(super) fn select<T, M: Message>(
        &self,
        entries: &[T],
        key: impl Fn(&T) -> (&Label, &Label),
        encode: impl Fn(&T) -> M,
    ) -> Result<(Vec<M>, String), ApiError> {
        let mut rest = entries;
        if !self.page_token.is_empty() {
            let invalid = || ApiError::bad_request("page_token: expected the next_page_token of an earlier reply");
            let (name, namespace) = self.page_token.split_once('.').ok_or_else(invalid)?;
            let after = parse::function_name(namespace, name).map_err(|_| invalid())?;
            rest = &entries[entries.partition_point(|entry| key(entry) <= (&after.namespace, &after.name))..];
        }
        if self.page_size == 0 {
            return Ok((rest.iter().map(encode).collect(), String::new()));
        }

        let mut page = Vec::new();
        let mut bytes = 0;
        for entry in rest.iter().take(self.page_size as usize) {
            let message = encode(entry);
            bytes += message.encoded_len();
            if bytes > MAX_PAGE_BYTES && !page.is_empty() {
                break;
            }
            page.push(message);
        }
        let last = rest[..page.len()].last().filter(|_| page.len() < rest.len()).map(key);
        Ok((page, last.map(|(namespace, name)| format!("{name}.{namespace}")).unwrap_or_default()))
    }
}
