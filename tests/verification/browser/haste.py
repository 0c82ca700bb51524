"""An operator on a slow line clicks twice, reloads and goes back, while another one acts too."""

import subprocess
from pathlib import Path

from driver import ENTER, Browser


def open_doubt(it: Browser, reference: str) -> None:
    it.click("Needs you")
    it.click("Show all in doubt")
    it.press(f'//tr[contains(., "{reference}")]//a')


def decide(it: Browser) -> None:
    open_doubt(it, "invoice 1,")
    it.click("It happened, with this result:")
    it.write("Result of charge", "ch_1")
    it.write("How do you know?", "in the list")
    it.click("Check this decision")
    it.click("Back")
    it.see("What did you find at the provider?")
    assert it.value("Result of charge") == "ch_1"
    it.click("Check this decision")
    it.click_twice("Decide")
    it.see("The decision was written", "anna found that charge happened", picture="haste-decided")


def stop_and_retry(it: Browser) -> None:
    open_doubt(it, "invoice 2,")
    it.press('//summary[contains(., "Stop the worker")]')
    it.write("Why?", "customer cancelled")
    it.click("Check a stop")
    it.click_twice("Stop")
    it.see("anna stopped it: customer cancelled")
    it.write("Why?", "she is back" + ENTER)
    it.click_twice("Retry")
    it.see("customer cancelled", "gave it back to the worker: she is back", picture="haste-retried")
    assert "The decision was written" not in it.text()


def upload(it: Browser, export: Path) -> None:
    it.click("Needs you")
    it.click("Show all in doubt")
    it.send(f"/element/{it.find(it.field('CSV file'))}/value", {"text": str(export)})
    it.choose("Encoding", "Windows-1252")
    it.click("Preview the file")
    it.choose("Status", "Stand")
    it.click("Update the preview")
    it.choose("Meaning of ausgeführt", "happened")
    it.click("Update the preview")
    it.see("decides 1 of 2")
    it.write("How do you know?", "the export")
    it.click_twice("Write this decision")
    it.see("1 decision is written")
    it.send("/refresh")
    it.see("1 decision is written")


def delete(it: Browser, idem: str) -> None:
    it.click("Jobs")
    it.press('//tr[contains(., "scheduled")]//a')
    it.click("Cancel the job")
    it.write("Why?", "she has left")
    it.click_twice("Cancel the job")
    it.see("1 job was cancelled")
    it.click("Show the dead letters of events and jobs")
    it.press('//tr[contains(., "too large")]//button[.="Discard"]')
    it.see("5 events of order.paid: too large", picture="haste-discard")
    it.write("Why?", "sent by hand")
    it.click_twice("Discard")
    it.see("5 dead letters were discarded")

    it.click("Send all again")
    it.write("Why?", "the broker is back")
    other = [idem, "outbox", "discard", "--by=bob", "--why=obsolete", "--yes"]
    subprocess.run(other, check=True, capture_output=True)
    it.click("Send again")
    it.see("Nothing was changed", picture="haste-late")


def act_in_haste(it: Browser, idem: str, export: Path) -> None:
    it.delay(300)
    decide(it)
    stop_and_retry(it)
    upload(it, export)
    delete(it, idem)
    it.click("Log")
    it.see("stopped it", "cancelled the job renewal", "discarded the event order.paid", picture="haste-log")
    it.click("bob")
    it.see("Reset", "obsolete")
    assert "sent by hand" not in it.text()
