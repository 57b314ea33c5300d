-- Unique keys with expressions, date functions and computed defaults.

CREATE TABLE login (id serial PRIMARY KEY, site int NOT NULL DEFAULT 1,
  email varchar(40) COLLATE "C", n int, gone date);
CREATE UNIQUE INDEX login_email ON login (site, lower(email)) WHERE gone IS NULL;
CREATE TABLE daily (day date DEFAULT least(now(), '2020-01-01 12:00'),
  page text DEFAULT coalesce(current_setting('shop.page', true), 'home'), n int, PRIMARY KEY (day, page));
CREATE TABLE queued (id text PRIMARY KEY DEFAULT md5(random()::text), name text, part int);
CREATE UNIQUE INDEX queued_name ON queued (name, (100 / part)) NULLS NOT DISTINCT WHERE part IS DISTINCT FROM 0;

-- fill: login
DELETE FROM login;
INSERT INTO login (id, email, n) VALUES (1, 'Ann@x', 1), (2, 'Äb@x', 2), (3, NULL, 3);

-- fill: daily
DELETE FROM daily;
INSERT INTO daily VALUES ('2020-01-01', 'home', 1);

-- fill: queued
DELETE FROM queued;
INSERT INTO queued VALUES ('1', 'a', NULL), ('2', 'a', 0);
