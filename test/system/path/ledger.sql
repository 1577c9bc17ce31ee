-- Nothing in the ledger is unique, so the database hides no double run.
CREATE TABLE ledger (
    line bigserial,
    order_id bigint NOT NULL,
    effect_id text NOT NULL DEFAULT '',
    writer text NOT NULL DEFAULT current_setting('application_name')
);
CREATE INDEX ON ledger (effect_id) WHERE effect_id <> '';

-- The markers of Tx, as in docs/code/postgres.md.
CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now());

-- pay writes a line and returns its receipt. It deduplicates by the effect id alone, and
-- not at all if that is empty.
CREATE FUNCTION pay(paid bigint, effect text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    entry ledger;
BEGIN
    PERFORM pg_advisory_xact_lock_shared(1, paid::int); -- the gate of outage.go
    IF effect <> '' THEN
        PERFORM pg_advisory_xact_lock(hashtext(effect));
        SELECT * INTO entry FROM ledger WHERE effect_id = effect AND effect_id <> '';
    END IF;
    IF entry IS NULL THEN
        INSERT INTO ledger (order_id, effect_id) VALUES (paid, effect) RETURNING * INTO entry;
    END IF;
    RETURN format('order %s line %s;', entry.order_id, entry.line);
END
$$;
