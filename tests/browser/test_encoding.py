"""The dialog "Publish" on a topic that has a schema."""

from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, screenshot
from tests.browser.test_schemas import MONEY, invoice, register


def test_json_is_published_with_the_schema_or_refused_beside_its_field(page, admin):
    admin.create_topic("dues", partition_count=1)
    register(page, "dues-key", "string")
    for more in [], [{"name": "due", "type": "long", "default": 30}]:
        register(page, "dues-value", invoice(MONEY, *more))
    page.goto("#/topics/dues")
    dialog = page.get_by_role("dialog")

    def publish(value):
        dialog.get_by_label("Value", exact=True).fill(value)
        dialog.get_by_role("button", name="Publish").click()

    page.get_by_role("button", name="Publish").click()
    dialog.get_by_label("Key", exact=True).fill("anna")
    publish('{"total": {"<b>cents": 1}, "note": ""}')
    expect(dialog.get_by_role("alert")).to_contain_text('total["<b>cents"] is not in Money')
    expect(dialog).to_contain_text("--whole-files --encode")
    assert_accessible(page)
    screenshot(page, "schemas/publish")
    publish('{"total": {"cents": 9223372036854775807}, "note": "<i>"}')
    rows = page.locator("tr.record")
    expect(rows).to_contain_text(['"anna" {"total":{"cents":9223372036854775807},"note":"<i>","due":30}'])

    page.get_by_role("button", name="Publish").click()
    dialog.get_by_text("Choose the value's schema").click()
    dialog.get_by_role("group", name="Schema of the value").get_by_label("Version").fill("1")
    expect(dialog).to_contain_text("--encode-only value --schema-version 1")
    screenshot(page, "schemas/publish-choice")
    publish('{"total": {"cents": 1}, "note": "old"}')
    expect(rows.first).to_contain_text('"note":"old"}')

    page.get_by_role("button", name="Publish").click()
    dialog.get_by_label("Encode the value").uncheck()
    expect(dialog).to_contain_text("cannot read a value without it")
    publish("plain <u>")
    expect(rows.first).to_contain_text("plain <u>")
    expect(rows).to_have_count(3)
