"""Decides which differences between two APIs break a user of the older one."""

import re
from collections import defaultdict, deque
from collections.abc import Container
from dataclasses import dataclass, field

from rust_api.model import BOX_FUTURE, Api, Item, Scope, exports, tagged

PATH = re.compile(r"[\w:]+")
TYPES = {"struct", "enum", "union", "trait", "type_alias"}
# Stable Rust cannot name these.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
# The value that a unit or tuple struct defines. A type alias does not export it.
CONSTRUCTOR = ("{constructor}", "constructor")


@dataclass
class Signature:
    text: str
    # A later version may drop any of these, but add none.
    requirements: set[str] = field(default_factory=set)
    # Older signatures that this one also serves.
    replaces: set[str] = field(default_factory=set)


# By name and kind. Impls for different type arguments may each define the same name.
Members = dict[tuple[str, str], list[Signature]]


def short(text: str) -> str:
    return re.sub(r"\b(\w+::)+", "", text)


def fields(item: Item) -> tuple[str, list[Item]]:
    """The form of a struct, union or variant, and its public fields."""
    form, body = tagged(item.body.get("kind", {"plain": item.body}))
    return form, item.children(body if form == "tuple" else (body or {}).get("fields", []))


def signature(scope: Scope) -> Signature:
    item = scope.item
    found = Signature(item.kind, scope.requirements())
    if not item.body:
        found.text = item.kind if item.kind == "macro" else item.path
    elif item.kind == "function":
        header = item.body["header"]
        found.text = scope.function(item.body["sig"], "async {}" if header["is_async"] else "{}")
        boxed = re.escape(BOX_FUTURE).replace(r"\{\}", "(.*)")
        found.replaces = {re.sub(f"-> {boxed}$", r"-> async \1", found.text)}
        limits = {"unsafe": header["is_unsafe"], "a non-const context": not header["is_const"]}
        found.requirements |= {name for name, applies in limits.items() if applies}
    elif item.kind == "struct_field":
        found.text = scope.show(item.body)
    elif item.kind in ("constant", "static", "assoc_const"):
        found.text = "mut " * item.body.get("is_mutable", 0) + scope.show(item.body["type"]).replace("&'static ", "&")
    elif item.kind == "type_alias":
        found.text = scope.show(item.body["type"])
    elif item.kind == "variant":
        found.text = f"{fields(item)[0]} variant"
    elif item.kind in ("trait", "assoc_type"):
        found.text += f": {' + '.join(scope.bounds(item.body['bounds']))}"
        limits = {"unsafe": item.body.get("is_unsafe"), "static dispatch": not item.body.get("is_dyn_compatible")}
        found.requirements |= {name for name, applies in limits.items() if applies}
    return found


def enter_impl(impl: Item, moved: dict[Item, Item]) -> Scope:
    scope = Scope(impl, moved).enter(impl)
    scope.variables["Self"] = scope.show(impl.body["for"])
    return scope


def impls(scope: Scope, trait: str | None) -> list[Scope]:
    """A type's impls of one trait, or its inherent impls."""
    found = []
    for impl in scope.item.children(scope.item.body.get("impls", [])):
        name = short(impl.body["trait"]["path"]) if impl.body["trait"] else None
        if name == trait:
            found.append(enter_impl(impl, scope.moved))
    return found


def members(scope: Scope) -> Members:
    """The fields, variants and associated items of a type or trait."""
    item = scope.item
    found: Members = defaultdict(list)
    form, public = fields(item)
    if item.kind == "struct" and (form == "unit" or (form == "tuple" and None not in item.body["kind"]["tuple"])):
        found[CONSTRUCTOR].append(Signature(form))
    for child in public + item.children(item.body.get("items", item.body.get("variants", []))):
        found[child.name, child.kind].append(signature(scope.enter(child, "U")))
        for part in fields(child)[1]:
            found[f"{child.name}::{part.name}", part.kind].append(signature(scope.enter(part)))

    for inner in impls(scope, None):
        for child in item.children(inner.item.body["items"]):
            method = signature(inner.enter(child, "U"))
            method.requirements |= inner.requirements()
            found[child.name, child.kind].append(method)
    return found


def through_deref(scope: Scope, visiting: frozenset[Item] = frozenset()) -> Members:
    """The fields and methods that a type gets from its `Deref` target."""
    found: Members = defaultdict(list)
    receivers = ("fn(self: &Self", "fn(self: &mut Self") if impls(scope, "DerefMut") else ("fn(self: &Self",)
    for inner in impls(scope, "Deref"):
        declared = next(item for item in inner.item.children(inner.item.body["items"]) if item.name == "Target")
        target = inner.definition(declared.body["type"])
        if not target or target.item in visiting:
            continue
        for (name, kind), signatures in (through_deref(target, visiting | {scope.item}) | members(target)).items():
            for one in signatures:
                if shared := re.fullmatch("alloc::sync::Arc<(.*)>", one.text):
                    one.replaces = {shared[1], f"alloc::boxed::Box<{shared[1]}>"}
                if kind == "struct_field" or one.text.startswith(receivers):
                    found[name, kind].append(one)
    return found


def required(trait: Item) -> set[str]:
    """The items of a trait that have no default."""
    default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
    return {item.name for item in trait.children(trait.body.get("items", [])) if not item.body[default[item.kind]]}


def trait_impls(api: Api, moved: dict[Item, Item]) -> dict[str, Signature]:
    """The impls of all crates, because an impl may move to the crate of any type that it names."""
    found = {}
    for impl in api.items.values():
        if impl.kind != "impl" or not impl.body["trait"] or impl.body["is_negative"]:
            continue
        if short(impl.body["trait"]["path"]) not in UNSTABLE_TRAITS:
            scope = enter_impl(impl, moved)
            types = [item for item in impl.children(impl.body["items"]) if item.kind == "assoc_type"]
            text = ", ".join(sorted(f"{item.name} = {scope.show(item.body['type'])}" for item in types))
            name = f"impl {scope.path(impl.body['trait'])} for {scope.variables['Self']}"
            found[name] = Signature(text, scope.requirements())
    return found


def converts(old: str, new: str, conversions: Container[str]) -> bool:
    """Whether the only change is a parameter that became `impl Into<T>`, and its former type converts to `T`."""
    split = re.fullmatch(r"(.*)impl core::convert::Into<([\w:]+)>(.*->.*)", new)
    if not split or not old.startswith(split[1]) or not old.endswith(split[3]):
        return False
    former = old.removeprefix(split[1]).removesuffix(split[3])
    return f"impl core::convert::From<{former}> for {split[2]}" in conversions


def difference(old: Signature, new: Signature, conversions: Container[str]) -> str | None:
    if old.text != new.text and old.text not in new.replaces and not converts(old.text, new.text, conversions):
        text = f"changed from `{old.text}` to `{new.text}`"
        return text if short(old.text) == short(new.text) else short(text)
    added = new.requirements - old.requirements
    return f"now requires {short(', '.join(sorted(added)))}" if added else None


class Comparison:
    def __init__(self, old: Api, new: Api) -> None:
        self.broken: dict[str, str] = {}
        self.added: set[str] = set()
        # The public paths of each old item, shortest first, and what they resolve to now.
        self.paths: dict[Item, dict[str, Item | None]] = defaultdict(dict)
        self.moved: dict[Item, Item] = {}
        # The paths in the old signatures compared so far.
        self.mentioned: set[str] = set()
        self.new_impls = trait_impls(new, {})

        self.resolve_paths(old, new)
        unexported = self.match_unexported(old, new)
        self.moved |= unexported
        for item, paths in self.paths.items():
            if gone := [path for path, successor in paths.items() if not successor]:
                self.broken[gone[0]] = f"{item.kind} is gone" + "".join(f", also as {path}" for path in gone[1:])
            remaining = {path: successor for path, successor in paths.items() if successor}
            for successor in dict.fromkeys(remaining.values()):
                self.compare_item(next(path for path in remaining if remaining[path] == successor), item, successor)

        while reached := [item for item, successor in unexported.items() if successor.path in self.mentioned]:
            for item in reached:
                self.compare_item(item.path, item, unexported.pop(item))
        for item in unexported:
            del self.moved[item]
        self.compare_impls(old)

    def resolve_paths(self, old: Api, new: Api) -> None:
        queue = deque((name, root, new.roots.get(name)) for name, root in old.roots.items())
        visited = set()
        while queue:
            path, item, successor = queue.popleft()
            self.paths[item][path] = successor
            if successor and {item.kind, successor.kind} <= TYPES:
                self.moved.setdefault(item, successor)
            if item.kind == "module" and (item, successor) not in visited:
                visited.add((item, successor))
                current = exports(successor) if successor else {}
                queue += [(f"{path}::{key[0]}", child, current.get(key)) for key, child in exports(item).items()]

    def match_unexported(self, old: Api, new: Api) -> dict[Item, Item]:
        """A signature can expose a type that has no public path. Finds it in place, or else by its unique name."""
        types = [item for item in new.items.values() if item.kind in TYPES]
        found = {}
        for item in old.items.values():
            if item.kind in TYPES and item not in self.paths:
                namesakes = [one for one in types if one.name == item.name]
                candidates = [one for one in namesakes if one == item] or namesakes
                if len(candidates) == 1:
                    found[item] = candidates[0]
        return found

    def compare_item(self, path: str, item: Item, successor: Item) -> None:
        old = Scope(item, self.moved).enter(item)
        arguments = list(old.variables.values())
        new = old.bind(successor, arguments) if item.kind in TYPES else Scope(successor, {}).enter(successor)
        if item.kind == "type_alias" and successor.kind in TYPES:
            self.compare(path, Signature(old.named(item, arguments)), [Signature(new.named(successor, arguments))])
            return
        if item.kind != new.unaliased().item.kind:
            self.broken[path] = f"changed from {item.kind} to {successor.kind}"
            return
        if len(new.variables) < len(arguments) or "_" in new.variables.values():
            self.broken[path] = "changed its number of generic parameters"

        new = new.unaliased()
        self.compare(path, signature(old), [signature(new)])
        if item.kind in TYPES:
            self.compare_members(path, old, new, aliased=successor.kind == "type_alias")

    def compare_members(self, path: str, old: Scope, new: Scope, *, aliased: bool) -> None:
        before = members(old)
        after = members(new)
        if aliased:
            after.pop(CONSTRUCTOR, None)
        reachable = through_deref(new) | after
        for (name, kind), signatures in before.items():
            # The fields of a broken variant are not reported again.
            if "::" not in name or f"{path}::{name.split('::')[0]}" not in self.broken:
                for one in signatures:
                    self.compare(f"{path}::{name}", one, reachable.get((name, kind), []))

        for name in required(new.item) - required(old.item):
            self.broken[f"{path}::{name}"] = "is a new required trait item"
        for name, kind in after.keys() - before.keys():
            in_new_variant = "::" in name and (name.split("::")[0], "variant") not in before
            if kind in ("struct_field", "variant") and not in_new_variant:
                self.added.add(f"{path}::{name}")

    def compare_impls(self, old: Api) -> None:
        # These are either reported as gone or were never public.
        unmatched = {item.path for item in old.items.values() if item.kind in TYPES and item not in self.moved}
        unmatched -= {item.path for item in self.moved.values()}
        for name, impl in trait_impls(old, self.moved).items():
            if unmatched.isdisjoint(PATH.findall(name)):
                self.compare(name, impl, [self.new_impls[name]] if name in self.new_impls else [])

    def compare(self, name: str, old: Signature, candidates: list[Signature]) -> None:
        self.mentioned.update(PATH.findall(old.text))
        problems = [difference(old, new, self.new_impls) for new in candidates] or ["is gone"]
        if all(problems):
            self.broken[name] = str(problems[0])
