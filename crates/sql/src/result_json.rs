//! Writes the results of a request as JSON while their rows arrive.

use std::io;

use bytes::Bytes;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{DataRowBody, RowDescriptionBody};
use serde::Serialize;

use crate::{
    SqlRequest,
    value_json::{Encoding, Scalar, write_json},
};

/// A column, as node-postgres describes it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Column {
    name: String,
    #[serde(rename = "tableID")]
    table_id: u32,
    #[serde(rename = "columnID")]
    column_id: i16,
    #[serde(rename = "dataTypeID")]
    data_type_id: u32,
    data_type_size: i16,
    data_type_modifier: i32,
    format: &'static str,
}

/// For each statement: [`Self::start_result`], any number of rows, [`Self::finish_result`].
pub(crate) struct ResultWriter<'a> {
    request: &'a SqlRequest,
    json: Vec<u8>,
    finished_results: usize,
    columns: Vec<Column>,
    has_rows: bool,
}

impl<'a> ResultWriter<'a> {
    pub(crate) fn new(request: &'a SqlRequest) -> Self {
        let mut json = Vec::with_capacity(512);
        if request.transaction.is_some() {
            json.extend(br#"{"results":["#);
        }
        Self { request, json, finished_results: 0, columns: Vec::new(), has_rows: false }
    }

    pub(crate) const fn len(&self) -> usize {
        self.json.len()
    }

    /// A statement that returns no rows has no description.
    pub(crate) fn start_result(&mut self, description: Option<&RowDescriptionBody>) -> io::Result<()> {
        self.columns = description.map(read_columns).transpose()?.unwrap_or_default();
        self.has_rows = false;
        if self.finished_results > 0 {
            self.json.push(b',');
        }
        self.json.extend(br#"{"fields":"#);
        write_json(&self.columns, &mut self.json);
        self.json.extend(br#","rows":["#);
        Ok(())
    }

    pub(crate) fn write_row(&mut self, row: &DataRowBody) -> io::Result<()> {
        let is_array = self.is_array_mode();
        if std::mem::replace(&mut self.has_rows, true) {
            self.json.push(b',');
        }
        self.json.push(if is_array { b'[' } else { b'{' });
        let mut values = row.ranges();
        for (index, column) in self.columns.iter().enumerate() {
            if index > 0 {
                self.json.push(b',');
            }
            if !is_array {
                write_json(&column.name, &mut self.json);
                self.json.push(b':');
            }
            let encoding = match self.request.raw_text {
                true => Encoding::Scalar(Scalar::Text),
                false => Encoding::of_type(column.data_type_id),
            };
            match values.next()?.flatten() {
                Some(range) => encoding.write(&String::from_utf8_lossy(&row.buffer()[range]), &mut self.json),
                None => self.json.extend(b"null"),
            }
        }
        self.json.push(if is_array { b']' } else { b'}' });
        Ok(())
    }

    /// `tag` is such as `INSERT 0 3`, `CREATE TABLE`, or empty for an empty statement.
    pub(crate) fn finish_result(&mut self, tag: &str) {
        let row_count = tag.rsplit(' ').next().and_then(|count| count.parse::<u64>().ok());
        self.json.extend(br#"],"command":"#);
        write_json(&tag.split(' ').next(), &mut self.json);
        self.json.extend(br#","rowCount":"#);
        write_json(&row_count, &mut self.json);
        self.json.extend(br#","rowAsArray":"#);
        write_json(&self.is_array_mode(), &mut self.json);
        self.json.push(b'}');
        self.finished_results += 1;
    }

    pub(crate) fn finish(mut self) -> Bytes {
        if self.request.transaction.is_some() {
            self.json.extend(b"]}");
        }
        self.json.into()
    }

    fn is_array_mode(&self) -> bool {
        self.request.statements.get(self.finished_results).is_some_and(|statement| statement.array_mode)
    }
}

fn read_columns(description: &RowDescriptionBody) -> io::Result<Vec<Column>> {
    let columns = description.fields().map(|field| {
        Ok(Column {
            name: field.name().to_owned(),
            table_id: field.table_oid(),
            column_id: field.column_id(),
            data_type_id: field.type_oid(),
            data_type_size: field.type_size(),
            data_type_modifier: field.type_modifier(),
            format: "text",
        })
    });
    columns.collect()
}
