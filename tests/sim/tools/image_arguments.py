"""The command lines of QEMU's tools: their options, and the names of images."""

from __future__ import annotations

import json

from tests.sim.programs import NotPlayed
from tests.sim.tools import images


def parse_options(words, flags=(), valued=()):
    """Return the options by name, and the other words. An option that is repeated has its values in ``NAME...``."""
    options = {}
    rest = []
    words = list(words)
    while words:
        word = words.pop(0)
        name, equals, value = word.partition("=")
        if word == "--":
            return options, rest + words
        if word in flags:
            options[word] = True
        elif name in valued:
            options[name] = value if equals else words.pop(0)
            options.setdefault(f"{name}...", []).append(options[name])
        elif word.startswith("-"):
            raise NotPlayed(f"the option {word}")
        else:
            rest.append(word)
    return options, rest


def _parse_layer(options):
    """Return path, format and backing of an image that is given by its options."""
    if options["driver"] == "file":
        return options["filename"], "raw", None
    storage = options["file"]
    is_known = options.keys() <= {"driver", "file", "backing", "force-share"}
    if not is_known or storage["driver"] not in ("file", "host_device"):
        raise NotPlayed(f"the image {options}")
    backing = options["backing"] and _parse_layer(options["backing"]) if "backing" in options else images.FROM_HEADER
    return storage["filename"], options["driver"], backing


def _open_first_slice(process, options, **how):
    """Return the image of a slice that is all of it, or the part that a copy writes to."""
    image = open_named(process, f"json:{json.dumps(options['file'])}", "", **how)
    if image.size < options["size"] or (image.size > options["size"] and not how.get("write")):
        raise NotPlayed(f"the slice {options}")
    return image


def open_named(process, name, image_format, *, share=False, excludes=(), **how):
    """Return the image of a path, or of options in JSON, as a tool opens it. Raises ImageError."""
    if name.startswith("json:"):
        options = json.loads(name.removeprefix("json:"))
        if options.get("offset") == 0:
            return _open_first_slice(process, options, share=share, excludes=excludes, **how)
        name, image_format, backing = _parse_layer(options)
        share = share or options.get("force-share", False)
        how = {"backing": backing, **how}
    return images.open_image(process, name, image_format, share=share, excludes=excludes, **how)
