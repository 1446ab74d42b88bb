"""The page in Cockpit as a person uses it: Debian's Chromium, which has no network but the lab's."""

from __future__ import annotations

import base64
import contextlib
import time

import pytest
from selenium import webdriver
from selenium.common import exceptions
from selenium.webdriver.chrome.service import Service

from tests import browser
from tests.lab.cockpit_server import ADMIN, PASSWORD

LIMIT_S = 120.0

NOT_YET = (
    exceptions.ElementClickInterceptedException, exceptions.ElementNotInteractableException,
    exceptions.StaleElementReferenceException,
)  # fmt: skip

FIND = """\
const [selector, text, isWhole] = arguments, top = [...document.querySelectorAll("dialog[open]")].pop() || document;
return [...top.querySelectorAll(selector)].find(each => each.checkVisibility() && (isWhole
    ? !each.disabled && [each.textContent, each.ariaLabel, each.title].includes(text)
    : !text || each.innerText.includes(text)));
"""

COUNT_JOBS = "return document.querySelector('.jobs').childElementCount"

HEIGHT = """\
const dialog = document.querySelector("dialog[open]");
const height = dialog ? dialog.scrollHeight + 60 : document.body.scrollHeight;
return window.frameElement.getBoundingClientRect().top + height;
"""

CHOOSE = """\
if (![...arguments[0].options].some(option => option.value === arguments[1])) return false;
arguments[0].value = arguments[1];
for (const name of ["input", "change"]) arguments[0].dispatchEvent(new Event(name, {bubbles: true}));
return true;
"""

IS_DARK = "return document.documentElement.classList.contains('dark')"

OVERFLOW = "return document.documentElement.scrollWidth - document.documentElement.clientWidth"


def card(title):
    """Return the selector of a card."""
    return f"section[aria-label='{title}']"


LOGGED_BY_NOVNC = ("Failed when connecting: Connection closed", "A VideoFrame was garbage collected")
"""Each try to reach a guest that has just ended or moved, and the frame with which 1.6 tests for H.264."""


class Page:
    """Every step waits for what it needs; while a dialog is open, only that is looked at."""

    def __init__(self, lab, driver, address, artefacts):
        self.lab = lab
        self.driver = driver
        self.address = address
        self.artefacts = artefacts

    def wait(self, what, condition, limit=LIMIT_S):
        """Return what a condition returns once that is true."""
        until = time.monotonic() + limit
        while time.monotonic() < until:
            with contextlib.suppress(*NOT_YET):
                if found := condition():
                    return found
            time.sleep(0.2)
        self.driver.save_screenshot(str(self.artefacts / "failure.png"))
        pytest.fail(f"{what}: not within {limit:.0f} s; the page says:\n{self.text()[-3000:]}\n{self.read_errors()}")

    def log_in(self, user=ADMIN, *, is_admin=True):
        self.driver.get(f"{self.address}/kvmha")
        # Where Cockpit remembers that administrative access was turned on.
        self.script("localStorage.setItem(...arguments)", f"superuser:{user}", "any" if is_admin else "none")
        self.find("#login-user-input").send_keys(user)
        self.find("#login-password-input").send_keys(f"{PASSWORD}\n")
        self.enter_frame()

    def enter_frame(self):
        self.driver.switch_to.default_content()
        self.driver.switch_to.frame(self.find("iframe[name$='/kvmha']"))
        self.find("nav")

    def script(self, code, *arguments):
        return self.driver.execute_script(code, *arguments)

    def text(self, selector="body"):
        return self.script("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def has(self, selector, text=""):
        return self.script(FIND, selector, text, False)

    def find(self, selector, text="", limit=LIMIT_S):
        """Return the first visible element that has this text."""
        return self.wait(f"{selector} with {text!r}", lambda: self.has(selector, text), limit)

    def click(self, label, within=""):
        def press():
            element = self.script(FIND, f"{within} :is(a, button)", label, True)
            return element and not element.click()

        self.wait(f"the button {label}", press)

    def open_guest(self, name):
        self.click("Guests", "nav")
        self.click(name)
        self.find(".title h2", name)

    def fill(self, **values):
        """Fill in the dialog's fields; True sets a switch."""
        for name, value in values.items():
            field = self.find(f"[name='{name.replace('_', '-')}']")
            if value is True:
                field.click()
                continue
            if field.tag_name == "select":
                assert self.script(CHOOSE, field, value), f"{name} does not offer {value}: {field.text}"
                continue
            if field.get_attribute("type") != "file":
                field.clear()
            field.send_keys(value)

    def start(self, command, **values):
        """Fill in the dialog, see its command and its dry run, and start it. Return what the dry run has said."""
        self.fill(**values)
        assert self.find(".command").text == command
        answer = self.find(".answer .notice").text
        assert answer.startswith("Dry run"), answer
        self.lab.note_command("n1", command)
        self.wait("it starts", lambda: not self.find("footer [type=submit]:enabled").click())
        self.find("footer", "Close")
        return answer

    def finish(self, last_words=""):
        """Wait until the job of the dialog has ended well and has said this, and close the dialog."""
        ending = self.find("[role=log] + div .notice", limit=3 * LIMIT_S).text
        assert ending == "Done", self.text("dialog")
        if last_words:
            self.find("[role=log]", last_words)
        listed = self.script(COUNT_JOBS)
        self.click("Close")
        # All below it then moves up, so that a click in that moment would miss.
        self.wait("the job has left the list", lambda: self.script(COUNT_JOBS) < listed)

    def act(self, command, last_words="", **values):
        self.start(command, **values)
        self.finish(last_words)

    def wait_until_read(self):
        self.wait("all is read", lambda: not self.has(".busy, .outdated"))

    def read_errors(self):
        """Return what the page's own scripts have thrown, or were refused, since the last call."""
        lines = (entry["message"] for entry in self.driver.get_log("browser") if entry["level"] == "SEVERE")
        own = (line for line in lines if "/kvmha/" in line.partition(" ")[0])
        return [line for line in own if not any(words in line for words in LOGGED_BY_NOVNC)]

    def resize(self, width, height):
        metrics = {"width": width, "height": int(height), "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        self.driver.execute_async_script("requestAnimationFrame(() => requestAnimationFrame(arguments[0]))")

    def keep_screenshots(self, name):
        """Keep the whole view as a telephone and a desk show it, light and dark; nothing may run out of the width."""
        for width in (browser.PHONE, browser.DESK):
            self.resize(width, 800)
            self.resize(width, min(max(self.script(HEIGHT) + 60 * (width == browser.PHONE), 600), 4000))
            for scheme in ("dark", "light"):
                media = {"features": [{"name": "prefers-color-scheme", "value": scheme}]}
                self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", media)
                self.wait(scheme, lambda scheme=scheme: self.script(IS_DARK) == (scheme == "dark"))
                image = self.driver.execute_cdp_cmd("Page.captureScreenshot", {})["data"]
                (self.artefacts / f"{name}-{width}-{scheme}.png").write_bytes(base64.b64decode(image))
            assert self.script(OVERFLOW) == 0, f"{name} runs out of a width of {width}"
        self.resize(browser.DESK, 900)


@contextlib.contextmanager
def opened_browser(lab, address, folder, artefacts):
    """Give a page that nobody has logged in to. The driver talks to the browser by a pipe."""
    program = folder / "chromium"
    program.write_text(f'#!/bin/sh\nexec nsenter --net=/run/netns/{lab.plan.netns} {browser.PROGRAM} "$@"\n')
    program.chmod(0o755)
    options = webdriver.ChromeOptions()
    options.binary_location = str(program)
    options.accept_insecure_certs = True
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    more = ("--remote-debugging-pipe", "--disable-dev-shm-usage", "--no-proxy-server", "--window-size=1280,900")
    for word in (*browser.FLAGS, *more, f"--user-data-dir={folder / 'profile'}"):
        options.add_argument(word)
    artefacts.mkdir(parents=True, exist_ok=True)
    driver = webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options)
    try:
        yield Page(lab, driver, address, artefacts)
    finally:
        driver.quit()
