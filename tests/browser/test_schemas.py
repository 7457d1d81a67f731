"""The pages of subjects, and records that have a schema."""

import io
import json
from urllib.parse import quote

import fastavro
from playwright.sync_api import expect
from tests.browser.pages import assert_accessible, open_dialog, refusal_of, run_command, screenshot, submit

MONEY = {"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}


def invoice(money="Money", *more):
    fields = [{"name": "total", "type": money}, {"name": "note", "type": "string"}, *more]
    return {"type": "record", "name": "Invoice", "fields": fields}


def register(page, subject, schema, **more):
    body = {"schema": json.dumps(schema), **more}
    return page.request.post(f"subjects/{quote(subject, safe='')}/versions", data=body).json()["id"]


def encoded(page, subject, schema, value):
    fastavro.schemaless_writer(out := io.BytesIO(), schema, value)
    return register(page, subject, schema).to_bytes(5) + out.getvalue()


def test_a_subject_shows_its_versions_and_references(page, faults):
    odd = "<b>shop/money?#%"
    register(page, odd, MONEY)
    for more in [], [{"name": "limit", "type": "long", "default": 2**63 - 1}]:
        references = [{"name": "Money", "subject": odd, "version": 1}]
        register(page, "bills-value", invoice("Money", *more), references=references)
    page.request.put("config/bills-value", data={"compatibility": "FULL_TRANSITIVE"})
    page.goto("#/schemas")
    expect(page.get_by_role("row", name="bills-value")).to_contain_text("Avro")
    assert_accessible(page)
    screenshot(page, "schemas/subjects")
    page.get_by_role("link", name="bills-value").click()
    text = page.get_by_role("group", name="Schema", exact=True)
    expect(text).to_contain_text('"default": 9223372036854775807')
    expect(page.locator("main")).to_contain_text("full transitive")
    assert_accessible(page)
    screenshot(page, "schemas/subject")
    page.set_viewport_size({"width": 375, "height": 740})
    screenshot(page, "schemas/phone")
    assert page.evaluate("document.documentElement.scrollWidth") <= 375
    page.get_by_role("link", name="Version 1").click()
    expect(text).not_to_contain_text("limit")
    page.get_by_role("link", name=odd).click()
    expect(text).to_contain_text("cents")
    faults.expect_refused(404)
    page.goto("#/schemas/nothing")
    expect(page.get_by_role("alert")).to_contain_text("nothing")


def test_a_search_finds_numbers_and_keys_as_they_are_shown(page, admin, producer):
    admin.create_topic("refunds", partition_count=1)
    for number in 48213, 7:
        key = encoded(page, "refunds-key", "long", number + 1)
        producer.publish("refunds", encoded(page, "refunds-value", MONEY, {"cents": number}), key)
    for query, shown in ("q=48213", '48214 {"cents":48213}'), ("q=8&in=key", '8 {"cents":7}'):
        page.goto(f"#/topics/refunds?{query}")
        expect(page.locator("tr.record")).to_have_count(1)
        expect(page.locator("tr.record")).to_contain_text(shown)


def test_records_are_shown_as_json_or_else_with_the_reason(page, admin, producer):
    admin.create_topic("invoices", partition_count=1)
    key = encoded(page, "invoices-key", "string", "anna")
    values = [
        encoded(page, "invoices-value", invoice(MONEY), {"total": {"cents": 2**63 - 1}, "note": note})
        for note in ("<i>paid", "long " * 1000, "huge " * 120_000)
    ]
    for value in [*values, values[0][:-1]]:
        producer.publish("invoices", value, key)
    page.goto("#/topics/invoices")
    damaged, huge, long, short = (page.locator("tr.record").nth(number) for number in range(4))
    expect(short).to_contain_text('"anna" {"total":{"cents":9223372036854775807},"note":"<i>paid"}')
    expect(long).to_contain_text('"note":"long long')
    value = page.get_by_role("group", name="Value", exact=True).last
    huge.click()
    expect(value).to_contain_text('"note": "huge huge')
    huge.click()
    damaged.click()
    expect(page.locator("main")).to_contain_text("ends before the value is complete")
    short.click()
    expect(value).to_contain_text('"cents": 9223372036854775807')
    assert_accessible(page)
    screenshot(page, "schemas/records")
    page.get_by_label("View of the value").last.get_by_text("Hex").click()
    expect(value).to_contain_text(values[0][:16].hex(" "))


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


def test_a_topic_whose_subjects_are_named_after_types_gets_no_plain_json(page, nodes, admin, tmp_path):
    admin.create_topic("tills", partition_count=1)
    money_id = register(page, "tills-shop.Money", MONEY)
    register(page, "tills-shop.Invoice", invoice(MONEY))
    register(page, "tills-abroad-shop.Money", MONEY)
    page.goto("#/topics/tills")
    dialog = open_dialog(page, "Publish", {"Value": '{"cents": 1}'})
    expect(dialog).to_contain_text("Choose the value's schema, or turn its encoding off.")
    expect(dialog.get_by_role("option")).to_have_text(
        ["Choose one", "tills-shop.Invoice", "tills-shop.Money"]
    )
    dialog.get_by_role("combobox").select_option("tills-shop.Money")
    assert_accessible(page)
    screenshot(page, "schemas/publish-by-type")
    run_command(dialog, tmp_path)
    submit(dialog)
    assert [value for _, value, _ in nodes.read("tills", 2)] == [money_id.to_bytes(5) + b"\x02"] * 2


def test_a_topic_without_subjects_gets_the_schema_of_its_records(page, nodes, admin, producer):
    admin.create_topic("copied", partition_count=1)
    value = encoded(page, "shop.Money", MONEY, {"cents": 5})
    producer.publish("copied", value)
    page.goto("#/topics/copied")
    dialog = open_dialog(page, "Publish", {"Value": '{"cents": "wrong"}'})
    expect(refusal_of(dialog)).to_contain_text("nothing was published")
    dialog.get_by_label("Value", exact=True).fill('{"cents": 5}')
    submit(dialog)
    assert nodes.read("copied", 2) == [(None, value, ())] * 2


def test_a_topic_that_validates_asks_for_a_subject(page, nodes, admin):
    strategy = "io.confluent.kafka.serializers.subject.RecordNameStrategy"
    configs = {"confluent.value.schema.validation": "true", "confluent.value.subject.name.strategy": strategy}
    admin.create_topic("strict", partition_count=1, configs=configs)
    value = encoded(page, "Money", MONEY, {"cents": 5})
    page.goto("#/topics/strict")
    dialog = open_dialog(page, "Publish", {"Value": '{"cents": 5}'})
    expect(dialog).to_contain_text("Choose the value's schema, or turn its encoding off.")
    screenshot(page, "schemas/publish-without-a-subject")
    dialog.get_by_label("Subject").fill("Money")
    submit(dialog)
    assert nodes.read("strict", 1) == [(None, value, ())]
