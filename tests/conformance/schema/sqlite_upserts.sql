-- Unique keys with expressions, date functions and computed defaults.

CREATE TABLE login (id INTEGER PRIMARY KEY, site int NOT NULL DEFAULT 1, email text, n int, gone text);
CREATE UNIQUE INDEX login_email ON login (site, lower(email)) WHERE gone IS NULL;
CREATE UNIQUE INDEX login_n ON login (coalesce(n, 0));
CREATE TABLE daily (day text DEFAULT (iif(date('now') > '2020', '2020-01-01', '')), page text DEFAULT 'home', n int, PRIMARY KEY (day, page));
CREATE TABLE preset (id INTEGER PRIMARY KEY, name text NOT NULL DEFAULT 'main' UNIQUE);
CREATE TABLE mentor (name text COLLATE NOCASE PRIMARY KEY NOT NULL, badge int UNIQUE, by_name text REFERENCES mentor, by_badge int REFERENCES mentor (badge)) WITHOUT ROWID;

-- fill: mentor
DELETE FROM mentor;
INSERT INTO mentor VALUES ('a', 1, NULL, NULL), ('b', 2, NULL, NULL), ('c', 3, 'a', 2);

-- fill: preset
DELETE FROM preset;
INSERT INTO preset VALUES (1, 'main');

-- fill: login
DELETE FROM login;
INSERT INTO login (id, email, n) VALUES (1, 'Ann@x', 1), (2, 'Äb@x', 2), (3, NULL, 3);

-- fill: daily
DELETE FROM daily;
INSERT INTO daily VALUES ('2020-01-01', 'home', 1);
