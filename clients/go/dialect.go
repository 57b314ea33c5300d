package treaty

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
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
	table  string
	create []string
	claim  string // PostgreSQL: a work key; locks it for the transaction, or returns "busy"
	insert string // trans_type, gid, branch_id, op, reason
	reason string // gid, branch_id, op
	count  string // MySQL: gid, branch_id, op
	purge  string // a format: the age in seconds, the most rows

	enter map[string]string // PostgreSQL: see enterSQL

	// MySQL has no lock like claim's, and a second is its shortest wait.
	shortenLockWait, restoreLockWait string

	// SQLite lacks these, because it reuses an id after a rollback.
	insertID string // PostgreSQL: as insert; returns the id, or ""
	id       string // gid, branch_id, op; takes no lock, and returns "" if there is no row
	remove   string // gid, branch_id, op

	results resultSQL
}

const (
	barrierColumns = `trans_type varchar(45) NOT NULL DEFAULT '',
  gid varchar(128) NOT NULL DEFAULT '',
  branch_id varchar(128) NOT NULL DEFAULT '',
  op varchar(45) NOT NULL DEFAULT '',
  barrier_id varchar(45) NOT NULL DEFAULT '',
  reason varchar(45) NOT NULL DEFAULT ''`
	barrierKey = "(gid, branch_id, op, barrier_id)"
	onConflict = " ON CONFLICT " + barrierKey + " DO NOTHING"
	timeIndex  = "CREATE INDEX IF NOT EXISTS %s_create_time ON %s (create_time)"
	innoDB     = " ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin"
)

var tablePattern = regexp.MustCompile(`^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$`)

type tableKey struct {
	dialect Dialect
	table   string
}

var builtSQL sync.Map // tableKey to *barrierSQL

func (d Dialect) barrierSQL(table string) (*barrierSQL, error) {
	if found, ok := builtSQL.Load(tableKey{d, table}); ok {
		return found.(*barrierSQL), nil
	}
	statements, err := d.buildSQL(table)
	if err != nil {
		return nil, err
	}
	builtSQL.Store(tableKey{d, table}, &statements)
	return &statements, nil
}

func (d Dialect) buildSQL(table string) (barrierSQL, error) {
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
	target := table + " (trans_type, gid, branch_id, op, barrier_id, reason, create_time, update_time)"
	into := "INTO " + target + " VALUES "
	from := " FROM " + table + " WHERE barrier_id = '01' AND "
	reason := "SELECT reason" + from
	purge := "DELETE FROM " + table + " WHERE "
	purgeByID := purge + "id IN (SELECT id FROM " + table + " WHERE "

	switch d {
	case PostgreSQL:
		key := "gid = $1 AND branch_id = $2 AND op = $3"
		insert := "INSERT " + into + "($1, $2, $3, $4, '01', $5, now(), now())" + onConflict
		lock := "pg_try_advisory_xact_lock(hashtextextended($1, to_regclass('" + table + "')::oid::bigint))"
		return barrierSQL{
			table: table,
			claim: "SELECT CASE WHEN NOT " + lock + " THEN 'busy' ELSE '' END",
			enter: enterSQL(target, lock),
			create: []string{
				create("bigserial PRIMARY KEY", "timestamptz(0) DEFAULT now()", "UNIQUE "+barrierKey),
				fmt.Sprintf(timeIndex, name, table),
			},
			insert: insert,
			reason: reason + key,
			purge:  purgeByID + "create_time < now() - %d * interval '1 second' LIMIT %d)",

			insertID: "WITH inserted AS (" + insert + " RETURNING id) SELECT COALESCE(MAX(id::text), '') FROM inserted",
			id:       "SELECT COALESCE(MAX(id::text), '')" + from + key,
			remove:   "DELETE" + from + key,

			results: d.resultSQL(table + "_result"),
		}, nil
	case MySQL:
		return barrierSQL{
			table: table,
			create: []string{
				create("bigint PRIMARY KEY AUTO_INCREMENT", "datetime DEFAULT NULL", "UNIQUE KEY "+barrierKey+",\n  KEY (create_time)") + innoDB,
			},
			insert: "INSERT IGNORE " + into + "(?, ?, ?, ?, '01', ?, UTC_TIMESTAMP(), UTC_TIMESTAMP())",
			// A plain SELECT may read a snapshot that lacks the row.
			reason: reason + "gid = ? AND branch_id = ? AND op = ? LOCK IN SHARE MODE",
			count:  "SELECT CONCAT(COUNT(*)) FROM " + table + " WHERE barrier_id = '01' AND gid = ? AND branch_id = ? AND op = ? LOCK IN SHARE MODE",
			purge:  purge + "create_time < UTC_TIMESTAMP() - INTERVAL %d SECOND LIMIT %d",

			// COALESCE keeps the original value if a cancelled call has not restored it.
			shortenLockWait: "SET @treaty_lock_wait = COALESCE(@treaty_lock_wait, @@innodb_lock_wait_timeout), innodb_lock_wait_timeout = 1",
			restoreLockWait: "SET innodb_lock_wait_timeout = CAST(@treaty_lock_wait AS UNSIGNED), @treaty_lock_wait = NULL",

			id:     "SELECT COALESCE(CONCAT(MAX(id)), '')" + from + "gid = ? AND branch_id = ? AND op = ?",
			remove: "DELETE" + from + "gid = ? AND branch_id = ? AND op = ?",

			results: d.resultSQL(table + "_result"),
		}, nil
	case SQLite:
		return barrierSQL{
			table: table,
			create: []string{
				create("integer PRIMARY KEY AUTOINCREMENT", "datetime DEFAULT CURRENT_TIMESTAMP", "UNIQUE "+barrierKey),
				fmt.Sprintf(timeIndex, table, name),
			},
			insert: "INSERT " + into + "(?, ?, ?, ?, '01', ?, datetime('now'), datetime('now'))" + onConflict,
			reason: reason + "gid = ? AND branch_id = ? AND op = ?",
			purge:  purgeByID + "create_time < datetime('now', '-%d seconds') LIMIT %d)",

			results: d.resultSQL(table + "_result"),
		}, nil
	}
	return barrierSQL{}, fmt.Errorf("treaty: unknown dialect %d; use PostgreSQL, MySQL or SQLite", d)
}

// triedConfirm is the key in enterSQL's result for a confirm that requires a try.
const triedConfirm = "confirm after try"

// enterSQL returns, for each operation, one statement that does the work of claim and enter. It takes a work
// key, trans_type, gid, branch_id and op. It returns "busy", "untried", "empty", the op of an own row that
// was already taken, or else the id of the call's row. clients/README.md says why it has one INSERT.
func enterSQL(target, lock string) map[string]string {
	statement := func(verdicts string, ops ...string) string {
		return "WITH claimed AS (SELECT WHERE " + lock + " IS NOT FALSE), added AS (INSERT INTO " + target +
			" SELECT $2::text, $3::text, $4::text, op, '01', $5::text, now(), now() FROM claimed, (VALUES ('" + strings.Join(ops, "'), ('") + "')) v (op)" +
			onConflict + " RETURNING id, op) SELECT CASE WHEN NOT EXISTS (SELECT FROM claimed) THEN 'busy'" + verdicts +
			" ELSE COALESCE((SELECT id::text FROM added WHERE op = $5::text), $5::text) END"
	}
	const cancelTaken = " WHEN 'cancel' NOT IN (SELECT op FROM added) THEN 'cancel'"
	statements := map[string]string{
		"confirm":    statement(cancelTaken, "cancel", "confirm"),
		triedConfirm: statement(cancelTaken+" WHEN (SELECT count(*) FROM added) = 3 THEN 'untried'", "cancel", "confirm", "try"),
	}
	for undo, origin := range undoes {
		statements[origin] = statement("", origin)
		statements[undo] = statement(" WHEN (SELECT count(*) FROM added) = 2 THEN 'empty'", origin, undo)
	}
	return statements
}

// existsSQL returns "yes" if the table is where CREATE TABLE would put it.
func (d Dialect) existsSQL(table string) string {
	schema, name, qualified := strings.Cut(table, ".")
	var found string
	switch {
	case d == PostgreSQL && qualified:
		found = "WHERE to_regclass('" + table + "') IS NOT NULL"
	case d == PostgreSQL:
		found = "WHERE to_regclass(quote_ident(current_schema()) || '." + table + "') IS NOT NULL"
	case d == MySQL && qualified:
		found = "FROM information_schema.tables WHERE table_schema = '" + schema + "' AND table_name = '" + name + "'"
	case d == MySQL:
		found = "FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '" + table + "'"
	case qualified:
		found = "FROM pragma_table_info('" + name + "', '" + schema + "')"
	default:
		found = "FROM pragma_table_info('" + table + "', 'main')"
	}
	return "SELECT COALESCE(MAX('yes'), 'no') " + found
}

// resultSQL holds the statements for the table of a barrier's results.
type resultSQL struct {
	table  string
	create []string
	state  string // returns "ready", "denied" or "missing"
	insert string // gid, branch_id, op, result
	load   string // gid, branch_id, op; returns "" if there is no row
	remove string // gid, branch_id, op
	purge  string // as in barrierSQL
}

func (d Dialect) resultSQL(table string) resultSQL {
	schema, name, qualified := strings.Cut(table, ".")
	if !qualified {
		schema, name = "", table
	}
	create := func(textType, timeType string) string {
		return "CREATE TABLE IF NOT EXISTS " + table + ` (
  gid varchar(128) NOT NULL,
  branch_id varchar(128) NOT NULL,
  op varchar(45) NOT NULL,
  barrier_id varchar(45) NOT NULL,
  result ` + textType + " NOT NULL,\n  create_time " + timeType + ",\n  PRIMARY KEY " + barrierKey
	}
	state := func(allowed, columns string) string {
		return "SELECT COALESCE(MAX(CASE WHEN " + allowed + " THEN 'ready' ELSE 'denied' END), 'missing') FROM " + columns + " = 'result'"
	}
	into := "INTO " + table + " (gid, branch_id, op, barrier_id, result, create_time) VALUES "
	purge := "DELETE FROM " + table + " WHERE "
	purgeByKey := purge + barrierKey + " IN (SELECT gid, branch_id, op, barrier_id FROM " + table + " WHERE "
	s, key, lock := resultSQL{table: table}, "gid = ? AND branch_id = ? AND op = ?", ""

	switch d {
	case PostgreSQL:
		key = "gid = $1 AND branch_id = $2 AND op = $3"
		s.create = []string{create("text", "timestamptz(0) DEFAULT now()") + "\n)", fmt.Sprintf(timeIndex, name, table)}
		s.state = state("has_table_privilege(attrelid, 'SELECT') AND has_table_privilege(attrelid, 'INSERT')",
			"pg_attribute WHERE attrelid = to_regclass('"+table+"') AND attname")
		s.insert = "INSERT " + into + "($1, $2, $3, '01', $4, now())" + onConflict
		s.purge = purgeByKey + "create_time < now() - %d * interval '1 second' LIMIT %d)"
	case MySQL:
		database := "DATABASE()"
		if qualified {
			database = "'" + schema + "'"
		}
		lock = " LOCK IN SHARE MODE"
		s.create = []string{create("longtext", "datetime DEFAULT NULL") + ",\n  KEY (create_time)\n)" + innoDB}
		s.state = state("INSTR(privileges, 'select') AND INSTR(privileges, 'insert')",
			"information_schema.columns WHERE table_schema = "+database+" AND table_name = '"+name+"' AND column_name")
		s.insert = "INSERT IGNORE " + into + "(?, ?, ?, '01', ?, UTC_TIMESTAMP())"
		s.purge = purge + "create_time < UTC_TIMESTAMP() - INTERVAL %d SECOND LIMIT %d"
	case SQLite:
		s.create = []string{create("text", "datetime DEFAULT CURRENT_TIMESTAMP") + "\n)", fmt.Sprintf(timeIndex, table, name)}
		s.state = state("1", "pragma_table_info('"+name+"', NULLIF('"+schema+"', '')) WHERE name")
		s.insert = "INSERT " + into + "(?, ?, ?, '01', ?, datetime('now'))" + onConflict
		s.purge = purgeByKey + "create_time < datetime('now', '-%d seconds') LIMIT %d)"
	}
	row := " FROM " + table + " WHERE barrier_id = '01' AND " + key
	s.load, s.remove = "SELECT COALESCE(MAX(result), '')"+row+lock, "DELETE"+row
	return s
}
