"""Finds the places where a text with a remedy becomes a bare one: f-strings, ``%``, ``str.format`` and ``str.join``.

A text has a remedy if it comes from ``advise``, or from a field ``remedy``. It is followed through expressions,
variables, constants, parameters named ``remedy``, and the results of functions. Of methods it knows those of ``self``.
"""

from __future__ import annotations

import ast

ADVISING = {"advise", "advise_step"}
KEEPING = {"about", "filter", "join", "list", "str", "tuple", "with_condition", "with_remedy", "with_subject"}
COMPREHENSIONS = (ast.GeneratorExp, ast.ListComp)


def find_drops(sources):
    """Return the file, the line and the expression of each drop in these sources, which are by file."""
    modules = {}
    for path, text in sources.items():
        name = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        modules[name] = _Scope(path, ast.parse(text), None, modules)
    scopes = [scope for module in modules.values() for scope in module.list_all()]
    while sum(scope.learn() for scope in scopes):
        pass
    return sorted({drop for scope in scopes for drop in scope.find_drops()})


class _Scope:
    """A module or a function, and those of its names that may hold a remedy, or return one."""

    def __init__(self, path, tree, outer, modules):
        self.path, self.tree, self.outer, self.modules = path, tree, outer, modules
        self.names = {"remedy"} & {each.arg for each in tree.args.args + tree.args.kwonlyargs} if outer else set()
        self.imports = dict(outer.imports) if outer else {}
        self.inner, self.flows, self.texts = [], [], []
        self._visit(tree)

    def _visit(self, parent):
        for node in ast.iter_child_nodes(parent):
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                self.inner.append(_Scope(self.path, node, self, self.modules))
                continue
            if isinstance(node, ast.ImportFrom):
                self.imports.update({each.asname or each.name: (node.module, each.name) for each in node.names})
            elif isinstance(node, (ast.Return, ast.Yield, ast.YieldFrom)):
                self.flows.append((None, node.value))
            elif isinstance(node, ast.Assign):
                self.flows.append((node.targets[0], node.value))
            elif isinstance(node, (ast.AugAssign, ast.AnnAssign, ast.NamedExpr)):
                self.flows.append((node.target, node.value))
            elif isinstance(node, (ast.For, ast.comprehension)):
                self.flows.append((node.target, node.iter))
            elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") in ("append", "extend"):
                self.flows += [(node.func.value, each) for each in node.args]
            self.texts += _list_flattened(node)
            self._visit(node)

    def list_all(self):
        return [self, *(scope for each in self.inner for scope in each.list_all())]

    def learn(self):
        """Note the names that get a remedy, and return how many are new."""
        count = 0
        for target, value in self.flows:
            owner, name = (self.outer, self.tree.name) if target is None else (self, getattr(target, "id", ""))
            if name and name not in owner.names and self.has_remedy(value):
                owner.names.add(name)
                count += 1
        return count

    def knows(self, name):
        module, own = self.imports.get(name, ("", ""))
        if module in self.modules and self.modules[module] is not self:
            return self.modules[module].knows(own)
        return name in self.names or (self.outer is not None and self.outer.knows(name))

    def has_remedy(self, node):
        if isinstance(node, ast.Name):
            return self.knows(node.id)
        if isinstance(node, ast.Attribute):
            owner = getattr(node.value, "id", "")
            scope = self.outer if owner == "self" else self.modules.get(".".join(self.imports.get(owner, ())))
            return node.attr == "remedy" or (scope is not None and scope.knows(node.attr))
        if isinstance(node, ast.Call):
            name = getattr(node.func, "id", "") or getattr(node.func, "attr", "")
            if name not in KEEPING:
                is_filled = name == "format" and isinstance(node.func, ast.Attribute)
                return name in ADVISING or self.has_remedy(node.func.value if is_filled else node.func)
        return any(map(self.has_remedy, _list_kept(node)))

    def find_drops(self):
        return ((self.path, each.lineno, ast.unparse(each)) for each in self.texts if self.has_remedy(each))


def _list_kept(node):
    """Return the parts of an expression whose remedies it keeps."""
    if isinstance(node, ast.Call):
        return () if _list_flattened(node) else node.args
    if isinstance(node, ast.BinOp):
        return (node.left, node.right)
    if isinstance(node, ast.IfExp):
        return (node.body, node.orelse)
    if isinstance(node, (ast.BoolOp, ast.Dict)):
        return node.values
    if isinstance(node, (ast.Tuple, ast.List)):
        return node.elts
    if isinstance(node, COMPREHENSIONS):
        return (node.elt,)
    return (node.value,) if isinstance(node, (ast.Starred, ast.Subscript, ast.NamedExpr)) else ()


def _list_flattened(node):
    """Return the parts of an expression that it makes bare text of."""
    if isinstance(node, ast.FormattedValue):
        return [node.value]
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mod):
        return [node.right]
    method = getattr(node.func, "attr", "") if isinstance(node, ast.Call) else ""
    if method == "format" or (method == "join" and isinstance(node.func.value, ast.Constant)):
        return [*node.args, *(each.value for each in node.keywords)]
    return []
