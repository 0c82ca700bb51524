"""A headless Chromium, through WebDriver."""

import base64
import json
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
TAB, ENTER, SPACE = "\ue004", "\ue007", " "
PATIENCE = 30
WIDTHS = (390, 1200)

# What is wrong with the layout of a page.
FAULTS = """
const faults = performance.getEntriesByType("resource").filter(it => it.initiatorType != "fetch").map(it => it.name);
if (document.documentElement.scrollWidth > arguments[0]) faults.push("it is wider than the screen");
if (/[\\u202a-\\u202e\\u2066-\\u2069]/.test(document.body.innerText)) faults.push("it has a direction mark");
for (const field of document.querySelectorAll("input:not([type=hidden]), select, textarea"))
  if (!field.labels.length && !field.ariaLabel) faults.push(`${field.name} has no label`);
const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
while (texts.nextNode())
  for (const word of texts.currentNode.data.matchAll(/(?<![\\w-])\\w{2,14}(?![\\w-])/g)) {
    const range = new Range();
    range.setStart(texts.currentNode, word.index);
    range.setEnd(texts.currentNode, word.index + word[0].length);
    if (new Set([...range.getClientRects()].map(it => it.top)).size > 1) faults.push(`${word[0]} is broken`);
  }
return faults;
"""


class Browser:
    def __init__(self, base: str, pictures: Path) -> None:
        self.base, self.pictures = base, pictures

    def send(self, path: str, body: object = None, method: str = "POST") -> object:
        data = json.dumps(body or {}).encode() if method == "POST" else None
        try:
            with urllib.request.urlopen(
                urllib.request.Request(self.base + path, data, method=method)
            ) as reply:
                return json.load(reply)["value"]
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{path} {body}: {json.load(error)['value']['message']}") from None

    def script(self, text: str, *arguments: object) -> object:
        return self.send("/execute/sync", {"script": text, "args": arguments})

    def emulate(self, command: str, **parameters: object) -> None:
        self.send("/goog/cdp/execute", {"cmd": f"Emulation.{command}", "params": parameters})

    def find(self, xpath: str) -> str:
        return self.send("/element", {"using": "xpath", "value": xpath})[ELEMENT]

    def press(self, xpath: str) -> None:
        try:
            self.send(f"/element/{self.find(xpath)}/click")
        except RuntimeError as error:
            if "stale element" not in str(error):
                raise
            # The first page replaces its content every ten seconds. Nothing was clicked.
            self.press(xpath)

    def click(self, text: str) -> None:
        named = f'[normalize-space()="{text}"]'
        self.press(f'//a{named} | //button{named} | //label[contains(., "{text}")]/input[@type="radio"]')

    def click_twice(self, text: str) -> None:
        """The second click comes while the response to the first is under way, and the browser drops that."""
        button = {ELEMENT: self.find(f'//button[normalize-space()="{text}"]')}
        self.script("const it = arguments[0]; setTimeout(() => it.click(), 100); it.click()", button)

    @contextmanager
    def new_tab(self, text: str) -> Iterator[None]:
        """Clicks what opens a new tab, and closes that afterwards."""
        first = self.send("/window", method="GET")
        self.click(text)
        limit = time.monotonic() + PATIENCE
        while not (others := set(self.send("/window/handles", method="GET")) - {first}):
            if time.monotonic() > limit:
                raise RuntimeError(f"{text} opens no tab")
        self.send("/window", {"handle": others.pop()})
        yield
        self.send("/window", method="DELETE")
        self.send("/window", {"handle": first})

    def delay(self, milliseconds: int) -> None:
        conditions = {"latency": milliseconds, "download_throughput": -1, "upload_throughput": -1}
        self.send("/chromium/network_conditions", {"network_conditions": conditions})

    def value(self, label: str) -> str:
        return self.send(f"/element/{self.find(self.field(label))}/property/value", method="GET")

    def field(self, label: str) -> str:
        named = f'//label[starts-with(normalize-space(), "{label}")]/*[not(@type="radio")]'
        return f'({named} | //*[starts-with(@aria-label, "{label}")])[1]'

    def write(self, label: str, text: str) -> None:
        field = self.find(self.field(label))
        self.send(f"/element/{field}/clear")
        self.send(f"/element/{field}/value", {"text": text})

    def choose(self, label: str, option: str) -> None:
        self.press(f'{self.field(label)}/option[normalize-space()="{option}"]')

    def type(self, keys: str) -> None:
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.send("/actions", {"actions": [{"type": "key", "id": "keys", "actions": actions}]})

    def tab_to(self, text: str) -> None:
        """Presses Tab until the focus is on a control with this text or label."""
        name = "const it = document.activeElement; return it.ariaLabel ?? (it.labels?.[0] ?? it).textContent"
        for _ in range(200):
            self.type(TAB)
            if self.script(name).strip().startswith(text):
                return
        raise RuntimeError(f"the keyboard does not reach {text}")

    def text(self) -> str:
        return self.script("return document.body?.innerText ?? ''")

    def see(self, *texts: str, picture: str = "") -> None:
        """Waits for the texts. With a picture, it checks the layout at each width."""
        limit = time.monotonic() + PATIENCE
        while missing := [text for text in texts if text not in self.text()]:
            if time.monotonic() > limit:
                raise RuntimeError(f"the page does not say {missing}:\n{self.text()}")
        for width in WIDTHS if picture else ():
            self.resize(width, 200)
            faults = self.script(FAULTS, width)
            self.resize(width, min(self.script("return document.documentElement.scrollHeight"), 2400))
            image = base64.b64decode(self.send("/screenshot", method="GET"))
            (self.pictures / f"{picture}-{width}.png").write_bytes(image)
            if faults:
                raise RuntimeError(f"{self.pictures}/{picture}-{width}.png: {faults}")

    def await_other_text(self, text: str) -> None:
        limit = time.monotonic() + PATIENCE
        while text in self.text():
            if time.monotonic() > limit:
                raise RuntimeError(f"the page still says {text}")

    def resize(self, width: int, height: int) -> None:
        self.emulate(
            "setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False
        )


@contextmanager
def browser(pictures: Path) -> Iterator[Browser]:
    with subprocess.Popen(["chromedriver", "--port=0"], stdout=subprocess.PIPE, text=True) as driver:
        try:
            ports = (re.search(r"started successfully on port (\d+)", line) for line in driver.stdout)
            it = Browser(f"http://127.0.0.1:{next(filter(None, ports))[1]}", pictures)
            arguments = ["--headless=new", "--no-sandbox", "--disable-gpu", "--hide-scrollbars"]
            options = {"goog:chromeOptions": {"args": arguments}, "goog:loggingPrefs": {"browser": "ALL"}}
            it.base += (
                f"/session/{it.send('/session', {'capabilities': {'alwaysMatch': options}})['sessionId']}"
            )
            try:
                it.send("/timeouts", {"implicit": PATIENCE * 1000})
                yield it
                errors = [entry["message"] for entry in it.send("/se/log", {"type": "browser"})]
                if errors := [error for error in errors if re.search("Content Security|Uncaught", error)]:
                    raise RuntimeError(errors)
            finally:
                it.send("", method="DELETE")  # closes the browser
        finally:
            driver.kill()
