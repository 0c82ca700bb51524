"""Adds to releases/api.rs each use of the public API that it lacks. It stops compiling when the API breaks.

It removes nothing, since earlier releases have pinned it, and names no hidden item, since none is promised.
Arguments: rustdoc's JSON files, with hidden items. Written for the format of Rust 1.95.
"""

import json
import re
import sys
from collections import defaultdict
from dataclasses import replace
from pathlib import Path
from typing import Iterator

from syntax import Json, Syntax, angled, tagged

API: Path = Path(__file__).parents[1] / "releases/api.rs"
NO_GENERICS: Json = {"params": [], "where_predicates": []}
UNSTABLE = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone"}

crates: dict[str, Json] = {Path(it).stem: json.loads(Path(it).read_text()) for it in sys.argv[1:]}
defined: dict[tuple[str, str], tuple[Json, Json]] = {
    ("::".join(it["path"]), it["kind"]): (crate, crate["index"][number])
    for crate in crates.values()
    for number, it in crate["paths"].items()
    if it["crate_id"] == 0 and number in crate["index"]
}


def items(crate: Json, numbers: list[int]) -> list[Json]:
    return [crate["index"][str(number)] for number in numbers]


def has(item: Json, attribute: str) -> bool:
    return attribute in json.dumps(item["attrs"])


def where(predicates: list[str]) -> str:
    return f" where {', '.join(predicates)}" if predicates else ""


def is_hidden(crate: Json, trait: Json) -> bool:
    found = defined.get(("::".join(crate["paths"][str(trait["id"])]["path"]), "trait"))
    return found is not None and has(found[1], "doc(hidden)")


def exports(crate: Json, module: Json, prefix: str) -> Iterator[tuple[str, tuple[str, str]]]:
    """Each public path below a module, with the defining path and the kind of its item."""
    for item in items(crate, module["inner"]["module"]["items"]):
        if has(item, "doc(hidden)"):
            continue
        named = item["inner"].get("use", item)
        summary = crate["paths"][str(named["id"])]
        key = "::".join(summary["path"]), summary["kind"]
        if key in defined and has(defined[key][1], "doc(hidden)"):
            continue
        path = prefix if named.get("is_glob") else f"{prefix}::{named['name']}"
        if path != prefix:
            yield path, key
        if summary["kind"] == "module" and key in defined:
            yield from exports(*defined[key], path)


def call(syntax: Syntax, path: str, function: Json, outer: Json = NO_GENERICS) -> str:
    """A function with the released signature, which calls the real one."""
    lifetimes, types, predicates = syntax.generics(outer, function["generics"])
    inputs = [syntax.type(it) for _, it in function["sig"]["inputs"]]
    output = syntax.returns(function["sig"])
    if inputs and function["sig"]["inputs"][0][0] == "self" and re.match("&(?!')", inputs[0]):
        # A free function does not get its elided lifetimes from the first parameter.
        named = re.sub("&(?!')", "&'this ", output).replace("'_", "'this")
        if named != output:
            lifetimes, inputs[0], output = ["'this", *lifetimes], f"&'this {inputs[0][1:]}", named
    own = angled(syntax.generics(function["generics"])[1])
    body = f"{path}{own and '::'}{own}({', '.join(f'a{n}' for n in range(len(inputs)))})"
    prefix = "const " * function["header"]["is_const"]
    if function["header"]["is_async"]:
        # Whether the future of a generic function is `Send` may depend on its arguments.
        is_open = any(it.startswith("impl ") and "Send" not in it for it in inputs)
        is_open |= any(not re.search(rf"\b{it}: [^;]*\bSend\b", ";".join(predicates)) for it in types)
        is_open |= "AsyncFn" in "".join(predicates + inputs)
        prefix, body = "async ", f"{body}.await" if is_open else f"send({body}).await"
    parameters = ", ".join(f"a{n}: {it}" for n, it in enumerate(inputs))
    return f"{prefix}fn f{angled(lifetimes + types)}({parameters}){output}{where(predicates)} {{ {body} }}"


def implementations(syntax: Syntax, numbers: list[int], own: Json = NO_GENERICS) -> Iterator[str]:
    """Calls the methods of a type, and requires its traits."""
    traits = defaultdict(list)
    for block in (it["inner"]["impl"] for it in items(syntax.crate, numbers)):
        trait = block["trait"]
        if any(
            it not in syntax.crate["paths"]
            for it in re.findall(r'"id": (\d+)', json.dumps(block["generics"]))
        ):
            # A blanket implementation over a private trait: users see only the types that it covers.
            if not block["blanket_impl"] or str(trait["id"]) not in syntax.crate["index"]:
                continue
            block = block | {"blanket_impl": None, "generics": NO_GENERICS}
        if block["blanket_impl"] or block["is_negative"] or trait and trait["path"] in UNSTABLE:
            continue
        if trait and is_hidden(syntax.crate, trait):
            continue
        this = syntax.type(block["for"])
        inner, members = replace(syntax, this=this), items(syntax.crate, block["items"])
        if trait:
            associated = [
                (it["name"], it["inner"]["assoc_type"]) for it in members if "assoc_type" in it["inner"]
            ]
            bound = inner.path(trait, (f"{name} = {inner.type(it['type'])}" for name, it in associated))
            lifetimes, types, predicates = inner.generics(block["generics"])
            if block["is_synthetic"]:  # rustdoc leaves out the bounds of the type itself
                predicates += inner.generics(own)[2]
            traits[this, tuple(lifetimes), tuple(types), tuple(predicates)].append(bound)
            continue
        for member in (it for it in members if not has(it, "doc(hidden)")):
            path, (kind, it) = f"<{this}>::{member['name']}", tagged(member["inner"])
            yield (
                call(inner, path, it, block["generics"]) if kind == "function" else constant(inner, path, it)
            )
    for (this, lifetimes, types, predicates), bounds in traits.items():
        parameters = angled(lifetimes + types)
        needed = re.sub("&(?!')", "&'_ ", f"{this}: {' + '.join(bounds)}").replace("'_", "'static")
        check = f"fn need{parameters}(){where([*predicates, needed])} {{}}"
        caller = f" fn f{parameters}(){where(list(predicates))} {{ need::<{', '.join(types)}>() }}"
        yield check + caller * bool(parameters)


def constant(syntax: Syntax, path: str, it: Json) -> str:
    return f"const C: {syntax.type(it['type'])} = {path};"


def arm(syntax: Syntax, path: str, item: Json) -> str:
    """Takes a struct or a variant apart, and builds it again if it is closed."""
    kind, shape = tagged(tagged(item["inner"])[1]["kind"])
    numbers = shape if kind == "tuple" else shape["fields"] if shape else []
    declared: list[Json] = items(syntax.crate, [it for it in numbers if it is not None])
    shown: list[Json] = [it for it in declared if not has(it, "doc(hidden)")]
    is_open = (
        has(item, "non_exhaustive")
        or len(shown) < len(numbers)
        or kind != "tuple"
        and shape
        and shape["has_stripped_fields"]
    )
    fields = list(enumerate(shown))
    parts = [f"{it['name']}: a{n}" for n, it in fields] + [".."] * bool(is_open)
    pattern = f"{path} {{ {', '.join(parts)} }}" if parts or shape else path
    body = "".join(f"let _: &{syntax.type(it['inner']['struct_field'])} = &a{n}; " for n, it in fields)
    return f"{pattern} => {{ {body}{'' if is_open else f'it = {pattern}; '}}}"


def data(syntax: Syntax, path: str, item: Json) -> Iterator[str]:
    kind, it = tagged(item["inner"])
    lifetimes, types, predicates = syntax.generics(it["generics"])
    parameters = angled(lifetimes + types)
    if kind == "enum":
        arms = [arm(syntax, f"{path}::{each['name']}", each) for each in items(syntax.crate, it["variants"])]
        arms += ["_ => {}"] * has(item, "non_exhaustive")
    else:
        arms = [arm(syntax, path, item)]
    head = f"fn f{parameters}(mut it: {path}{parameters}){where(predicates)}"
    yield f"{head} {{ match it {{ {' '.join(arms)} }} }}"
    yield from implementations(syntax, it["impls"], it["generics"])


def trait(syntax: Syntax, path: str, it: Json) -> Iterator[str]:
    """Implements a trait twice: with only the required items, and with all of them."""
    lifetimes, types, predicates = syntax.generics(it["generics"])
    name, members = path + angled(lifetimes + types), []
    if it["is_dyn_compatible"] and not types:
        # A trait object has to name each associated type.
        declared: list[Json] = items(syntax.crate, it["items"])
        associated: list[str] = [each["name"] for each in declared if "assoc_type" in each["inner"]]
        bindings: list[str] = [f"{label} = X::{label}" for label in associated]
        parameter: str = f"<X: {name}>" if associated else ""
        yield f"fn f{parameter}(_: &dyn {path}{angled(lifetimes + bindings)}) {{}}"
    if it["bounds"]:
        supertraits = syntax.bounds(it["bounds"])
        yield f"fn need<X: {supertraits}>() {{}} fn f{angled([*types, f'X: {name}'])}() {{ need::<X>() }}"
        predicates.append(f"Self: {supertraits}")
    implemented: list[Json] = items(syntax.crate, it["implementations"])
    if not it["items"] and any("generic" in each["inner"]["impl"]["for"] for each in implemented):
        yield from implementations(syntax, it["implementations"])
        return  # a blanket implementation gives the trait to each type that could implement it
    for member in items(syntax.crate, it["items"]):
        label, (kind, inner) = member["name"], tagged(member["inner"])
        if has(member, "doc(hidden)"):
            if kind != "function" or not inner["has_body"]:
                yield from implementations(syntax, it["implementations"])
                return  # users cannot implement the trait without this item
        elif kind == "assoc_type":
            # Any type with the released bounds must do.
            types.append(label)
            predicates.append(f"{label}: {syntax.bounds(inner['bounds'])}")
            members.append((True, f"type {label} = {label};"))
        elif kind == "assoc_const":
            members.append(
                (inner["value"] is None, f"const {label}: {syntax.type(inner['type'])} = panic!();")
            )
        else:
            own_lifetimes, own_types, own = syntax.generics(inner["generics"])
            inputs = ", ".join(
                f"{n if n == 'self' else '_'}: {syntax.type(t)}" for n, t in inner["sig"]["inputs"]
            )
            output = syntax.returns(inner["sig"])
            body = "async { loop {} }" if output.startswith(" -> impl ") else "loop {}"
            if output.endswith("= impl actix_web::Responder>"):
                body = 'async { "" }'  # an opaque type needs a real one
            head = f"{'async ' * inner['header']['is_async']}fn {label}{angled(own_lifetimes + own_types)}"
            members.append((not inner["has_body"], f"{head}({inputs}){output}{where(own)} {{ {body} }}"))
    parameters = angled(["X", *types])
    for with_defaults in (False, True):
        body = "".join(f"\n    {text}" for is_required, text in members if is_required or with_defaults)
        user = f"struct User{parameters}({parameters[1:-1]});"
        yield f"{user} impl{parameters} {name} for User{parameters}{where(predicates)} {{{body}\n}}"
    yield from implementations(syntax, it["implementations"])


def uses(syntax: Syntax, path: str, item: Json) -> Iterator[str]:
    kind, it = tagged(item["inner"])
    match kind:
        case "struct" | "enum":
            yield from data(syntax, path, item)
        case "trait":
            yield from trait(syntax, path, it)
        case "function":
            yield call(syntax, path, it)
        case "constant":
            yield constant(syntax, path, it)
        case "static":
            yield f"fn f() -> &'static {syntax.type(it['type'])} {{ &{path} }}"
        case "type_alias":
            parameters = angled(each["name"] for each in it["generics"]["params"])
            yield f"fn f{parameters}(it: {path}{parameters}) -> {syntax.type(it['type'])} {{ it }}"
        case _:
            raise NotImplementedError(f"cannot use the {kind} {path}")


def main() -> None:
    paths = sorted({found for name in crates for found in exports(*defined[name, "module"], name)})
    modules, public = defaultdict(dict), {}
    for path, (definition, _) in paths:
        module, name = path.rsplit("::", 1)
        modules[module, "Container" in name][name] = None
        if path.split("::")[0] == definition.split("::")[0]:
            public.setdefault(definition, path)
    for path, (definition, _) in paths:
        public.setdefault(definition, path)  # an item that only another crate shows
    blocks = [f"use {module}::{{{', '.join(names)}}};" for (module, _), names in modules.items()]
    for key in sorted({key for _, key in paths if key[1] not in ("module", "macro")} & defined.keys()):
        crate, item = defined[key]
        blocks += uses(Syntax(crate, public), public[key[0]], item)
    pinned: str = API.read_text()
    for block in blocks:
        condition: str = '#[cfg(feature = "containers")] ' * ("Container" in block)
        use: str = f"{condition}const _: () = {{ {block} }};\n"
        if f"\n{use}" not in pinned:
            pinned += use
    API.write_text(pinned)


main()
