CREATE TABLE outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    topic text NOT NULL,
    key text,
    value bytea NOT NULL,
    headers jsonb NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now(),
    due_at timestamptz NOT NULL DEFAULT now(),
    error text
);
CREATE INDEX ON outbox (due_at);
CREATE INDEX ON outbox (topic, key, id);
CREATE TABLE handled (id text PRIMARY KEY, created_at timestamptz NOT NULL DEFAULT now());

CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, amount numeric(10, 2) NOT NULL);
CREATE TABLE invoices (order_id bigint NOT NULL, amount numeric(10, 2) NOT NULL);
