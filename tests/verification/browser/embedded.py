"""An operator at a console that is embedded in two processes, behind a login and a reverse proxy."""

from driver import Browser


def search(it: Browser, text: str) -> None:
    it.write("Find", text)
    it.click("Find")


def search_lines_of_a_log(it: Browser) -> None:
    search(it, "charge failed order=7302 amount=4999")
    it.see("1 found", "has one word of the text", "not tried on the references", picture="line-word")
    search(it, '"POST /orders/ORD-2001/refund HTTP/1.1" 503')
    it.see("1 found", "the text has its whole reference", picture="line-found")
    with it.new_tab("ORD-2001"):
        it.see("Check this decision")
    it.see("1 found", "the text has its whole reference", "not tried on the references")


def discard_one_of_two_errors(it: Browser) -> None:
    it.click("Needs you")
    it.see("5 dead letters", picture="cards-embedded")
    it.click("Show all dead letters")
    it.click("Discard")
    it.see("3 events of order.paid: Kafka error code 10", "error code 19", picture="boxes")
    it.press('//label[contains(., "code 10")]/input')
    it.write("Why?", "too large for good")
    it.click("Discard")
    it.see("3 dead letters were discarded", "Kafka error code 19")
    it.click("Log")
    it.see("discarded the event order.paid", picture="log-members")


def result_of(reference: str) -> str:
    return f'//tr[contains(., "{reference}")]//input[@type="text"]'


def edit_findings_and_lose_the_connection(it: Browser) -> None:
    it.click("Needs you")
    it.click("Show all in doubt")
    results = {"ORD-2001": "ch_2001", "ORD-2002": "ch_200"}
    for reference in results:
        it.press(f'//tr[contains(., "{reference}")]//input')
    it.click("Enter findings")
    it.see("What did you find at the provider?")
    for reference, result in results.items():
        it.press(f'//tr[contains(., "{reference}")]//option[.="happened"]')
        it.send(f"/element/{it.find(result_of(reference))}/value", {"text": result})
    it.write("How do you know?", "in the provider's list")
    it.click("Check these decisions")
    it.see("2 decisions", picture="preview-edit")
    it.click("Edit the findings")
    it.see("What did you find at the provider?", picture="findings-edited")
    it.send(f"/element/{it.find(result_of('ORD-2002'))}/value", {"text": "2"})
    it.click("Check these decisions")
    it.see('"ch_2001"', '"ch_2002"')

    # The proxy loses the response. The form is sent again, to the process that has not seen it.
    it.click("Write these decisions")
    it.await_other_text("Write these decisions")
    if "decisions are written" not in it.text():
        it.send("/refresh")
    it.see("decisions are written", picture="sent-again")
    if "2 decisions" not in it.text():
        it.see("ORD-2001", "ORD-2002", "has changed since you saw it")
    it.click("Log")
    it.see("found that charge happened")
    assert it.text().count("found that charge happened") == 2


def work_embedded(it: Browser, address: str) -> None:
    it.send("/url", {"url": f"{address}/admin/idem"})
    it.see("Log in")
    it.send("/url", {"url": f"{address}/login"})
    it.see("3 in doubt", "anna")
    search_lines_of_a_log(it)
    discard_one_of_two_errors(it)
    edit_findings_and_lose_the_connection(it)
