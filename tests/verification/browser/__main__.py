"""Clicks through the web console in a headless Chromium, and checks each page at 390 and 1,200 px.

It opens the demo, or with --export the incident of idem-cli/tests/stories/incident.rs in DATABASE_URL.
With --dead-jobs it opens the bad deploy of incident/queued.rs there, and with --outage the doubts of
incident/queued/cards.rs. With --haste it clicks twice and goes back, in the trouble of
incident/queued/truth.rs. With --embedded it uses the application of incident/queued/embedded.rs,
and with --storefront the service of incident/queued/storefront.rs.
The pictures go to IDEM_PICTURES, or to a temporary folder. Needs Debian's chromium and chromium-driver.
"""

import argparse
import os
import subprocess
import tempfile
from pathlib import Path

from driver import ENTER, SPACE, Browser, browser
from embedded import work_embedded
from haste import act_in_haste
from storefront import work_the_storefront

# What a laptop's browser shows of a page, in pixels.
LAPTOP: tuple[int, int] = (1280, 600)


def open_row(it: Browser, text: str) -> None:
    it.press(f'//tr[contains(., "{text}")]//a')


def show_all(it: Browser, state: str) -> None:
    it.click("Needs you")
    it.click(f"Show all {state}")


def open_card(it: Browser, text: str) -> None:
    it.click("Needs you")
    it.press(f'//article[contains(., "{text}")]/p[@class="next"]/a')


def unfold(it: Browser, error: str) -> None:
    assert error not in it.text(), "the error is folded"
    it.press(f'//article[contains(., "{error}")]//summary')
    it.see(error)


def settle_one(it: Browser, reference: str, result: str, state: str) -> None:
    show_all(it, "in doubt")
    open_row(it, reference)
    it.see("may have happened", "Last error", "Earlier calls returned string", picture="operation")
    assert "order-" not in it.text(), "the client's key is hidden"
    it.click("It happened, with this result:")
    it.write("Result of charge", '{"id": 12}')
    it.write("How do you know?", "found in the provider's list")
    it.click("Check this decision")
    it.see("Nothing was written", "usually string, not", picture="refused")
    it.send("/back")
    it.write("Result of charge", result)
    it.click("Check this decision")
    it.see(f'charge happened, with "{result}"', "This cannot be taken back", picture="confirm")
    it.click("Decide")
    it.see(state, "anna found that charge happened: found in the provider's list", picture="decided")


def tell_the_demo(it: Browser) -> None:
    it.see("12 in doubt", "1 blocked", "107 dead letters", "began in the last 12 hours", picture="overview")
    it.emulate("setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}])
    it.see(picture="dark")
    it.emulate("setEmulatedMedia", features=[])
    settle_one(it, "INV-501", "ch_3QK9", "abandoned")

    # The payout was made, and nothing was recorded by name.
    show_all(it, "in doubt")
    open_row(it, "POST /payouts")
    it.see("The whole handler", picture="handler")
    it.click("It did its work.")
    it.write("Status", "201")
    it.write("Body, as JSON", '{"payout":"po_7"}')
    it.write("How do you know?", "the bank has it")
    it.click("Check this decision")
    it.click("Decide")
    it.click("Show account, key and contents")
    it.see("gets the stored response 201", "payout-7", "po_7", picture="revealed")

    # A deploy has blocked an operation, and its reservation is undone by hand.
    open_card(it, "answered 422")
    it.see("Only one incident", "answered 422", picture="incident")
    open_row(it, "answered 422")
    it.see("blocked", "Last failure", picture="blocked")
    it.press("//summary")
    it.write("Status", "409")
    it.write("How do you know?", "the reservation is cancelled")
    it.click("Check this response")
    it.click("Decide")
    it.see("gets the stored response 409")

    # A fraudulent account is stopped.
    show_all(it, "in doubt")
    open_row(it, "INV-502")
    it.press('//summary[contains(., "Stop the worker")]')
    it.write("Why?", "stolen cards")
    it.press('//input[@name="account"]')
    it.click("Check a stop")
    it.click("Stop")
    it.see("Stopped (", "Not covered: the jobs and events", picture="stopped")

    # A customer was charged twice, because the client generated a new key.
    it.write("Find", "order-1001")
    it.click("Find")
    it.see("2 found", "the same request as", picture="found")

    it.write("Find", "acct_7")
    it.click("Find")
    it.see("Operations of the account with this id", picture="customer")

    # The broker was down for hours.
    show_all(it, "dead letters")
    it.click("Send 1 again")
    it.see("Send 1 message again?")
    it.write("Why?", "the broker is back")
    it.click("Send again")
    it.see("connection refused", "message too large", picture="letters")

    # A customer has left before the renewal.
    it.click("Jobs")
    it.see("scheduled", "waiting", "failing", "the template is missing", picture="jobs")
    it.press('//tr[contains(., "scheduled")]//a')
    it.click("Show key and input")
    it.see("renewal for order-", picture="job")
    it.click("Cancel the job")
    it.see("This cannot be taken back", "1 job of renewal", picture="job-cancel")
    it.write("Why?", "she has left")
    it.click("Cancel the job")
    it.see("1 job was cancelled", "Dead jobs by cause", picture="job-cancelled")


def retry_dead_jobs(it: Browser) -> None:
    rows = "return document.querySelectorAll('section.bad tbody tr').length"
    it.click("Jobs")
    it.see("Dead jobs by cause", "<b>shipping label", "<script>x()</script> \\u202eRUE 52", picture="jobs")
    assert "order-" not in it.text(), "the keys are hidden"
    it.press('//tr[contains(., "<script>")]//a[code]')
    it.click("Show key and input")
    it.see("<i>order-", "none is recorded", picture="job")
    it.write("Find", "<i>order-3")
    it.click("Find")
    it.see("2 found", "is dead", "no template", picture="jobs-found")
    show_all(it, "dead letters")
    it.see("and 65 more", picture="job-letters")
    for left, count in (3, 70), (2, 40), (1, 20):
        it.click("Jobs")
        it.see("Dead jobs by cause")
        assert it.script(rows) == left
        it.click("Retry all")
        it.see(f"Retry {count} jobs?", f"{count} jobs of", picture="jobs-retry")
        it.write("Why?", "deployed")
        it.click("Retry")
        it.see(f"{count} dead letters will be tried again", picture="jobs-retried")
        it.see("These events and jobs" if left > 1 else "There are no dead letters")


def look_around(it: Browser) -> None:
    unfold(it, "gateway timeout, trace 77ab")
    it.see("54 in doubt", "1 dead letter", "\\u202eRUE 52", "114 operations began", picture="overview")
    it.click("Operations")
    it.see("invoice 50, 25 EUR", picture="operations")
    it.click("Older")
    it.see("invoice 1059, 25 EUR")
    it.choose("State", "completed")
    it.write("Account", "acct_1")
    it.write("Since", "1h")
    it.click("Filter")
    it.see("Only the account of", "invoice 1001,", picture="account")
    assert "invoice 1002," not in it.text() and "acct_1" not in it.send("/url", method="GET")
    open_row(it, "invoice 1059")
    it.see("order.paid was published", "became a dead letter", picture="timeline")
    it.click("Show the dead letter")
    it.see("refused by 10.0.0.7:4222", picture="letter")
    show_all(it, "dead letters")
    it.see("refused by 10.0.0.7:4222", picture="letters")
    it.write("Find", "25 EUR")
    it.click("Find")
    it.see("53 found", picture="found")


def withdraw_a_meaning(it: Browser, export: Path) -> None:
    """Decisions that the controls no longer describe cannot be written."""
    show_all(it, "in doubt")
    it.see("54 in doubt")
    it.send(f"/element/{it.find(it.field('CSV file'))}/value", {"text": str(export)})
    it.click("Preview the file")
    it.see("decides 0 of 54")
    it.choose("Meaning of paid", "happened")
    it.click("Update the preview")
    it.see("decides 50 of 54")
    it.choose("Only rows in which", "Amount")
    it.write("has the value", "52,00")
    it.click("Update the preview")
    it.see('no row has "52,00"', picture="file-mistake")
    it.choose("Only rows in which", "none")
    it.click("Update the preview")
    it.see("Write these decisions")
    it.choose("Meaning of paid", "unknown")
    it.see("You have changed how the file is read")
    assert "Write these decisions" not in it.text()


def settle_the_incident(it: Browser, export: Path) -> None:
    it.emulate("setScriptExecutionDisabled", value=True)
    settle_one(it, "invoice 52,", "ch_52", "abandoned")

    show_all(it, "in doubt")
    it.see("53 in doubt", picture="doubts")
    it.send(f"/element/{it.find(it.field('CSV file'))}/value", {"text": str(export)})
    it.click("Preview the file")
    it.see("decides 0 of 53", 'say what the status "paid" means', "matches row 3", picture="file")
    it.choose("Meaning of paid", "happened")
    it.choose("These rows are about", "charge")
    it.click("Update the preview")
    it.see("decides 50 of 53", '"ch_1"', "3 without a row", picture="file-preview")
    it.write("How do you know?", "the export of today")
    it.click("Write these decisions")
    it.see("50 decisions are written", picture="written")

    # The provider has none of the others. This part uses only the keyboard.
    it.tab_to("Show what is still in doubt")
    it.type(ENTER)
    it.see("3 in doubt")
    it.tab_to("Select all")
    it.type(ENTER)
    it.find("//input[@checked]")
    it.tab_to("None of them happened")
    it.type(SPACE)
    it.see("What did you find at the provider?", picture="findings")
    it.tab_to("How do you know?")
    it.type("not in the export" + ENTER)
    it.see("3 decisions", "<script>x()</script> \\u202eRUE 52", picture="preview")
    it.tab_to("Write these decisions")
    it.type(ENTER)
    it.see("3 decisions are written")
    it.click("Log")
    it.see("the export of today, row 4", "not in the export", picture="decisions")
    it.emulate("setScriptExecutionDisabled", value=False)


def settle_the_outage(it: Browser, export: Path) -> None:
    it.see("100 in doubt", "70 calls of charge may have happened", picture="cards")
    it.resize(*LAPTOP)
    ends = "return [...document.querySelectorAll('article')].map(it => it.getBoundingClientRect().bottom)"
    assert len(it.script(ends)) == 3 and max(it.script(ends)) < LAPTOP[1], it.script(ends)
    # Only the start of their causes tells the cards of one route apart.
    it.see("504 Gateway Timeout", "502 Bad Gateway", "<b>connection reset")
    it.press('//article[contains(., "504 Gateway")]//summary')
    it.see(picture="cards-open")

    open_card(it, "504 Gateway")
    it.see("70 in doubt", picture="card-list")
    it.send(f"/element/{it.find(it.field('CSV file'))}/value", {"text": str(export)})
    it.click("Preview the file")
    it.choose("Meaning of paid", "happened")
    it.choose("Meaning of canceled", "did not happen")
    it.click("Update the preview")
    it.see("3 called again", "85 happened", "2 with an unusable row", "10 without a row", picture="piles")
    it.press('//summary[contains(., "unusable row")]')
    it.press('//summary[contains(., "without a row")]')
    it.see('say what the status "pending" means', "invoice 100,", picture="piles-open")
    it.write("How do you know?", "the export")
    it.click("Write these decisions")
    it.see("88 decisions are written")

    # The provider has made none of the others, which is said for each call.
    for cause, count in ("connection reset", 10), ("502 Bad Gateway", 2):
        open_card(it, cause)
        it.click("Select all")
        it.find("//input[@checked]")
        it.click("Enter findings")
        it.see("What did you find at the provider?")
        for number in range(1, count + 1):
            it.press(f'(//select)[{number}]/option[.="did not happen"]')
        it.write("How do you know?", "looked up")
        it.click("Check these decisions")
        it.click("Write these decisions")
        it.see(f"{count} decisions are written")
    it.click("Needs you")
    it.see("No operation is in doubt")


def watch_the_refresh(it: Browser, idem: str) -> None:
    it.click("Needs you")
    it.see("1 dead letter")
    it.write("Find", "half a word")
    subprocess.run([idem, "outbox", "retry", "--yes"], check=True, capture_output=True)
    it.see("No operation is in doubt", picture="calm")
    assert it.script("return document.querySelector('header input').value") == "half a word"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("idem", help="the command")
    parser.add_argument("--export", type=Path, help="the provider's file for the incident")
    parser.add_argument("--dead-jobs", action="store_true", help="retry the jobs of the bad deploy")
    parser.add_argument("--outage", type=Path, help="the provider's file for the outage of three causes")
    parser.add_argument("--haste", type=Path, help="the provider's file for the hasty operator")
    parser.add_argument("--embedded", help="the address of an application that has the console")
    parser.add_argument("--storefront", action="store_true", help="work through the bad day of a service")
    arguments = parser.parse_args()
    has_database = any(value for name, value in vars(arguments).items() if name != "idem")
    store = os.environ["DATABASE_URL"].partition(":")[0] if has_database else "demo"
    pictures = Path(os.environ.get("IDEM_PICTURES") or tempfile.mkdtemp()) / store
    pictures.mkdir(parents=True, exist_ok=True)
    command = [
        arguments.idem,
        "--longest-call=0s" if has_database else "--demo",
        "console",
        "--decide=anna",
    ]
    with browser(pictures) as it, subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as console:
        try:
            it.send("/url", {"url": console.stdout.readline().split()[1]})
            if arguments.export:
                look_around(it)
                withdraw_a_meaning(it, arguments.export)
                settle_the_incident(it, arguments.export)
                watch_the_refresh(it, arguments.idem)
                console.kill()
                it.see("The last refresh failed")
            elif arguments.outage:
                settle_the_outage(it, arguments.outage)
            elif arguments.haste:
                act_in_haste(it, arguments.idem, arguments.haste)
            elif arguments.embedded:
                work_embedded(it, arguments.embedded)
            elif arguments.storefront:
                work_the_storefront(it)
            elif arguments.dead_jobs:
                retry_dead_jobs(it)
            else:
                tell_the_demo(it)
        finally:
            console.kill()
    print(f"The stories work. The pictures are in {pictures}")


main()
