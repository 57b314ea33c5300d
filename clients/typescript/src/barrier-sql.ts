// The SQL of the barrier table and its result table, for each dialect.

export interface Statements {
	/** Returns a row if the table is where `create` would put it. */
	selectTable: string;
	create: string[];
	/** Takes a lock on its argument until the transaction ends. Returns no row if another has it. */
	claim?: string;
	/**
	 * Returns one statement for all inserts of a call, which takes trans_type, gid, branch_id and op. With `claims` it also
	 * does the work of `claim`, whose argument comes last. `fenced` is the other operation whose row the call takes.
	 * The result is `busy`, `cancel` or `own` for a row that was taken, or else the own row's id, with ` fenced` if that other row was free.
	 */
	enter?(isConfirm: boolean, fenced: string | undefined, claims: boolean): string;
	/** MySQL has no lock like `claim`'s, and a second is its shortest wait. */
	lockWait?: { shorten: string; restore: string };
	insert: string;
	selectReason: string;
	/** Takes no lock. */
	selectId: string;
	delete: string;
	createResults: string[];
	/** Returns `ready`, `denied`, or no row if the table is missing. */
	selectResultsState: string;
	/** Takes the result in hex, which no sql_mode can misread. */
	insertResult: string;
	selectResult: string;
	deleteResult: string;
	purge(from: string, seconds: number): string;
}

const PURGE_ROWS_MAX = 10_000;
const KEY = 'gid, branch_id, op, barrier_id';
const COLUMNS = '(trans_type, gid, branch_id, op, barrier_id, reason, create_time, update_time)';
const TEXT_COLUMNS = `trans_type varchar(45) NOT NULL DEFAULT '', gid varchar(128) NOT NULL DEFAULT '',
	branch_id varchar(128) NOT NULL DEFAULT '', op varchar(45) NOT NULL DEFAULT '',
	barrier_id varchar(45) NOT NULL DEFAULT '', reason varchar(45) NOT NULL DEFAULT ''`;
const RESULT_KEY_COLUMNS =
	'gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL, op varchar(45) NOT NULL, barrier_id varchar(45) NOT NULL';

export function postgresqlStatements(table: string): Statements {
	const results = `${table}_result`;
	const byKey = "WHERE gid = $1 AND branch_id = $2 AND op = $3 AND barrier_id = '01'";
	const index = (on: string) =>
		`CREATE INDEX IF NOT EXISTS ${on.replace(/.*\./, '')}_create_time ON ${on} (create_time)`;
	const lock = (key: string) =>
		`pg_try_advisory_xact_lock(hashtextextended(${key}, to_regclass('${table}')::oid::bigint)) IS NOT FALSE`;
	return {
		selectTable: `SELECT 1 WHERE to_regclass(${table.includes('.') ? "'" : "quote_ident(current_schema()) || '."}${table}') IS NOT NULL`,
		claim: `SELECT 1 WHERE ${lock('$1')}`,
		enter(isConfirm, fenced, claims) {
			// clients/README.md says why it has one INSERT.
			const fence = fenced ? [`'${fenced}'`] : [];
			const ops = isConfirm ? ["'cancel'", '$4::text', ...fence] : [...fence, '$4::text'];
			const ownId = '(SELECT id::text FROM added WHERE op = $4::text)';
			return `WITH claimed AS (SELECT${claims ? ` WHERE ${lock('$5')}` : ''}),
				added AS (INSERT INTO ${table} ${COLUMNS} SELECT $1::text, $2::text, $3::text, op, '01', $4::text, now(), now()
					FROM claimed, (VALUES (${ops.join('), (')})) v (op)
					ON CONFLICT (${KEY}) DO NOTHING RETURNING id, op)
				SELECT CASE WHEN NOT EXISTS (SELECT FROM claimed) THEN 'busy'
				${isConfirm ? "WHEN 'cancel' NOT IN (SELECT op FROM added) THEN 'cancel'" : ''}
				${fenced ? `WHEN (SELECT count(*) FROM added) = ${ops.length} THEN ${ownId} || ' fenced'` : ''}
				ELSE COALESCE(${ownId}, 'own') END`;
		},
		create: [
			`CREATE TABLE IF NOT EXISTS ${table} (id bigserial PRIMARY KEY, ${TEXT_COLUMNS},
			create_time timestamptz(0) DEFAULT now(), update_time timestamptz(0) DEFAULT now(), UNIQUE (${KEY}))`,
			index(table),
		],
		insert: `INSERT INTO ${table} ${COLUMNS} VALUES ($1, $2, $3, $4, '01', $5, now(), now()) ON CONFLICT (${KEY}) DO NOTHING RETURNING id`,
		selectReason: `SELECT reason FROM ${table} ${byKey}`,
		selectId: `SELECT id FROM ${table} ${byKey}`,
		delete: `DELETE FROM ${table} ${byKey}`,
		createResults: [
			`CREATE TABLE IF NOT EXISTS ${results} (${RESULT_KEY_COLUMNS}, result text NOT NULL,
			create_time timestamptz(0) DEFAULT now(), PRIMARY KEY (${KEY}))`,
			index(results),
		],
		selectResultsState: `SELECT CASE WHEN has_table_privilege(attrelid, 'SELECT') AND has_table_privilege(attrelid, 'INSERT')
			THEN 'ready' ELSE 'denied' END FROM pg_attribute WHERE attrelid = to_regclass('${results}') AND attname = 'result'`,
		insertResult: `INSERT INTO ${results} (${KEY}, result, create_time)
			VALUES ($1, $2, $3, '01', convert_from(decode($4, 'hex'), 'UTF8'), now()) ON CONFLICT (${KEY}) DO NOTHING`,
		selectResult: `SELECT result FROM ${results} ${byKey}`,
		deleteResult: `DELETE FROM ${results} ${byKey}`,
		purge: (from, seconds) => `DELETE FROM ${from} WHERE (${KEY}) IN
			(SELECT ${KEY} FROM ${from} WHERE create_time < now() - ${seconds} * interval '1 second' LIMIT ${PURGE_ROWS_MAX})`,
	};
}

export function mysqlStatements(table: string): Statements {
	const results = `${table}_result`;
	const [name, schema] = table.split('.').reverse() as [string, string?];
	const inSchema = `table_schema = ${schema ? `'${schema}'` : 'DATABASE()'}`;
	const byKey = "WHERE gid = ? AND branch_id = ? AND op = ? AND barrier_id = '01'";
	const engine = 'ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin';
	return {
		selectTable: `SELECT 1 FROM information_schema.tables WHERE ${inSchema} AND table_name = '${name}'`,
		lockWait: {
			// COALESCE keeps the original value if an earlier call has not restored it.
			shorten:
				'SET @treaty_lock_wait = COALESCE(@treaty_lock_wait, @@innodb_lock_wait_timeout), innodb_lock_wait_timeout = 1',
			restore: 'SET innodb_lock_wait_timeout = CAST(@treaty_lock_wait AS UNSIGNED), @treaty_lock_wait = NULL',
		},
		create: [
			`CREATE TABLE IF NOT EXISTS ${table} (id bigint PRIMARY KEY AUTO_INCREMENT, ${TEXT_COLUMNS},
			create_time datetime DEFAULT NULL, update_time datetime DEFAULT NULL, UNIQUE KEY (${KEY}), KEY (create_time)) ${engine}`,
		],
		insert: `INSERT IGNORE INTO ${table} ${COLUMNS} VALUES (?, ?, ?, ?, '01', ?, UTC_TIMESTAMP(), UTC_TIMESTAMP())`,
		// A plain SELECT may use a snapshot that lacks the row.
		selectReason: `SELECT reason FROM ${table} ${byKey} LOCK IN SHARE MODE`,
		selectId: `SELECT id FROM ${table} ${byKey}`,
		delete: `DELETE FROM ${table} ${byKey}`,
		createResults: [
			`CREATE TABLE IF NOT EXISTS ${results} (${RESULT_KEY_COLUMNS}, result longtext NOT NULL,
			create_time datetime DEFAULT NULL, PRIMARY KEY (${KEY}), KEY (create_time)) ${engine}`,
		],
		selectResultsState: `SELECT CASE WHEN INSTR(privileges, 'select') AND INSTR(privileges, 'insert') THEN 'ready' ELSE 'denied' END
			FROM information_schema.columns
			WHERE ${inSchema} AND table_name = '${name}_result' AND column_name = 'result'`,
		insertResult: `INSERT IGNORE INTO ${results} (${KEY}, result, create_time) VALUES (?, ?, ?, '01', UNHEX(?), UTC_TIMESTAMP())`,
		selectResult: `SELECT result FROM ${results} ${byKey} LOCK IN SHARE MODE`,
		deleteResult: `DELETE FROM ${results} ${byKey}`,
		purge: (from, seconds) =>
			`DELETE FROM ${from} WHERE create_time < UTC_TIMESTAMP() - INTERVAL ${seconds} SECOND LIMIT ${PURGE_ROWS_MAX}`,
	};
}
