//! The roles with which a generated API serves the public, for the store and the client's journal on Postgres.
//!
//! Some hosts grant every new table to these roles. Their users could then read all responses, delete keys and
//! queue jobs. Grants to other roles stay, since that is how a service gets its own privileges.
//!
//! Each expression is an array of texts. `$1` is a schema, and `$2` has names of tables with spaces between them.

/// The names of such roles at Supabase, at Neon, and in the tutorial of `PostgREST`, as an SQL list.
pub const NAMES: &str = "'anon', 'authenticated', 'anonymous', 'web_anon'";

/// The tables `c` with the grants `a` through which such a role reaches rows. The role may be shut out by the
/// schema, or by row level security without a policy for it.
fn grants() -> String {
    format!(
        "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, aclexplode(c.relacl) a
  WHERE n.nspname = $1 AND c.relname = ANY (string_to_array($2, ' ')::name[]) AND a.grantee <> c.relowner
    AND CASE WHEN pg_get_userbyid(a.grantee) IN ({NAMES}) THEN
      has_schema_privilege(a.grantee, n.oid, 'USAGE') AND (NOT c.relrowsecurity OR EXISTS (
        SELECT FROM pg_policy p, unnest(p.polroles) AS named WHERE p.polrelid = c.oid AND p.polpermissive
          AND CASE WHEN named = 0 THEN true ELSE pg_has_role(a.grantee, named, 'USAGE') END)) END"
    )
}

/// Returns the expression for the `REVOKE` statements that the tables need.
pub fn revocations() -> String {
    let revoke = "format('REVOKE ALL ON %I.%I FROM %I', n.nspname, c.relname, pg_get_userbyid(a.grantee))";
    format!("ARRAY(SELECT DISTINCT {revoke} FROM {} ORDER BY 1)", grants())
}

/// Returns the expression for the login roles that would lose all their rights to a table by those statements.
pub fn dependants() -> String {
    format!(
        "ARRAY(SELECT DISTINCT r.rolname::text FROM pg_roles r, {}
    AND r.rolcanlogin AND NOT r.rolsuper
    AND CASE WHEN a.grantee <> 0 THEN pg_has_role(r.oid, a.grantee, 'USAGE') END
    AND NOT EXISTS (SELECT FROM aclexplode(c.relacl) other WHERE CASE WHEN other.grantee = 0 THEN true
      ELSE pg_get_userbyid(other.grantee) NOT IN ({NAMES}) AND pg_has_role(r.oid, other.grantee, 'USAGE') END)
  ORDER BY 1)",
        grants()
    )
}

/// Returns why the tables must not be used, if any of these statements is still needed.
pub fn refusal(revocations: &[String], dependants: &[String]) -> Option<String> {
    let first = if dependants.is_empty() {
        String::new()
    } else {
        format!("Give {} grants of their own if they use the tables. ", dependants.join(", "))
    };
    (!revocations.is_empty()).then(|| {
        format!(
            "the role of a public API may use idem's tables. {first}As their owner, run: {}",
            revocations.join("; ")
        )
    })
}
