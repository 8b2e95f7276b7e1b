"""Uses examples/tickets in Chromium: one visitor enters, another one waits, and each sees the other's purchase."""

import argparse
import shutil
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe  # type: ignore[import-untyped]
from playwright.sync_api import Page, ViewportSize, expect, sync_playwright

SCREENS: dict[str, ViewportSize] = {"desktop": {"width": 1280, "height": 800}, "phone": {"width": 390, "height": 844}}


def check_screens(page: Page, name: str, screenshots: Path | None) -> None:
    for (screen, size), scheme in zip(SCREENS.items(), ("light", "dark"), strict=True):
        page.set_viewport_size(size)
        page.emulate_media(color_scheme=scheme)
        violations = [violation["id"] for violation in Axe().run(page).response["violations"]]
        assert not violations, (name, screen, violations)
        assert page.evaluate("document.documentElement.scrollWidth") <= size["width"], "it scrolls sideways"
        if screenshots:
            page.screenshot(path=screenshots / f"tickets-{name}-{screen}.png")


def buy(page: Page, seat: int) -> None:
    page.get_by_role("button", name=str(seat), exact=True).click()
    expect(page.get_by_role("status")).to_have_text(f"Seat {seat} is yours.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("gateway", help="such as http://127.0.0.1:8080")
    parser.add_argument("--screenshots", type=Path, help="a directory for pictures of the pages")
    args = parser.parse_args()
    expect.set_options(timeout=60_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        first, second, copy = (browser.new_page() for _ in range(3))
        faults: list[str] = []
        for page in (first, second):
            page.on("pageerror", lambda error: faults.append(str(error)))
        first.goto(args.gateway)
        expect(first.locator("#count")).to_have_text("200 of 200 seats left")

        # A visitor who arrives at an empty queue may enter immediately.
        while (response := second.goto(args.gateway)) and response.ok:
            second.context.clear_cookies()
        assert response and response.status == 429
        # The page refreshes itself, so a copy without that header is examined.
        waiting_page = response.text()
        copy.route("**/copy", lambda route: route.fulfill(body=waiting_page, content_type="text/html"))
        copy.goto(f"{args.gateway}/copy")
        expect(copy.get_by_role("heading")).to_have_text("You are in the queue")
        expect(copy.locator(".position")).to_have_css("font-size", "64px")
        check_screens(copy, "waiting", args.screenshots)

        buy(first, 47)
        expect(second.locator("#count")).to_have_text("199 of 200 seats left")
        expect(second.get_by_role("button", name="47", exact=True)).to_be_disabled()
        buy(second, 48)
        expect(first.locator("#count")).to_have_text("198 of 200 seats left")
        first.reload()
        expect(first.get_by_role("status")).to_have_text("Seat 47 is yours.")
        check_screens(first, "seats", args.screenshots)
        assert not faults, faults
        browser.close()


if __name__ == "__main__":
    main()
