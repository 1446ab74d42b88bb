"""The parsers name their handlers by texts, which the type checker does not follow."""

from __future__ import annotations

import functools
import importlib
import inspect

from kvmha.cli import main


def list_handlers(parser):
    yield parser.get_default("handler")
    for below in parser.verbs.choices.values() if parser.verbs else ():
        yield from list_handlers(below)


def test_each_deferred_handler_exists_and_returns_an_exit_code():
    parser = main.Parser()
    main.add_verbs(parser.add_subparsers(), main.VERBS)
    names = {handler.args for handler in list_handlers(parser) if isinstance(handler, functools.partial)}
    assert len(names) > 80
    for module, function in names:
        signature = inspect.signature(getattr(importlib.import_module(module), function))
        assert module.startswith("kvmha.cli.")
        assert [each.annotation for each in signature.parameters.values()] == ["argparse.Namespace", "Host"], function
        assert signature.return_annotation == "int", function
