//! The root and the prelude of `idem` get no further names, since each can collide with a user's glob import.
//!
//! This reads the sources, because rustdoc leaves out hidden items, and a glob import does not.

use std::{collections::BTreeSet, fs, path::Path};

use syn::{Item, UseTree, Visibility};

use crate::release::repository;

const CORE: &str = "AllowsDelay BoxError Delayed Effect Engine Error Fault Fingerprint Job JobError JobName KeyId \
    KeyStatus KeyStore Operation Policy Scope StoredResponse __forward admin convert_errors encryption engine \
    error fingerprint outbox service store trace_context worker";
const ROOT: &str = "idem_core::* Idempotency MemoryStore PostgresStore Problem Reply SqliteStore actix client \
    conformance guide http memory nats postgres prelude redis_cache sqlite testing trace";
const PRELUDE: &str = "BoxError Effect EffectName Engine Fault Finding Idempotency Job JobError JobName KeyStatus \
    MemoryStore Message Operation Policy PostgresStore Problem ProviderKey Relay Reply Scope SqliteStore \
    StoredResponse Worker";

#[test]
fn the_root_and_the_prelude_have_only_their_released_names() {
    let listed = |names: &str| names.split(' ').map(str::to_owned).collect::<BTreeSet<_>>();
    assert_eq!(root_of("idem-core/src"), listed(CORE));
    assert_eq!(root_of("src"), listed(ROOT));

    let prelude = items(&repository().join("src/lib.rs")).into_iter().find_map(|item| {
        let Item::Mod(module) = item else { return None };
        module.content.filter(|_| module.ident == "prelude")
    });
    assert_eq!(public_names(&prelude.unwrap().1), listed(PRELUDE));
}

fn items(file: &Path) -> Vec<Item> {
    syn::parse_file(&fs::read_to_string(file).unwrap()).unwrap().items
}

fn root_of(sources: &str) -> BTreeSet<String> {
    let sources = repository().join(sources);
    let mut names = public_names(&items(&sources.join("lib.rs")));
    names.extend(exported_macros(&sources));
    names
}

fn public_names(items: &[Item]) -> BTreeSet<String> {
    let is_public = |visibility: &Visibility| matches!(visibility, Visibility::Public(_));
    let mut names = BTreeSet::new();
    for item in items {
        if let Item::Use(it) = item {
            names.extend(imported(&it.tree, "").into_iter().filter(|_| is_public(&it.vis)));
        } else if let Item::Mod(it) = item {
            names.extend(is_public(&it.vis).then(|| it.ident.to_string()));
        } else {
            let is_private = matches!(item, Item::ExternCrate(it) if !is_public(&it.vis));
            assert!(is_private, "the root and the prelude define no items, apart from modules");
        }
    }
    names
}

fn imported(tree: &UseTree, parent: &str) -> Vec<String> {
    match tree {
        UseTree::Path(it) => imported(&it.tree, &it.ident.to_string()),
        UseTree::Name(it) if it.ident == "self" => vec![parent.to_owned()],
        UseTree::Name(it) => vec![it.ident.to_string()],
        UseTree::Rename(it) => vec![it.rename.to_string()],
        UseTree::Glob(_) => vec![format!("{parent}::*")],
        UseTree::Group(it) => it.items.iter().flat_map(|tree| imported(tree, parent)).collect(),
    }
}

/// An exported macro is a name of the root, in whichever file it stands.
fn exported_macros(path: &Path) -> Vec<String> {
    if path.is_dir() {
        return fs::read_dir(path)
            .unwrap()
            .flat_map(|entry| exported_macros(&entry.unwrap().path()))
            .collect();
    }
    let source = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    let name = |rest: &str| Some(rest.split_once("macro_rules!")?.1.split_whitespace().next()?.to_owned());
    source.split("#[macro_export").skip(1).map(|rest| name(rest).unwrap()).collect()
}
