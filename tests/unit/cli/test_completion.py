"""What Tab offers: what the parsers take at that place, and the names that the cluster has."""

from __future__ import annotations

import pytest

from kvmha.cli.completion import find_candidates
from kvmha.cli.main import VERBS, main, make_parser
from kvmha.tools.pacemaker import CIB_FILE
from kvmha.tools.pacemaker.cib_names import CibNames, read_names
from tests.fakes import FakeHost


@pytest.fixture
def host(checkout):
    host = FakeHost()
    recorded = checkout / "tests/contract/recorded/pacemaker-2.1.5"
    host.files[CIB_FILE] = (recorded / "cluster/well.cib.xml").read_bytes()
    return host


@pytest.mark.parametrize(
    ("line", "candidates"),
    [
        ("mi", ["migrate"]),
        ("guest re", ["remove", "restart", "rename", "resume"]),
        ("guest sh", ["show"]),
        ("migrate ", ["web1", "web2", "web3"]),
        ("migrate web1 ", ["n1", "n2", "n3"]),
        ("migrate --dry-run web1 n", ["n1", "n2", "n3"]),
        ("migrate --d", ["--dry-run"]),
        ("migrate --dry-run --d", []),
        ("migrate --fo", []),
        ("drill run node-lost --node ", ["n1", "n2", "n3"]),
        ("drill run node-lost --node = n", ["n1", "n2", "n3"]),
        ("drill run node-lost --node =", ["n1", "n2", "n3"]),
        ("backup run web1 ", ["web2", "web3"]),
        ("adopt v", ["vip"]),
        ("whatif ki", ["kill"]),
        ("whatif kill ", ["n1", "n2", "n3"]),
        ("whatif kill n1 th", ["then"]),
        ("whatif migrate web1 n", ["n1", "n2", "n3"]),
        ("lab power n1 o", ["off", "on"]),
        ("lab power ", []),
        ("no-such-verb ", []),
        ("guest no-such-verb ", []),
        ("whatif --cib ", None),
        ("cluster check ", None),
        ("guest set web1 disk = /srv/", None),
    ],
)
def test_candidates(line, candidates, host):
    assert find_candidates(line.split(" "), host, make_parser) == candidates


def test_all_verbs_are_offered_and_none_that_only_kvmha_calls(host):
    assert find_candidates([""], host, make_parser) == list(VERBS)
    assert find_candidates([], host, make_parser) == list(VERBS)
    assert find_candidates(["drill", ""], host, make_parser) == ["list", "plan", "run", "abort", "report", "history"]


def test_where_no_argument_is_left_options_are_offered(host):
    assert "--json" in find_candidates(["status", ""], host, make_parser)
    assert "--json" in find_candidates(["migrate", "web1", "n2", ""], host, make_parser)


def test_without_a_cluster_there_are_no_names(capsys):
    assert read_names(FakeHost()) == CibNames()
    assert main(["--complete", "migrate", ""], FakeHost()) == 0
    assert capsys.readouterr().out.strip() == ""


def test_what_drbd_calls_its_resources(host, checkout):
    recorded = checkout / "tests/contract/recorded/pacemaker-2.1.5"
    host.files[CIB_FILE] = (recorded / "drbd/both.cib.xml").read_bytes()
    names = read_names(host)
    assert names.drbd
    assert find_candidates(["drbd", "status", ""], host, make_parser) == list(names.drbd)


def test_every_kind_of_name_that_parsers_have_is_one_that_the_cluster_answers(host):
    # A parser that renames GUEST would lose its names without a sign.
    assert find_candidates(["preflight", ""], host, make_parser) == ["web1", "web2", "web3"]
    assert find_candidates(["drain", ""], host, make_parser) == ["n1", "n2", "n3"]
    assert find_candidates(["undrain", ""], host, make_parser) == ["n1", "n2", "n3"]
