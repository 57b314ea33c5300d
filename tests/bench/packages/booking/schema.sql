-- Both databases of tests/bench/booking.py get these tables. The table `numbers` holds 0 to 999.
CREATE TABLE guest (id int PRIMARY KEY, email varchar(120) NOT NULL UNIQUE, name varchar(80) NOT NULL, settings json,
  visits int NOT NULL DEFAULT 0, changed timestamp(3) NOT NULL DEFAULT now(3) ON UPDATE now(3));
CREATE TABLE hotel (id int PRIMARY KEY, name varchar(80) NOT NULL, about text);
CREATE TABLE inventory (hotel_id int, room enum('single', 'double'), night date, free int NOT NULL, price decimal(8, 2) NOT NULL,
  PRIMARY KEY (hotel_id, room, night), FOREIGN KEY (hotel_id) REFERENCES hotel (id));
CREATE TABLE booking (code char(36) PRIMARY KEY, guest_id int NOT NULL, wishes json, created datetime NOT NULL DEFAULT now(),
  FOREIGN KEY (guest_id) REFERENCES guest (id));
CREATE TABLE booked_night (code char(36), night date, price decimal(8, 2) NOT NULL, PRIMARY KEY (code, night),
  FOREIGN KEY (code) REFERENCES booking (code) ON DELETE CASCADE);
CREATE TABLE reminder (id int AUTO_INCREMENT PRIMARY KEY, guest_id int NOT NULL, KEY (guest_id));
CREATE TABLE wallet (guest_id int, currency char(3), balance decimal(12, 2) NOT NULL, PRIMARY KEY (guest_id, currency));
CREATE TABLE ledger (id bigint AUTO_INCREMENT PRIMARY KEY, code char(36) NOT NULL UNIQUE, amount decimal(12, 2) NOT NULL,
  booked datetime);
CREATE TRIGGER ledger_booked BEFORE INSERT ON ledger FOR EACH ROW SET NEW.booked = now();
CREATE TABLE loyalty (guest_id int PRIMARY KEY, points int NOT NULL);
INSERT INTO guest (id, email, name, settings) SELECT n, concat('g', n, '@example.com'), 'Zoë', '{"news": true}' FROM numbers;
INSERT INTO hotel SELECT n, 'Seaview', repeat('By the sea. ', 40) FROM numbers;
INSERT INTO inventory SELECT hotel.id, 'double', '2030-05-01' + INTERVAL n DAY, 0, 80 FROM hotel, numbers WHERE n < 7;
INSERT INTO wallet SELECT n, 'EUR', 0 FROM numbers;
INSERT INTO loyalty SELECT n, 0 FROM numbers;
ANALYZE TABLE guest, hotel, inventory, wallet, loyalty
