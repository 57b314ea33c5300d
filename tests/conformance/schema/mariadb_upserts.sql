-- Unique keys with expressions, date functions and computed defaults.

CREATE TABLE login (id int AUTO_INCREMENT PRIMARY KEY, site int NOT NULL DEFAULT 1, email varchar(40), n int);
-- on: mysql
CREATE UNIQUE INDEX login_email ON login (site, (lower(nullif(email, ''))));
CREATE TABLE daily (day date DEFAULT (least(curdate(), '2020-01-01')), page varchar(30) DEFAULT 'home', n int, PRIMARY KEY (day, page));
CREATE TABLE login_role (role int, login int NOT NULL);

-- fill: test.login_role
DELETE FROM login_role;
INSERT INTO login_role VALUES (NULL, 1), (NULL, 1), (2, 9);

-- fill: test.login
DELETE FROM login;
INSERT INTO login (id, email, n) VALUES (1, 'Ann@x', 1), (2, 'Äb@x', 2), (3, NULL, 3);

-- fill: test.daily
DELETE FROM daily;
INSERT INTO daily VALUES ('2020-01-01', 'home', 1);

-- sequences:
INSERT INTO sequences_at_start VALUES ('login', 4);
