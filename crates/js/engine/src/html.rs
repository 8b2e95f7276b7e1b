//! Finds and edits the tokens of an HTML document, for `HTMLRewriter`.

use std::borrow::Cow;

use encoding_rs::Encoding;
use lol_html::{
    AsciiCompatibleEncoding, DocumentContentHandlers, ElementContentHandlers, HandlerResult, HtmlRewriter, Selector,
    Settings,
    html_content::{Comment, ContentType, Doctype, DocumentEnd, Element, EndTag, TextChunk},
};
use rquickjs::{Ctx, Function, Object, Persistent, Result, TypedArray, convert::List};

use crate::convert::{Bytes, Text, define, type_error};

/// A selector, or none for the whole document, and the kinds of tokens that are wanted.
type Rule = List<(Option<Text>, Vec<String>)>;

/// A method's name and its two arguments. Content is followed by `html` or `text`.
type Edit = List<(String, Text, Text)>;

/// Passes the tokens of one rule to JavaScript.
#[derive(Clone)]
struct TokenReporter {
    /// lol_html wants the handlers of end tags to borrow nothing.
    context: std::ptr::NonNull<rquickjs::qjs::JSContext>,
    visit: Persistent<Function<'static>>,
    rule: usize,
}

/// Applies an edit that is one of these methods for content.
macro_rules! insert {
    ($token:expr, $edit:expr, $($method:ident),+) => {{
        let (method, content, format) = $edit;
        let format = if format.0 == "html" { ContentType::Html } else { ContentType::Text };
        match method.as_str() {
            $(stringify!($method) => $token.$method(&content.0, format),)+
            other => return Err(format!("unknown edit {other}").into()),
        }
    }};
}

pub(crate) fn install(host: &Object<'_>) -> Result<()> {
    define(host, "rewriteHtml", rewrite_html)
}

fn rewrite_html<'js>(
    ctx: Ctx<'js>,
    input: Bytes,
    charset: Text,
    rules: Vec<Rule>,
    visit: Function<'js>,
) -> Result<TypedArray<'js, u8>> {
    let encoding = Encoding::for_label(charset.0.as_bytes()).and_then(AsciiCompatibleEncoding::new);
    let encoding = encoding.ok_or_else(|| type_error(&ctx, &format!("cannot rewrite HTML in {}", charset.0)))?;
    let mut settings = Settings::new().with_encoding(encoding);
    let visit = Persistent::save(&ctx, visit);

    for (rule, List((selector, kinds))) in rules.into_iter().enumerate() {
        let reporter = TokenReporter { context: ctx.as_raw(), visit: visit.clone(), rule };
        settings = match selector {
            Some(Text(text)) => {
                let invalid = |error| type_error(&ctx, &format!("invalid selector {text:?}: {error}"));
                let selector: Selector = text.parse().map_err(invalid)?;
                settings.append_element_content_handler((Cow::Owned(selector), reporter.watch_elements(&kinds)))
            }
            None => settings.append_document_content_handler(reporter.watch_document(&kinds)),
        };
    }

    let mut output = Vec::with_capacity(input.0.len());
    let mut rewriter = HtmlRewriter::new(settings, |chunk: &[u8]| output.extend_from_slice(chunk));
    let written = rewriter.write(&input.0).and_then(|()| rewriter.end());
    written.map_err(|error| type_error(&ctx, &format!("cannot rewrite the HTML: {error}")))?;
    TypedArray::new_copy(ctx, output)
}

impl TokenReporter {
    fn watch_elements(&self, kinds: &[String]) -> ElementContentHandlers<'static> {
        let mut handlers = ElementContentHandlers::default();
        for kind in kinds {
            let this = self.clone();
            handlers = match kind.as_str() {
                "element" => handlers.element(move |token: &mut Element<'_, '_>| this.edit_element(token)),
                "comments" => handlers.comments(move |token: &mut Comment<'_>| this.edit_comment(token)),
                _ => handlers.text(move |token: &mut TextChunk<'_>| this.edit_text(token)),
            };
        }
        handlers
    }

    fn watch_document(&self, kinds: &[String]) -> DocumentContentHandlers<'static> {
        let mut handlers = DocumentContentHandlers::default();
        for kind in kinds {
            let this = self.clone();
            handlers = match kind.as_str() {
                "doctype" => handlers.doctype(move |token: &mut Doctype<'_>| this.report_doctype(token)),
                "comments" => handlers.comments(move |token: &mut Comment<'_>| this.edit_comment(token)),
                "end" => handlers.end(move |token: &mut DocumentEnd<'_>| this.edit_end(token)),
                _ => handlers.text(move |token: &mut TextChunk<'_>| this.edit_text(token)),
            };
        }
        handlers
    }

    fn report(&self, kind: &str, offset: usize, fields: Vec<Option<String>>) -> Result<Vec<Edit>> {
        // SAFETY: a reporter lives only during `rewrite_html`, whose caller holds the context.
        let ctx = unsafe { Ctx::from_raw(self.context) };
        self.visit.clone().restore(&ctx)?.call((self.rule, kind, offset, fields))
    }

    fn edit_element(&self, element: &mut Element<'_, '_>) -> HandlerResult {
        let offset = element.source_location().bytes().start;
        let mut fields = vec![Some(element.tag_name()), Some(element.namespace_uri().to_owned())];
        fields.extend(element.attributes().iter().flat_map(|it| [Some(it.name()), Some(it.value())]));

        for List(edit) in self.report("element", offset, fields)? {
            match edit.0.as_str() {
                "remove" => element.remove(),
                "remove_and_keep_content" => element.remove_and_keep_content(),
                "rename" => element.set_tag_name(&edit.1.0)?,
                "set_attribute" => element.set_attribute(&edit.1.0, &edit.2.0)?,
                "remove_attribute" => element.remove_attribute(&edit.1.0),
                _ => insert!(element, edit, before, after, prepend, append, replace, set_inner_content),
            }
        }
        if let Some(handlers) = element.end_tag_handlers() {
            let this = self.clone();
            handlers.push(Box::new(move |tag: &mut EndTag<'_>| this.edit_end_tag(tag, offset)));
        }
        Ok(())
    }

    /// `offset` is the element's, since one end tag can close several elements.
    fn edit_end_tag(&self, tag: &mut EndTag<'_>, offset: usize) -> HandlerResult {
        for List(edit) in self.report("endTag", offset, vec![Some(tag.name())])? {
            match edit.0.as_str() {
                "remove" => tag.remove(),
                "rename" => tag.set_name(edit.1.0),
                _ => insert!(tag, edit, before, after, replace),
            }
        }
        Ok(())
    }

    fn edit_text(&self, chunk: &mut TextChunk<'_>) -> HandlerResult {
        let kind = if chunk.last_in_text_node() { "lastText" } else { "text" };
        for List(edit) in self.report(kind, chunk.source_location().bytes().start, vec![Some(chunk.as_str().into())])? {
            match edit.0.as_str() {
                "remove" => chunk.remove(),
                _ => insert!(chunk, edit, before, after, replace),
            }
        }
        Ok(())
    }

    fn edit_comment(&self, comment: &mut Comment<'_>) -> HandlerResult {
        let offset = comment.source_location().bytes().start;
        for List(edit) in self.report("comments", offset, vec![Some(comment.text())])? {
            match edit.0.as_str() {
                "remove" => comment.remove(),
                "set_text" => comment.set_text(&edit.1.0)?,
                _ => insert!(comment, edit, before, after, replace),
            }
        }
        Ok(())
    }

    fn report_doctype(&self, doctype: &Doctype<'_>) -> HandlerResult {
        let fields = vec![doctype.name(), doctype.public_id(), doctype.system_id()];
        self.report("doctype", doctype.source_location().bytes().start, fields)?;
        Ok(())
    }

    fn edit_end(&self, end: &mut DocumentEnd<'_>) -> HandlerResult {
        for List(edit) in self.report("end", 0, Vec::new())? {
            insert!(end, edit, append);
        }
        Ok(())
    }
}
