//! The roles with which a generated API serves the public, for the store and the client's journal on Postgres.
//!
//! Some hosts grant every new table to these roles. Their users could then read all responses, delete keys and
//! queue jobs. Grants that they do not inherit stay, since that is how a service gets its own privileges.
//!
//! Each expression is an array of texts. `$1` is a schema, and `$2` has names of tables with spaces between them.

/// The names of such roles at Supabase, at Neon, and in the tutorial of `PostgREST`, as an SQL list.
pub const NAMES: &str = "'anon', 'authenticated', 'anonymous', 'web_anon'";

/// The roles `api` among those that exist.
fn roles() -> String {
    format!(
        "(SELECT to_regrole(it)::oid AS id FROM unnest(ARRAY[{NAMES}]) it WHERE to_regrole(it) IS NOT NULL) api"
    )
}

/// The condition that `role` has what is granted to `grantee`, which is 0 for `PUBLIC`.
fn has(role: &str, grantee: &str) -> String {
    format!("CASE WHEN {grantee} = 0 THEN true ELSE pg_has_role({role}, {grantee}, 'USAGE') END")
}

/// The tables `c` with the grants `a` on them or their columns, through which such a role reaches rows. The role may be shut out by the
/// schema, or by row level security without a policy for it.
fn grants() -> String {
    let (roles, is_granted, is_named) = (roles(), has("api.id", "a.grantee"), has("api.id", "named"));
    format!(
        "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, {roles},
    LATERAL (SELECT (aclexplode(c.relacl)).* UNION ALL
      SELECT (aclexplode(attacl)).* FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped) a
  WHERE n.nspname = $1 AND c.relname = ANY (string_to_array($2, ' ')::name[]) AND a.grantee <> c.relowner
    AND {is_granted} AND has_schema_privilege(api.id, n.oid, 'USAGE')
    AND (NOT c.relrowsecurity OR EXISTS (
      SELECT FROM pg_policy p, unnest(p.polroles) AS named WHERE p.polrelid = c.oid AND p.polpermissive AND {is_named}))"
    )
}

/// Returns the expression for the `REVOKE` statements that the tables need.
pub fn revocations() -> String {
    let grantee = "CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END";
    let revoke = format!("format('REVOKE ALL ON %I.%I FROM %s', n.nspname, c.relname, {grantee})");
    format!("ARRAY(SELECT DISTINCT {revoke} FROM {} ORDER BY 1)", grants())
}

/// Returns the expression for the login roles that would lose all their rights to a table by those statements.
/// A role of the API is meant to lose them, unless it is the one that asks.
pub fn dependants() -> String {
    let (grants, roles, is_revoked) = (grants(), roles(), has("api.id", "other.grantee"));
    let (uses_it, has_other) = (has("r.oid", "a.grantee"), has("r.oid", "other.grantee"));
    format!(
        "ARRAY(SELECT DISTINCT r.rolname::text FROM pg_roles r, {grants}
    AND r.rolcanlogin AND NOT r.rolsuper AND {uses_it}
    AND (r.rolname NOT IN ({NAMES}) OR r.rolname = current_user)
    AND NOT EXISTS (SELECT FROM aclexplode(c.relacl) other
      WHERE {has_other} AND NOT EXISTS (SELECT FROM {roles} WHERE {is_revoked}))
  ORDER BY 1)"
    )
}

/// Returns the expression for the other roles that have made such grants. The owner's `REVOKE` leaves those.
pub fn grantors() -> String {
    format!(
        "ARRAY(SELECT DISTINCT a.grantor::regrole::text FROM {} AND a.grantor <> c.relowner ORDER BY 1)",
        grants()
    )
}

/// Returns why the tables must not be used, if any of these statements is still needed.
pub fn refusal(revocations: &[String], dependants: &[String], grantors: &[String]) -> Option<String> {
    let first = if dependants.is_empty() {
        String::new()
    } else {
        format!("Give {} grants of their own if they use the tables. ", dependants.join(", "))
    };
    let also: String = grantors.iter().flat_map(|role| [", and as ", role]).collect();
    (!revocations.is_empty()).then(|| {
        format!(
            "the role of a public API may use idem's tables. {first}As their owner{also}, run: {}",
            revocations.join("; ")
        )
    })
}
