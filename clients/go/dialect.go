package treaty

import (
	"fmt"
	"regexp"
	"strings"
)

// Dialect selects the SQL of a [Barrier].
type Dialect int

// The dialects. MySQL includes MariaDB.
const (
	PostgreSQL Dialect = iota + 1
	MySQL
	SQLite
)

// barrierSQL holds the statements for one barrier table.
type barrierSQL struct {
	create []string
	insert string // trans_type, gid, branch_id, op, reason
	reason string // gid, branch_id, op
	purge  string // a format: the age in seconds, the most rows
}

const (
	barrierColumns = `trans_type varchar(45) NOT NULL DEFAULT '',
  gid varchar(128) NOT NULL DEFAULT '',
  branch_id varchar(128) NOT NULL DEFAULT '',
  op varchar(45) NOT NULL DEFAULT '',
  barrier_id varchar(45) NOT NULL DEFAULT '',
  reason varchar(45) NOT NULL DEFAULT ''`
	barrierKey = "(gid, branch_id, op, barrier_id)"
)

var tablePattern = regexp.MustCompile(`^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$`)

func (d Dialect) barrierSQL(table string) (barrierSQL, error) {
	if table == "" {
		table = "barrier"
	}
	if !tablePattern.MatchString(table) {
		return barrierSQL{}, fmt.Errorf(`treaty: the barrier table %q is not "name" or "schema.name"`, table)
	}
	name := table[strings.IndexByte(table, '.')+1:]
	create := func(id, timeType, keys string) string {
		return fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (\n  id %s,\n  %s,\n  create_time %s,\n  update_time %[4]s,\n  %s\n)",
			table, id, barrierColumns, timeType, keys)
	}
	const index = "CREATE INDEX IF NOT EXISTS %s_create_time ON %s (create_time)"
	into := "INTO " + table + " (trans_type, gid, branch_id, op, barrier_id, reason, create_time, update_time) VALUES "
	const onConflict = " ON CONFLICT " + barrierKey + " DO NOTHING"
	reason := "SELECT reason FROM " + table + " WHERE barrier_id = '01' AND "
	purge := "DELETE FROM " + table + " WHERE "
	purgeByID := purge + "id IN (SELECT id FROM " + table + " WHERE "

	switch d {
	case PostgreSQL:
		return barrierSQL{
			create: []string{
				create("bigserial PRIMARY KEY", "timestamptz(0) DEFAULT now()", "UNIQUE "+barrierKey),
				fmt.Sprintf(index, name, table),
			},
			insert: "INSERT " + into + "($1, $2, $3, $4, '01', $5, now(), now())" + onConflict,
			reason: reason + "gid = $1 AND branch_id = $2 AND op = $3",
			purge:  purgeByID + "create_time < now() - %d * interval '1 second' LIMIT %d)",
		}, nil
	case MySQL:
		return barrierSQL{
			create: []string{
				create("bigint PRIMARY KEY AUTO_INCREMENT", "datetime DEFAULT NULL", "UNIQUE KEY "+barrierKey+",\n  KEY (create_time)") +
					" ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin",
			},
			insert: "INSERT IGNORE " + into + "(?, ?, ?, ?, '01', ?, UTC_TIMESTAMP(), UTC_TIMESTAMP())",
			// A plain SELECT may read a snapshot that lacks the row.
			reason: reason + "gid = ? AND branch_id = ? AND op = ? LOCK IN SHARE MODE",
			purge:  purge + "create_time < UTC_TIMESTAMP() - INTERVAL %d SECOND LIMIT %d",
		}, nil
	case SQLite:
		return barrierSQL{
			create: []string{
				create("integer PRIMARY KEY AUTOINCREMENT", "datetime DEFAULT CURRENT_TIMESTAMP", "UNIQUE "+barrierKey),
				fmt.Sprintf(index, table, name),
			},
			insert: "INSERT " + into + "(?, ?, ?, ?, '01', ?, datetime('now'), datetime('now'))" + onConflict,
			reason: reason + "gid = ? AND branch_id = ? AND op = ?",
			purge:  purgeByID + "create_time < datetime('now', '-%d seconds') LIMIT %d)",
		}, nil
	}
	return barrierSQL{}, fmt.Errorf("treaty: unknown dialect %d; use PostgreSQL, MySQL or SQLite", d)
}
