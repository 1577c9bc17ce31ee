"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SQL_SEARCH = exports.SQL_OTHER_TABLES = exports.SQL_READ = exports.SQL_REVISIT = exports.SQL_STORE = exports.SQL_SWITCH = exports.SQL_MARK = exports.SQL_UNDO = exports.SQL_SAVEPOINT = void 0;
// The statements of `tx`. They are the same in all languages, and client/tx_statements.go explains them.
exports.SQL_SAVEPOINT = "SAVEPOINT onced_effect";
exports.SQL_UNDO = "ROLLBACK TO SAVEPOINT onced_effect";
exports.SQL_MARK = "INSERT INTO onced_effects (effect_id, outcome) VALUES ($1, NULLIF($2, '')) "
    + "ON CONFLICT (effect_id) DO NOTHING RETURNING json_build_array(current_setting('role'), "
    + "(SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('onced_effects')) "
    + "|| ', ' || current_setting('search_path'), txid_current()::text, "
    + "(SELECT relpersistence FROM pg_class WHERE oid = to_regclass('onced_effects')))::text";
const SQL_DURABLE = "set_config('client_min_messages', 'warning', true) || "
    + "set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'local'), true)";
exports.SQL_SWITCH = "SELECT json_build_array(current_setting('role'), current_setting('search_path'), "
    + "set_config('role', $1, true), set_config('search_path', $2, true))::text WHERE txid_current()::text = $3";
exports.SQL_STORE = "UPDATE onced_effects SET outcome = $1 WHERE effect_id = $2 AND outcome IS NULL "
    + "RETURNING set_config('role', $3, true) || set_config('search_path', $4, true) || "
    + SQL_DURABLE;
exports.SQL_REVISIT = "SELECT set_config('role', $1, true) || set_config('search_path', $2, true) "
    + "|| set_config('lock_timeout', '5s', true) || "
    + SQL_DURABLE;
exports.SQL_READ = "UPDATE onced_effects SET outcome = outcome WHERE effect_id = $1 "
    + "AND outcome IS DISTINCT FROM '{\"namespace\": null, \"copy\": true}' "
    + "RETURNING coalesce(outcome, '') || left("
    + SQL_DURABLE
    + ", 0)";
exports.SQL_OTHER_TABLES = "SELECT set_config('onced.effect_id', $1, true) FROM pg_class "
    + "WHERE relname = 'onced_effects' AND oid <> to_regclass('onced_effects') LIMIT 1";
exports.SQL_SEARCH = `DO $$ DECLARE
  wanted text := current_setting('onced.effect_id');
  own oid := to_regclass('onced_effects');
  own_role text := current_setting('role');
  copied text := quote_literal('{"namespace": null, "copy": true}');
  roles oid[] := ARRAY(SELECT oid FROM pg_roles WHERE pg_has_role(session_user, oid, 'MEMBER')
    ORDER BY rolname <> current_user, rolname <> session_user, oid);
  place text; writer text; yes boolean; met boolean;
BEGIN
  PERFORM pg_advisory_xact_lock(hashtext('onced_effects'), hashtext(wanted));
  FOR place, writer IN SELECT c.relnamespace::regnamespace, pg_get_userbyid(r) FROM pg_class c,
    LATERAL (SELECT r FROM unnest(roles) r WHERE has_schema_privilege(r, c.relnamespace, 'USAGE')
      AND has_any_column_privilege(r, c.oid, 'INSERT') AND has_any_column_privilege(r, c.oid, 'SELECT')
      AND has_any_column_privilege(r, c.oid, 'UPDATE') LIMIT 1) usable
    WHERE c.relname = 'onced_effects' AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
      AND c.oid <> own AND c.oid NOT IN (SELECT refobjid FROM pg_rewrite w
        JOIN pg_depend ON classid = w.tableoid AND objid = w.oid WHERE ev_class = own)
    ORDER BY c.oid
  LOOP
    PERFORM set_config('role', writer, true);
    EXECUTE concat('INSERT INTO ', place, '.onced_effects (effect_id, outcome) VALUES (',
      quote_literal(wanted), ', ', copied, ') ON CONFLICT (effect_id) DO NOTHING RETURNING true') INTO yes;
    CONTINUE WHEN yes;
    met := true;
    EXECUTE concat('SELECT true FROM ', place, '.onced_effects WHERE effect_id = ', quote_literal(wanted),
      ' AND outcome IS DISTINCT FROM ', copied, ' FOR UPDATE') INTO yes;
    IF yes THEN
      PERFORM set_config('search_path', concat(place, ', ', current_setting('search_path'), ', pg_temp'), true);
      RETURN;
    END IF;
  END LOOP;
  PERFORM set_config('role', own_role, true);
  PERFORM FROM onced_effects WHERE met AND effect_id = wanted FOR UPDATE;
  IF met AND NOT FOUND THEN
    RAISE 'an earlier attempt has committed, and its marker is deleted or hidden from this login';
  END IF;
EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
  RAISE USING MESSAGE = concat(place, '.onced_effects may have the marker of an earlier attempt, ',
    'and cannot be searched, so mend or rename it: ', SQLERRM);
END $$`;
