"""Uses the page of examples/image-service in Chromium: upload, each operation, the shared link, and errors."""

import argparse
import shutil
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe  # type: ignore[import-untyped]
from playwright.sync_api import Browser, FilePayload, Page, Route, ViewportSize, expect, sync_playwright

PHOTO = Path(__file__).resolve().parents[2] / "examples" / "image" / "sample.jpg"
HEIC = PHOTO.parents[1] / "image-service" / "samples" / "orientation-6.heic"
SCREENS: dict[str, ViewportSize] = {"desktop": {"width": 1280, "height": 800}, "phone": {"width": 390, "height": 844}}

Size = tuple[int, int]


def apply(page: Page, operation: str, fields: dict[str, str] | None = None) -> None:
    page.locator("#operations").get_by_text(operation).click()
    for name, value in (fields or {}).items():
        page.locator(f"[name={name}]:enabled").fill(value)
    page.get_by_role("button", name="Apply").click()


def result_sizes(page: Page) -> list[Size]:
    expect(page.get_by_role("status")).to_contain_text("Done")
    sizes = page.locator("#results img").evaluate_all("all => all.map(one => [one.naturalWidth, one.naturalHeight])")
    return [(width, height) for width, height in sizes]


def check_operations(page: Page) -> None:
    page.locator("#picture").set_input_files(PHOTO)
    expect(page.locator("#picture-name")).to_have_text(PHOTO.name)
    apply(page, "Convert")
    [(width, height)] = result_sizes(page)
    expect(page.locator("figcaption")).to_contain_text(f"{width} × {height} pixels, PNG")

    apply(page, "Thumbnail", {"width": "100", "height": "100"})
    assert max(result_sizes(page)[0]) == 100
    apply(page, "Rotate")
    assert result_sizes(page) == [(height, width)]
    apply(page, "Slices")
    widths = [size[0] for size in result_sizes(page)]
    assert (len(widths), sum(widths)) == (3, width)

    page.locator("[name=patch]").set_input_files(PHOTO)
    links = set()
    for operation, fields in [
        ("Round corners", {}),
        ("QR code", {"content": "https://example.com"}),
        ("Image watermark", {}),
        ("Text watermark", {"content": "<b>Onrush</b> 你好"}),
    ]:
        apply(page, operation, fields)
        assert result_sizes(page) == [(width, height)], operation
        links.add(page.get_by_label("Link to share").input_value().split("?")[0])
    assert len(links) == 4, links


def check_shared_link(page: Page, browser: Browser) -> None:
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.get_by_role("button", name="Copy link").click()
    expect(page.get_by_role("button", name="Copied")).to_be_visible()
    link = page.evaluate("navigator.clipboard.readText()")
    follower = browser.new_page()
    opened = follower.goto(link)
    assert opened and (opened.status, opened.headers["content-type"]) == (200, "image/jpeg")
    altered = follower.goto(link.replace(".jpg", "0.jpg"))
    assert altered and altered.status == 403
    follower.close()


def check_screens(page: Page, name: str, screenshots: Path | None) -> None:
    for screen, size in SCREENS.items():
        page.set_viewport_size(size)
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            violations = [violation["id"] for violation in Axe().run(page).response["violations"]]
            assert not violations, (name, screen, scheme, violations)
            assert page.evaluate("document.documentElement.scrollWidth") <= size["width"], "it scrolls sideways"
            if screenshots:
                page.screenshot(path=screenshots / f"image-service-{name}-{screen}-{scheme}.png", full_page=True)


def check_photo_of_a_phone(page: Page) -> None:
    page.locator("#picture").set_input_files(HEIC)
    expect(page.locator("#picture-name")).to_have_text(HEIC.name)
    for label, chunk in [("WebP", b"VP8 "), ("WebP, lossless", b"VP8L")]:
        page.locator("#operations").get_by_text("Convert").click()
        page.locator("[name=postfix]").select_option(label=label)
        apply(page, "Convert")
        assert result_sizes(page) == [(75, 67)]
        assert page.request.get(page.get_by_label("Link to share").input_value()).body()[12:16] == chunk, label


def check_expired_upload(page: Page) -> None:
    refusals = [{"code": "not_found", "message": "it has expired"}]

    def refuse_once(route: Route) -> None:
        if refusals:
            route.fulfill(status=404, json=refusals.pop())
        else:
            route.continue_()

    # With `times=1`, Playwright stops intercepting just as the page sends its next request, and may not report that.
    page.route("**/process", refuse_once)
    with page.expect_request("**/uploads"):
        apply(page, "Rotate")
    assert result_sizes(page) == [(67, 75)]


def check_errors(page: Page) -> None:
    apply(page, "Text watermark", {"content": "ᚠ"})
    expect(page.get_by_role("alert")).to_contain_text("font")
    whole = PHOTO.read_bytes()
    for content, cause in [(b"only text", "JPEG"), (whole[: len(whole) // 2], "incomplete")]:
        page.locator("#picture").set_input_files(FilePayload(name="a.jpg", mimeType="image/jpeg", buffer=content))
        expect(page.get_by_role("alert")).to_contain_text(cause)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gateway", help="such as http://127.0.0.1:8080")
    parser.add_argument("--screenshots", type=Path, help="a directory for pictures of the page")
    args = parser.parse_args()
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(viewport=SCREENS["desktop"])
        faults: list[str] = []
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.goto(f"{args.gateway.rstrip('/')}/image-service")
        check_operations(page)
        check_shared_link(page, browser)
        check_screens(page, "result", args.screenshots)
        check_photo_of_a_phone(page)
        check_expired_upload(page)
        check_errors(page)
        check_screens(page, "error", args.screenshots)
        assert not faults, faults
        browser.close()


if __name__ == "__main__":
    main()
