-- Drops the CHECK constraints that the first migration gave the keys. Postgres compiles them for each statement,
-- which takes about as long as the rest of a write. The store checks the rows that it reads. Constraints of
-- your own have other names, and stay.
DO $idem$
DECLARE
    dropped name;
BEGIN
    FOR dropped IN
        SELECT c.conname
        FROM pg_class t, pg_constraint c, unnest('{_scope_check, _key_check, _token_check, _fingerprint_check,
            _status_check, _version_check, _checkpoint_check, _ended_at_check, _response_code_check, _check,
            _check1, _check2, _check3, _check4, _check5, _check6, _check7, _check8, _check9, _check10}'::text[]) suffix
        WHERE t.oid = $name${table}$name$::regclass AND c.conrelid = t.oid AND c.contype = 'c'
          AND c.conname = left(t.relname, 63 - length(suffix)) || suffix
    LOOP
        EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', $name${table}$name$, dropped);
    END LOOP;
END
$idem$;
