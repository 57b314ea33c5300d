CREATE TABLE ware (id varchar(9) NOT NULL PRIMARY KEY, sku varchar(9) UNIQUE, v int);
CREATE TABLE ware_use (id int PRIMARY KEY, sku varchar(9), FOREIGN KEY (sku) REFERENCES ware (sku) ON UPDATE CASCADE);

-- fill: test.ware+test.ware_use
DELETE FROM ware_use;
DELETE FROM ware;
INSERT INTO ware VALUES ('pen', 'P-1', 1), ('ink', 'I-1', 2);
INSERT INTO ware_use VALUES (1, 'P-1');
