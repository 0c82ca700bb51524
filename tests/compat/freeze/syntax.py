"""Prints the types, bounds and signatures of rustdoc's JSON as Rust, under paths that a user can write."""

import re
from dataclasses import dataclass
from typing import Any, Iterable

Json = Any

# rustdoc names the module that defines an item, which is often private. The first match gives the public
# one. If the frozen program of a new release has an unknown path, add a rule.
FOREIGN = [
    (r"(core|alloc)::\w+::(Option|Result|String|Vec|Box|Send|Sync|Sized|Unpin|Clone|Copy|From|Into)", r"\2"),
    (r"(core|alloc|std)::(\w+)::(.*::)?(\w+)", r"std::\2::\4"),
    (r"serde(_core)?::(.*)", r"serde::\2"),
    (r"sqlx_postgres::(.*::)?(\w+)", r"sqlx::postgres::\2"),
    (r"sqlx_sqlite::(.*::)?(\w+)", r"sqlx::sqlite::\2"),
    (r"actix_http::body::(.*::)?(\w+)", r"actix_web::body::\2"),
    (r"actix_\w+::(.*::)?(Extensions|(Http)?Service(Factory|Request|Response))", r"actix_web::dev::\2"),
    (r"actix_web::types::(.*::)?(\w+)", r"actix_web::web::\2"),
    (r"actix_web::config::ServiceConfig", r"actix_web::web::ServiceConfig"),
    (r"sqlx_core::(.*::)?(\w+)", r"sqlx::\2"),
    (r"axum_core::(\w+)::(.*::)?(\w+)", r"axum::\1::\3"),
    (r"futures_core::(.*)", r"futures_util::\1"),
    (r"tower_\w+::(\w+)", r"tower::\1"),
    (r"http::request::Parts", r"\g<0>"),
    (r"tokio::sync::mpsc::bounded::(\w+)", r"tokio::sync::mpsc::\1"),
    (r"(actix_web|bytes|http|http_body|http_body_util|reqwest|tokio_postgres)::(.*::)?(\w+)", r"\1::\3"),
]


def tagged(value: Json) -> tuple[str, Json]:
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass
class Syntax:
    crate: Json
    public: dict[str, str]  # from the defining path of an item of ours to a public one
    this: str = "Self"

    def path(self, path: Json, constraints: Iterable[str] = ()) -> str:
        name = "::".join(self.crate["paths"][str(path["id"])]["path"])
        matches = (found.expand(new) for old, new in FOREIGN if (found := re.fullmatch(old, name)))
        name = self.public.get(name) or next(matches, name)
        kind, given = tagged(path["args"] or {"angle_bracketed": {"args": [], "constraints": []}})
        if kind == "parenthesized":
            return f"{name}({', '.join(map(self.type, given['inputs']))}){self.returns(given)}"
        parts = [it.get("lifetime") or self.type(it["type"]) for it in given["args"]]
        for constraint in given["constraints"]:
            kind, it = tagged(constraint["binding"])
            rule = f" = {self.type(it['type'])}" if kind == "equality" else f": {self.bounds(it)}"
            parts.append(constraint["name"] + rule)
        return name + angled([*parts, *constraints])

    def type(self, type_: Json) -> str:
        kind, it = tagged(type_)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return {"Self": self.this, "never": "!"}.get(it, it)
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = [self.bound(bound) for bound in it["traits"]]
                return "dyn " + " + ".join(filter(None, [*traits, it["lifetime"]]))
            case "borrowed_ref":
                to = self.type(it["type"])
                to = f"({to})" if to.startswith(("dyn ", "impl ")) else to
                return "&" + " ".join(filter(None, [it["lifetime"], "mut" * it["is_mutable"], to]))
            case "qualified_path":
                owner = self.type(it["self_type"])
                if it["trait"] and it["trait"]["path"]:
                    owner = f"<{owner} as {self.path(it['trait'])}>"
                return f"{owner}::{it['name']}"
            case "function_pointer":
                inputs = ", ".join(self.type(each) for _, each in it["sig"]["inputs"])
                return f"{self.binder(it)}fn({inputs}){self.returns(it['sig'])}"
        raise NotImplementedError(f"cannot print the type {type_}")

    def returns(self, signature: Json) -> str:
        return f" -> {self.type(signature['output'])}" if signature["output"] else ""

    def binder(self, bound: Json) -> str:
        names = angled(it["name"] for it in bound["generic_params"])
        return names and f"for{names} "

    def bound(self, bound: Json) -> str:
        return self.binder(bound) + "?" * (bound.get("modifier") == "maybe") + self.path(bound["trait"])

    def bounds(self, bounds: list[Json]) -> str:
        def one(kind: str, it: Json) -> str:
            if kind == "use":
                return f"use<{', '.join(tagged(captured)[1] for captured in it)}>"
            return it if kind == "outlives" else self.bound(it)

        return " + ".join(one(*tagged(bound)) for bound in bounds)

    def generics(self, *lists: Json) -> tuple[list[str], list[str], list[str]]:
        """The lifetimes, the type parameters, and the predicates of a `where` clause."""
        lifetimes, types, predicates = [], [], []
        for generics in lists:
            for parameter in generics["params"]:
                name, (kind, it) = parameter["name"], tagged(parameter["kind"])
                if not it.get("is_synthetic"):
                    (lifetimes if kind == "lifetime" else types).append(name)
                    bounds = " + ".join(it["outlives"]) if kind == "lifetime" else self.bounds(it["bounds"])
                    predicates += [f"{name}: {bounds}"] if bounds else []
            for kind, it in map(tagged, generics["where_predicates"]):
                if kind == "lifetime_predicate":
                    predicates.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
                else:
                    predicates.append(
                        f"{self.binder(it)}{self.type(it['type'])}: {self.bounds(it['bounds'])}"
                    )
        return lifetimes, types, predicates
