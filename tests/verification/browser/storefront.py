"""Support and on call after a bad day of the service in idem-cli/tests/stories/incident/queued/storefront.rs."""

import csv
import io
import tempfile
from pathlib import Path

from driver import Browser
from embedded import search


def upload_list(it: Browser, results: dict[tuple[str, str], str]) -> None:
    """Marks each call of the console's list as happened, with the result for its effect and reference."""
    it.click("Needs you")
    it.click("Show all in doubt")
    it.see("5 in doubt", "its column result", picture="list-upload")
    text = it.script("return fetch('/doubts.csv').then(it => it.text())")
    header, *rows = csv.reader(io.StringIO(text))
    effect, reference = header.index("effect"), header.index("reference")
    filled = [[*row[:-2], "happened", results.get((row[effect], row[reference]), "")] for row in rows]
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "in-doubt.csv"
        with path.open("w", newline="") as file:
            csv.writer(file).writerows([header, *filled])
        it.send(f"/element/{it.find(it.field('CSV file'))}/value", {"text": str(path)})
        it.click("Preview the file")
        it.see("The file decides")


def fill_in_the_list(it: Browser) -> None:
    upload_list(it, {})
    it.see("decides 0 of 5", "rows 2 to 6: the result is missing", "only for a decline", picture="list-empty")
    results = {("charge", f"ORD-{order}"): f"ch_ORD-{order}" for order in (3001, 3002, 3003)}
    upload_list(it, results | {("charge", "ORD-3004"): "null", ("refund", "ORD-3001"): "re_ORD-3001"})
    it.see("decides 5 of 5", "1 result is null", picture="list-filled")
    it.write("How do you know?", "the provider's dashboard")
    it.click("Write these decisions")
    it.see("5 decisions are written")


def look_at_refused_calls(it: Browser) -> None:
    it.click("Operations")
    it.see("ORD-0900", "charge given up, not done", picture="orders")
    it.click("ORD-0900")
    it.see("Timeline", "given up, not done", picture="given-up")
    it.click("Operations")
    it.press('//tr[contains(., "stopped")]//a[.="ORD-2001"]')
    it.see("Timeline", "no result", "429 Too Many Requests", picture="refused-call")
    it.press('//summary[contains(., "retry")]')
    it.write("Why?", "the provider is back")
    it.click("Check a retry")
    it.see("may run charge after this retry", "the same effect and reference, ORD-2001", picture="retry-twin")


def search_pasted_texts(it: Browser) -> None:
    for text in (
        'Where is my order "ORD-1005"?',
        '{"host":"web-01","version":"1.42.0","trace_id":"4bf92f35","span_id":"00f067aa","order":"ORD-1005"}',
        '10.0.0.7 - - [08/Jan/2027:10:15:02 +0000] "POST /orders/ORD-1005/refund HTTP/1.1" 503 87',
    ):
        it.click("Log")
        search(it, text)
        it.see("0 found so far", "not tried on the references", picture="words")
        assert "ORD-" not in it.text().partition("No operation that waits")[2], "strangers are folded"
        with it.new_tab("ORD-1005"):
            it.see("ORD-1005", "Timeline", "gets the stored response 201")
            assert "ORD" not in it.send("/url", method="GET")
    it.press('//summary[contains(., "only the account")]')
    it.see("ORD-2001", picture="words-account")
    search(it, "ord-2001")
    it.see("2 found", "stopped", "completed", picture="other-case")

    it.click("Log")
    it.write("Operation", "ORD-3001")
    it.click("Filter")
    it.see("Reset", "found that charge happened", "found that refund happened", picture="log-order")
    assert "ORD-3002" not in it.text() and "ORD" not in it.send("/url", method="GET")
    it.write("Operation", "ORD-9999")
    it.click("Filter")
    it.see("No entry matches", picture="log-nothing")
    assert it.value("Operation") == "ORD-9999"


def part_two_causes(it: Browser) -> None:
    it.click("Needs you")
    it.click("Show all dead letters")
    it.press('//tr[contains(., "no template")]//button[.="Retry all"]')
    it.see("Retry 1 job?", "1 job is left out: receipt (", picture="retry-skipped")
    it.click("Back")
    it.press('//tr[contains(., "bank rejected")]//button[.="Discard"]')
    it.see("Discard up to 60 jobs?")
    assert it.script("return document.querySelectorAll(':checked').length") == 0
    it.click("Back")
    it.write("Only errors with this text", "AC04")
    it.click("Filter")
    it.see("Reset", picture="letters-filtered")
    it.click("Discard")
    it.see("Discard 30 jobs?", picture="letters-one-cause")
    assert "AM04" not in it.text()
    it.press('//input[@type="checkbox"]')
    it.write("Why?", "the accounts are closed")
    it.click("Discard")
    it.see("30 dead letters were discarded")


def work_the_storefront(it: Browser) -> None:
    it.see("5 in doubt", "after a result of reserve", picture="storefront")
    fill_in_the_list(it)
    look_at_refused_calls(it)
    search_pasted_texts(it)
    part_two_causes(it)
