"""Every report, with markup in each text of users and guests: it stays text, in elements, attributes and SVG."""

from __future__ import annotations

import re
from html.parser import HTMLParser
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import jinja2
import pytest

from kvmha.actions.replication import storage_report
from kvmha.actions.status import status_page
from kvmha.cluster.downtime.drill_records import ERROR, Fate, Prediction, Recovery
from kvmha.cluster.html import rendering
from kvmha.cluster.whatif import timeline_svg
from kvmha.features.drill import report_page as drill_page
from kvmha.features.incidents import page as incident_page
from kvmha.features.incidents.store import IncidentMoment
from kvmha.features.site import rehearsal_page
from kvmha.features.site.rehearsal_run import RehearsedGuest
from kvmha.features.update import report_page as update_page
from kvmha.policy.backups.backup_records import ANSWERS, ProofRecord
from kvmha.policy.cluster.action_times import PlanMoment
from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.policy.timing import exact_time
from kvmha.problem import BAD, Problem
from tests.fakes import FakeHost
from tests.unit.actions.status.test_status_page import OUTAGE, content
from tests.unit.cli.test_site_status import machine
from tests.unit.features.drill.test_reports import run
from tests.unit.features.incidents.test_store import INCIDENT
from tests.unit.features.update.test_report_page import DONE, STOPPED
from tests.unit.policy.test_protection import WEB1, WHOLE

MARKUP = "\"'><u>&lt"
"""It ends an attribute, begins an element and a reference, and is so short that no chart shortens it."""


def make_recoveries(text):
    late = Recovery(name=text, node=text, started=21.0, gap_s=21.0, expected_s=9.0, limit_s=15.0)
    return late, Recovery(name=text)


def make_outcome(text):
    made = run(5)
    return made.replace(
        order=made.order.replace(node=text),
        cluster=text,
        message=text,
        moments=tuple(moment.replace(subject=text, node=text) for moment in made.moments),
        recoveries=make_recoveries(text)[:1],
        breaches=(Problem(code="failed", subject=text, said=text, at=5.0),),
        expected=Prediction(messages=("so", text), fates=(Fate(name=text, how="starts", nodes=(text,)),)),
        gates=((text, False, text),),
        offsets={text: 0.01},
        log=(text, text),
    )


def render_drill(text):
    outcome = make_outcome(text)
    return drill_page.render_html(outcome, [outcome.replace(id=run(1).id)], text)


def render_junit(text):
    return drill_page.render_junit(make_outcome(text).replace(result=ERROR))


def render_status(text):
    snapshot = WHOLE.replace(cluster=text, resources=(*WHOLE.resources, WEB1.replace(name=text)))
    outages = (OUTAGE.replace(guest=text, drill=text),)
    shown = content(snapshot, node=text, outages=outages, drills=(make_outcome(text),), notes=(text,))
    return status_page.format_page(shown, metrics_url=text)


def render_silence(text):
    return status_page.format_page(status_page.PageContent(node=text, at=1e9, error=text))


def render_standby(text):
    return status_page.render_page(machine(obstacle=text), metrics_url=text)


def render_incident(text):
    incident = INCIDENT.replace(
        node=text,
        cluster=text,
        title=text,
        drill=text,
        moments=(IncidentMoment(at=INCIDENT.at, message=text),),
        recoveries=make_recoveries(text),
        phases={"detection": 1.0, "boot": 9.0},
        savings=(text,),
        level=BAD,
        points=(Problem(code="fencing", level=BAD, said=text, remedy=text),),
        notes=(text,),
    )
    return incident_page.render_html(incident)


def render_update(text):
    updates = (PackageUpdate(name=text, version=text, installed=text),)
    node = DONE.replace(node=text, updates=updates, pauses={text: 1.0}, left_out=(text,))
    return update_page.render_html(STOPPED.replace(runner=text, said=text, nodes=(node,), differences=(text,)), 1200.0)


def render_rehearsal(text):
    result = ProofRecord(at=1e9, id=text, state=ANSWERS, seconds=9.0, said=text, service=text)
    guest = RehearsedGuest(guest=text, backup=text, age_s=600.0, notes=(text,), result=result)
    standby = SimpleNamespace(name=text, settings=SimpleNamespace(of=text), host=SimpleNamespace(name=lambda: text))
    return rehearsal_page.render_html(standby, [guest], 1e9)


def render_storage(text):
    host = FakeHost()
    host.wall_clock = lambda: 1e9
    check = storage_report.StorageCheck(subject=text, check=text, result=text)
    storage_report.write_report(host, "/report.html", text, [check], has_passed=False)
    return host.read("/report.html")


def render_whatif(text):
    never = PlanMoment(what="start", subject=text)
    moments = (never, never.replace(node=text, begins=exact_time(1.0), ends=exact_time(4.0)))
    return timeline_svg.svg(SimpleNamespace(phases=[SimpleNamespace(events=(text,), moments=moments)] * 2))


REPORTS = (
    render_drill,
    render_incident,
    render_junit,
    render_rehearsal,
    render_silence,
    render_standby,
    render_status,
    render_storage,
    render_update,
    render_whatif,
)


class Document(HTMLParser):
    """The tags, attributes and texts of a document, in their order."""

    def __init__(self, text):
        super().__init__()
        self.parts = []
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        self.parts += [f"<{tag}>", *(f"{name}={value}" for name, value in attrs)]

    def handle_endtag(self, tag):
        self.parts.append(f"</{tag}>")

    def handle_data(self, data):
        self.parts.append(data)


@pytest.mark.parametrize("render", REPORTS)
def test_markup_is_read_back_wherever_a_plain_word_is(render):
    word = "a" * len(MARKUP)
    plain = Document(render(word)).parts
    assert any(word in part for part in plain)
    assert Document(render(MARKUP)).parts == [part.replace(word, MARKUP) for part in plain]


@pytest.mark.parametrize(
    ("text", "back"),
    [
        (MARKUP, MARKUP),
        ("\x1b[31mred\x00", "?[31mred?"),
        ("a\ud800b\ufffe\uffff", "a?b??"),
        ("Büro \U0001f600", "Büro \U0001f600"),
    ],
)
def test_every_text_leaves_xml_that_can_be_read(text, back):
    assert ElementTree.fromstring(render_junit(text).encode()).find("testcase/error").get("message") == back
    assert f"what if: {back}" in ElementTree.fromstring(render_whatif(text).encode()).itertext()


def test_a_missing_value_is_an_error_and_no_gap():
    with pytest.raises(jinja2.UndefinedError):
        rendering.render("storage.html.j2")


def test_no_template_turns_the_escaping_off():
    templates = list(Path(rendering.FOLDER).iterdir())
    assert templates
    assert [path.name for path in templates if re.search(r"\|\s*safe\b|autoescape", path.read_text())] == []
