CREATE TABLE IF NOT EXISTS onced_effects (effect_id text PRIMARY KEY, outcome text,
  created_at timestamptz NOT NULL DEFAULT now());

-- No unique constraint: onced alone keeps a payment from being booked twice.
CREATE TABLE IF NOT EXISTS ledger (payment text, amount numeric);
