-- Nothing keeps a key from having two orders.
CREATE TABLE baskets (id serial PRIMARY KEY);
CREATE TABLE orders (id serial PRIMARY KEY, key text, receipt text, basket int REFERENCES baskets INITIALLY DEFERRED);
CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now());

-- A tenant has a role without rights on the markers, and a schema with a table of their name.
CREATE SCHEMA tenant;
CREATE TABLE tenant.onced_effects (LIKE onced_effects INCLUDING ALL);
GRANT ALL ON SCHEMA tenant TO tenant;
GRANT ALL ON orders TO tenant;
GRANT ALL ON SEQUENCE orders_id_seq TO tenant;
CREATE FUNCTION as_tenant() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  ASSERT current_user = 'tenant' AND current_schema() = 'tenant', 'COMMIT runs without the settings of the tenant';
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER as_tenant AFTER INSERT ON orders INITIALLY DEFERRED
  FOR EACH ROW WHEN (NEW.receipt = 'of a tenant') EXECUTE FUNCTION as_tenant();
