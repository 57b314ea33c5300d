// The barrier of docs/reference/barrier.md, on node-pg and mysql2 pools.
import { withXid } from './context.js';
import { UnknownOutcomeError } from './errors.js';

/** Names one operation of one branch, as the query of the coordinator's call does. */
export interface BarrierKey {
	transType: string;
	gid: string;
	branchId: string;
	op: string;
}

export interface BarrierOptions {
	/** The table, optionally with its schema. Default: `barrier`. */
	table?: string | undefined;
}

export type BarrierResult<T> = { verdict: 'run'; result: T } | { verdict: 'duplicate' | 'empty' | 'suspended' };

interface PgConnection {
	query(config: { text: string; values: string[]; rowMode: 'array' }): Promise<{ rows: unknown[][]; rowCount: number | null }>;
	release(destroy?: boolean): void;
	on(event: 'error', listener: () => void): unknown;
	off(event: 'error', listener: () => void): unknown;
}

interface Mysql2Connection {
	query(options: { sql: string; values: string[]; rowsAsArray: true; nestTables: false }): Promise<[unknown, unknown]>;
	release(): void;
	destroy(): void;
}

/** A connection taken from a pool, with the differences between the drivers removed. */
interface Session<Connection> {
	connection: Connection;
	query(sql: string, values?: string[]): Promise<{ count: number; value: unknown }>;
	release(broken: boolean): void;
}

interface Statements {
	create: string[];
	insert: string;
	selectReason: string;
}

/** The local COMMIT failed, and may have been applied. */
export class CommitError extends UnknownOutcomeError {}

const UNDOES = new Map([
	['cancel', 'try'],
	['compensate', 'action'],
	['rollback', 'action'],
]);
const COLUMNS = '(trans_type, gid, branch_id, op, barrier_id, reason, create_time, update_time)';
const TEXT_COLUMNS = `trans_type varchar(45) NOT NULL DEFAULT '', gid varchar(128) NOT NULL DEFAULT '',
	branch_id varchar(128) NOT NULL DEFAULT '', op varchar(45) NOT NULL DEFAULT '',
	barrier_id varchar(45) NOT NULL DEFAULT '', reason varchar(45) NOT NULL DEFAULT ''`;

function tableName({ table = 'barrier' }: BarrierOptions): string {
	if (!/^([A-Za-z_]\w*\.)?[A-Za-z_]\w*$/.test(table))
		throw new TypeError('the barrier table must be NAME or SCHEMA.NAME, in letters, digits and underscores');
	return table;
}

/** Tells whether the key fits the table. INSERT IGNORE would truncate a longer one, and so confuse two keys. */
export function isValidKey(key: BarrierKey): boolean {
	const fits = (value: string, max: number) => typeof value === 'string' && value.length <= max && /^[!-~]+$/.test(value);
	return fits(key.transType, 45) && fits(key.gid, 128) && fits(key.branchId, 128) && fits(key.op, 45);
}

/** Makes operations idempotent with a table in the database that they change. */
export class Barrier<Connection> {
	readonly #connect: () => Promise<Session<Connection>>;
	readonly #sql: Statements;

	private constructor(connect: () => Promise<Session<Connection>>, sql: Statements) {
		this.#connect = connect;
		this.#sql = sql;
	}

	/** A barrier on a Pool of node-pg. */
	static postgresql<Connection extends PgConnection>(
		// TypeScript infers the connection's type only if both of Pool's overloads are listed.
		pool: { connect(): Promise<Connection>; connect(callback: never): void },
		options: BarrierOptions = {},
	): Barrier<Connection> {
		const table = tableName(options);
		const connect = async (): Promise<Session<Connection>> => {
			const connection = await pool.connect();
			// Without a listener a lost connection would end the process. The next statement reports it.
			const ignore = () => undefined;
			connection.on('error', ignore);
			return {
				connection,
				async query(text, values = []) {
					const { rows, rowCount } = await connection.query({ text, values, rowMode: 'array' });
					return { count: rowCount ?? 0, value: rows[0]?.[0] };
				},
				release(broken) {
					connection.release(broken);
					connection.off('error', ignore);
				},
			};
		};
		return new Barrier(connect, {
			create: [
				`CREATE TABLE IF NOT EXISTS ${table} (id bigserial PRIMARY KEY, ${TEXT_COLUMNS},
				create_time timestamptz(0) DEFAULT now(), update_time timestamptz(0) DEFAULT now(),
				UNIQUE (gid, branch_id, op, barrier_id))`,
				`CREATE INDEX IF NOT EXISTS ${table.replace(/.*\./, '')}_create_time ON ${table} (create_time)`,
			],
			insert: `INSERT INTO ${table} ${COLUMNS} VALUES ($1, $2, $3, $4, '01', $5, now(), now())
				ON CONFLICT (gid, branch_id, op, barrier_id) DO NOTHING`,
			selectReason: `SELECT reason FROM ${table} WHERE gid = $1 AND branch_id = $2 AND op = $3 AND barrier_id = '01'`,
		});
	}

	/** A barrier on a pool of mysql2/promise, for MariaDB and MySQL. For a callback pool, pass `pool.promise()`. */
	static mysql<Connection extends Mysql2Connection>(
		pool: { getConnection(): Promise<Connection> },
		options: BarrierOptions = {},
	): Barrier<Connection> {
		const table = tableName(options);
		const connect = async (): Promise<Session<Connection>> => {
			const connection = await pool.getConnection();
			return {
				connection,
				async query(sql, values = []) {
					const [result] = await connection.query({ sql, values, rowsAsArray: true, nestTables: false });
					if (Array.isArray(result)) return { count: result.length, value: (result as unknown[][])[0]?.[0] };
					return { count: (result as { affectedRows: number }).affectedRows, value: undefined };
				},
				release: (broken) => (broken ? connection.destroy() : connection.release()),
			};
		};
		return new Barrier(connect, {
			create: [
				`CREATE TABLE IF NOT EXISTS ${table} (id bigint PRIMARY KEY AUTO_INCREMENT, ${TEXT_COLUMNS},
				create_time datetime DEFAULT NULL, update_time datetime DEFAULT NULL,
				UNIQUE KEY (gid, branch_id, op, barrier_id), KEY (create_time))
				ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin`,
			],
			insert: `INSERT IGNORE INTO ${table} ${COLUMNS} VALUES (?, ?, ?, ?, '01', ?, UTC_TIMESTAMP(), UTC_TIMESTAMP())`,
			// A plain SELECT may use a snapshot that lacks the row.
			selectReason: `SELECT reason FROM ${table} WHERE gid = ? AND branch_id = ? AND op = ? AND barrier_id = '01'
				LOCK IN SHARE MODE`,
		});
	}

	/** Creates the table unless it exists. */
	async createTable(): Promise<void> {
		await this.#withSession(async (session) => {
			for (const statement of this.#sql.create) await session.query(statement);
		});
	}

	/**
	 * Runs `work` in one local transaction with the barrier's row, unless the operation is a duplicate, has
	 * nothing to undo (`empty`) or was already undone (`suspended`). `work` runs in no global transaction.
	 */
	run<T>(key: BarrierKey, work: (connection: Connection) => T | PromiseLike<T>): Promise<BarrierResult<T>> {
		return this.#inTransaction(key, async (session): Promise<BarrierResult<T>> => {
			const origin = UNDOES.get(key.op);
			const fenced = origin !== undefined && (await this.#insert(session, { ...key, op: origin }, key.op));
			if (!(await this.#insert(session, key, key.op)))
				return { verdict: (await this.#reason(session, key)) === key.op ? 'duplicate' : 'suspended' };
			if (fenced) return { verdict: 'empty' };
			const result = await work(session.connection);
			// If `work` caught an error that ended the transaction, COMMIT would succeed and store nothing.
			if ((await this.#reason(session, key)) !== key.op) throw new Error(`the local transaction for ${key.gid} was rolled back`);
			return { verdict: 'run', result };
		});
	}

	/** Answers a check-back: tells whether the message's local transaction committed. If not, it never will. */
	isMessageCommitted(xid: string): Promise<boolean> {
		const key = { transType: 'msg', gid: xid, branchId: '00', op: 'msg' };
		return this.#inTransaction(key, async (session) => {
			await this.#insert(session, key, 'rollback');
			return (await this.#reason(session, key)) !== 'rollback';
		});
	}

	async #insert(session: Session<Connection>, key: BarrierKey, reason: string): Promise<boolean> {
		return (await session.query(this.#sql.insert, [key.transType, key.gid, key.branchId, key.op, reason])).count > 0;
	}

	async #reason(session: Session<Connection>, key: BarrierKey): Promise<string> {
		const { count, value } = await session.query(this.#sql.selectReason, [key.gid, key.branchId, key.op]);
		if (count === 0) throw new Error(`the barrier row of ${key.gid} is gone; did the handler ignore an SQL error?`);
		return String(value);
	}

	async #inTransaction<T>(key: BarrierKey, work: (session: Session<Connection>) => Promise<T>): Promise<T> {
		if (!isValidKey(key)) throw new TypeError('a barrier key must be printable ASCII without spaces, and fit its columns');
		return this.#withSession(async (session) => {
			await session.query('BEGIN');
			const result = await work(session);
			await session.query('COMMIT').catch((cause: unknown) => {
				throw new CommitError(`the local COMMIT for ${key.gid} failed, and its outcome is unknown`, { xid: key.gid, cause });
			});
			return result;
		});
	}

	#withSession<T>(work: (session: Session<Connection>) => Promise<T>): Promise<T> {
		return withXid(undefined, async () => {
			const session = await this.#connect();
			let broken = false;
			try {
				return await work(session);
			} catch (error) {
				await session.query('ROLLBACK').catch(() => (broken = true));
				throw error;
			} finally {
				session.release(broken);
			}
		});
	}
}
