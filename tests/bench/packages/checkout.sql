-- The tables of checkout.txt, with 4,000 buyers and 1,999 products.
CREATE TABLE customer (id bigint PRIMARY KEY, email varchar(80) NOT NULL UNIQUE, name text NOT NULL, joined timestamptz NOT NULL DEFAULT now());
CREATE TABLE address (id bigint PRIMARY KEY, customer_id bigint NOT NULL REFERENCES customer, street text NOT NULL);
CREATE TABLE category (id bigint PRIMARY KEY, name text NOT NULL, tax int NOT NULL);
CREATE TABLE product (id bigint PRIMARY KEY, category_id bigint NOT NULL REFERENCES category, name text NOT NULL,
  price numeric(9, 2) NOT NULL, stock int NOT NULL CHECK (stock >= 0), updated timestamptz NOT NULL DEFAULT now());
CREATE TABLE cart_line (id bigserial PRIMARY KEY, customer_id bigint NOT NULL REFERENCES customer, product_id bigint NOT NULL REFERENCES product, quantity int NOT NULL);
CREATE TABLE orders (id bigserial PRIMARY KEY, token varchar(60) NOT NULL UNIQUE, customer_id bigint NOT NULL REFERENCES customer,
  state text NOT NULL, created timestamptz NOT NULL DEFAULT now());
CREATE TABLE order_line (id bigserial PRIMARY KEY, order_id bigint NOT NULL REFERENCES orders, product_id bigint NOT NULL REFERENCES product, quantity int NOT NULL);
CREATE TABLE shipment (id bigserial PRIMARY KEY, order_id bigint NOT NULL REFERENCES orders, address_id bigint NOT NULL REFERENCES address);
INSERT INTO customer SELECT id, 'c' || id || '@example.com', 'Buyer ' || id FROM generate_series(0, 3999) id;
INSERT INTO address SELECT id, id, id || ', High Street' FROM customer;
INSERT INTO category SELECT n, 'Category ' || n, 19 FROM generate_series(0, 19) n;
INSERT INTO product SELECT n, n % 20, 'Product ' || n, 9.5, 1000000 FROM generate_series(0, 1998) n;
INSERT INTO cart_line (customer_id, product_id, quantity) SELECT id, (id * id + k * 577) % 1999, 1 FROM customer, generate_series(0, 2) k;
INSERT INTO orders (token, customer_id, state) SELECT 'old-' || id, id, 'sent' FROM customer;
INSERT INTO order_line (order_id, product_id, quantity) SELECT id, id % 1999, 1 FROM orders;
INSERT INTO shipment (order_id, address_id) SELECT id, customer_id FROM orders;
CREATE INDEX ON address (customer_id);
CREATE INDEX ON product (category_id);
CREATE INDEX ON cart_line (customer_id);
CREATE INDEX ON cart_line (product_id);
CREATE INDEX ON orders (customer_id);
CREATE INDEX ON order_line (order_id);
CREATE INDEX ON order_line (product_id);
CREATE INDEX ON shipment (order_id);
CREATE INDEX ON shipment (address_id);
ANALYZE;
