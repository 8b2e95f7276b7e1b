//! `docs/reference/filters.md` says what the code does.

#[test]
fn the_page_is_what_the_code_says() {
    onrush_reference::assert_page("filters.md", &onrush_filters::markdown());
}
