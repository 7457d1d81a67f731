"""The list of subjects, which the node searches and pages."""

from playwright.sync_api import expect


def test_a_search_keeps_the_focus_and_returns_to_the_first_page(page):
    paths = [f"subjects/paged-{number:02}" for number in range(52)]
    for path in paths:
        page.request.post(f"{path}/versions", data={"schema": '"string"'})
    page.goto("#/schemas")
    search = page.get_by_label("Search subjects")
    search.press_sequentially("PAGED-")
    expect(page.locator("main")).to_contain_text("52 found")
    page.get_by_label("Next page").click()
    expect(page.locator("tbody a")).to_have_text(["paged-50", "paged-51"])
    search.press("End")
    search.press_sequentially("07")
    expect(page.locator("tbody a")).to_have_text(["paged-07"])
    search.fill("paged-none")
    expect(page.locator("main")).to_contain_text("Nothing matches")
    for path in paths:
        page.request.delete(path)
