"""A field is taken out of a cluster.yaml, however that is written."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import yaml_editor


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("- {name: a, prefers: n1}\n", "- {name: a}\n"),
        ("- prefers: n1\n  name: a\n", "- name: a\n"),
        ("- name: a  # shop\n  prefers: n1  # near\n  vcpu: 2\n", "- name: a  # shop\n  vcpu: 2\n"),
        ("- name: a\n  prefers: n1", "- name: a"),
        ("- prefers: n1\n- name: b\n", "- {}\n- name: b\n"),
        ("- <<: {prefers: n1, vcpu: 2}\n  name: a\n", "- {vcpu: 2, name: a}\n"),
        ("- name: a\n", "- name: a\n"),
    ],
)
def test_a_field_is_removed(before, after):
    assert yaml_editor.remove_field(before, (0, "prefers")) == after
