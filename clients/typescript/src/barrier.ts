// The barrier of docs/reference/barrier.md, on node-pg and mysql2 pools.
import { mysqlStatements, postgresqlStatements, type Statements } from './barrier-sql.js';
import { outside, withScope } from './context.js';
import { ConflictError, isConflict, RefusedError, shareAcrossCopies, UnknownOutcomeError } from './errors.js';
import { OWN_SQL } from './hook.js';
import { parseJson, stringifyJson } from './json.js';
import { NotedFailures } from './receipts/swallowed.js';
import { guardWork } from './work-guard.js';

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

export interface RunOptions {
	/** Stores the result of `work` as JSON, and returns it with the verdict `duplicate`. */
	storeResult?: boolean | undefined;
	/** Says that try uses this barrier table, so that a confirm without a try throws RefusedError. */
	requireTry?: boolean | undefined;
}

export type BarrierResult<T> =
	{ verdict: 'run'; result: T } | { verdict: 'duplicate' | 'empty' | 'suspended'; result?: T };

type Verdict = BarrierResult<unknown>['verdict'];

interface PgConnection {
	query(config: {
		text: string;
		values: string[];
		rowMode: 'array';
	}): Promise<{ rows: unknown[][]; rowCount: number | null }>;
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
	/** The object that a hook sees, if `connection` wraps it. */
	core?: unknown;
	query(sql: string, values?: string[]): Promise<{ count: number; value: unknown }>;
	/** Lasts until the release. After a deadlock, MySQL would commit each further statement. */
	suspendAutocommit?: () => void;
	/** On MySQL: closes the connection at once, and frees its place in the pool. Later queries fail. */
	sever?: () => void;
	release(broken: boolean): void | Promise<void>;
}

/** Returns the id of a MySQL session and its server. Another server has other sessions with the same ids. */
const SELECT_SESSION = "SELECT CONCAT(CONNECTION_ID(), ' ', @@hostname, ':', @@port)";
const NO_SUCH_THREAD = 1094;

/** The local COMMIT failed, and may have been applied. */
export class CommitError extends UnknownOutcomeError {}

/** An earlier call for the same work is still running. */
export class InProgressError extends Error {}

shareAcrossCopies({ CommitError, InProgressError });

const DIAGNOSES = Symbol.for('treaty.diagnoses');
const diagnoses = ((globalThis as { [DIAGNOSES]?: WeakMap<object, string> })[DIAGNOSES] ??= new WeakMap<
	object,
	string
>());

/** Marks a fault that the package has found. Its text has none of the user's data, so operators may see it. */
export function diagnosis<E extends Error>(error: E, code = 'internal'): E {
	diagnoses.set(error, code);
	return error;
}

/** Returns the code of an error that `diagnosis()` has marked. */
export function diagnosisCode(error: unknown): string | undefined {
	return error instanceof Error ? diagnoses.get(error) : undefined;
}

/** Calls with the same key never run together. A compensation would only wait for its action. */
export function workKey({ gid, branchId, op }: BarrierKey): string {
	return `${gid} ${branchId} ${op === 'compensate' ? 'action' : op}`;
}

const UNDOES = new Map([
	['cancel', 'try'],
	['compensate', 'action'],
	['rollback', 'action'],
]);
const CREATE_RETRY_MS = 60_000;

function warn(message: string): void {
	process.emitWarning(message, 'TreatyWarning');
}

/** A confirm also takes the cancel's row, so that only one of the two can run. */
function ownRows(op: string): string[] {
	return op === 'confirm' ? ['cancel', op] : [op];
}

function partialError({ gid, branchId, op }: BarrierKey, cause?: unknown): Error {
	const remedy =
		op === 'msg'
			? 'the message is aborted, so check the data'
			: "undo its writes, then delete its barrier rows that have the reason 'partial'";
	const what = `the work of ${gid}, branch ${branchId}, committed the barrier's transaction itself (on MySQL, BEGIN and DDL also commit)`;
	return diagnosis(new UnknownOutcomeError(`${what}, and may be partly applied; ${remedy}`, { xid: gid, cause }));
}

function tableName({ table = 'barrier' }: BarrierOptions): string {
	if (!/^([A-Za-z_]\w*\.)?[A-Za-z_]\w*$/.test(table))
		throw new TypeError('the barrier table must be NAME or SCHEMA.NAME, in letters, digits and underscores');
	return table;
}

/** Tells whether the key fits the table. INSERT IGNORE would truncate a longer one, and so confuse two keys. */
export function isValidKey(key: BarrierKey): boolean {
	const fits = (value: string, max: number) =>
		typeof value === 'string' && value.length <= max && /^[!-~]+$/.test(value);
	return fits(key.transType, 45) && fits(key.gid, 128) && fits(key.branchId, 128) && fits(key.op, 45);
}

/** The barrier's statements for one key, in an open local transaction. The package does not export it. */
export class BarrierTransaction<Connection> {
	/** Makes the transaction end with ROLLBACK. */
	rollbackOnly = false;
	/** The connection for the user's work. It refuses statements once `rollbackOnly` is set. */
	readonly connection: Connection;
	/** The work's lock conflicts, which the hooks note. */
	readonly conflicts = new NotedFailures();
	/** The id of the operation's row, until the work has succeeded. A concurrent duplicate's row has another id. */
	#rowId: string | undefined;
	/** The statement timeout that `enterAlone()` sets, if any. */
	#limits: string[] = [];
	/** The result of SELECT_SESSION, if `enterAlone()` has a timeout on MySQL. */
	mysqlSession: string | undefined;
	/** Tells that the work has been given up at its timeout, and may still run a statement. */
	isAbandoned = false;

	constructor(
		private session: Session<Connection>,
		private readonly sql: Statements,
		private readonly key: BarrierKey,
		private readonly onResultError: () => void,
	) {
		this.connection = guardWork(session.connection, () => this.rollbackOnly, session.suspendAutocommit);
	}

	async insert(op: string, reason = this.key.op): Promise<boolean> {
		const { transType, gid, branchId } = this.key;
		const { count, value } = await this.session.query(this.sql.insert, [transType, gid, branchId, op, reason]);
		if (count > 0 && op === this.key.op && reason === op) this.#rowId = String(value);
		return count > 0;
	}

	async reason(op = this.key.op): Promise<string> {
		const { gid, branchId } = this.key;
		const { count, value } = await this.session.query(this.sql.selectReason, [gid, branchId, op]);
		if (count === 0)
			throw diagnosis(new Error(`the barrier row of ${gid} is gone; did the handler ignore an SQL error?`));
		if (String(value) === 'partial') throw partialError(this.key);
		return String(value);
	}

	/** Runs `insert`, which inserts barrier rows. Throws InProgressError instead of waiting for another process's row. */
	async claim<T>(insert: () => Promise<T>): Promise<T> {
		const { claim, lockWait } = this.sql;
		if (claim && (await this.session.query(claim, [workKey(this.key)])).count === 0) throw new InProgressError();
		if (!lockWait) return insert();
		await this.session.query(lockWait.shorten);
		const inserted = await insert().catch(async (error: unknown) => {
			await this.session.query(lockWait.restore).catch(() => undefined);
			throw isConflict(error) ? new InProgressError() : error;
		});
		await this.session.query(lockWait.restore);
		return inserted;
	}

	/**
	 * Is `enter()`, but throws InProgressError instead of waiting for the same call in another process.
	 * On PostgreSQL, no later statement of the transaction runs longer than `timeoutMs`.
	 */
	async enterAlone(requireTry = false, timeoutMs?: number): Promise<Verdict> {
		this.#limits = timeoutMs === undefined ? [] : [`${timeoutMs}ms`];
		if (timeoutMs !== undefined && this.session.sever)
			this.mysqlSession = String((await this.session.query(SELECT_SESSION)).value);
		return this.sql.enter ? this.enter(requireTry, true) : this.claim(() => this.enter(requireTry));
	}

	async enter(requireTry = false, claims = false): Promise<Verdict> {
		const { gid, op } = this.key;
		const { taken, fenced } = await this.#insertRows(op === 'confirm' && requireTry ? 'try' : UNDOES.get(op), claims);
		if (taken !== undefined) {
			if ((await this.reason(taken)) === op) return 'duplicate';
			this.rollbackOnly = true;
			return 'suspended';
		}
		if (!fenced) return 'run';
		if (op !== 'confirm') return 'empty';
		const message = 'the branch has no successful try to confirm; run the try and retry, or resolve the branch by hand';
		throw new RefusedError('no_try', message, { xid: gid });
	}

	/** Inserts the call's rows and that of `origin`, and waits for any in flight. Returns an own row that was taken, or whether that of `origin` was free. */
	async #insertRows(origin: string | undefined, claims: boolean): Promise<{ taken?: string; fenced?: boolean }> {
		const { transType, gid, branchId, op } = this.key;
		if (this.sql.enter && (claims || origin !== undefined || op === 'confirm')) {
			const values = [transType, gid, branchId, op, ...(claims ? [workKey(this.key), ...this.#limits] : [])];
			const text = this.sql.enter(op === 'confirm', origin, claims, values.length > 5);
			const { value } = await this.session.query(text, values);
			const [result, fenced] = String(value).split(' ');
			if (result === 'busy') throw new InProgressError();
			if (result === 'own' || result === 'cancel') return { taken: result === 'own' ? op : result };
			this.#rowId = result;
			return { fenced: fenced !== undefined };
		}
		// On MySQL the own row bounds the gap that the fence locks, which avoids deadlocks.
		for (const own of ownRows(op)) if (!(await this.insert(own))) return { taken: own };
		// There, an ignored insert would block all other inserts until the commit.
		if (origin === undefined || (await this.session.query(this.sql.selectReason, [gid, branchId, origin])).count > 0)
			return {};
		return { fenced: await this.insert(origin) };
	}

	/** Returns a conflict if the work has swallowed one, so that the call repeats. It also replaces a refusal. */
	swallowedConflict(cause?: unknown): Error | undefined {
		if (!this.conflicts.any || cause instanceof InProgressError) return undefined;
		if (isConflict(cause) && !(cause instanceof RefusedError)) return undefined;
		const { gid } = this.key;
		const message = `a statement behind the barrier of ${gid} met a lock conflict, and its error was ignored`;
		return new ConflictError(message, { xid: gid, code: 'lock_conflict', cause });
	}

	/**
	 * If the work caught an error that ended the transaction, COMMIT would succeed and store nothing.
	 * Work with a result has not succeeded until that is stored.
	 */
	async confirmIntact(hasResult = false): Promise<void> {
		const { gid, branchId, op } = this.key;
		const conflict = this.swallowedConflict();
		if (conflict) throw conflict;
		const ownId = this.#rowId;
		if (!hasResult) this.#rowId = undefined;
		// A duplicate may have taken the row's place, with the same reason.
		const hasId = Number(ownId) > 0;
		try {
			if (hasId && String((await this.session.query(this.sql.selectId, [gid, branchId, op])).value) === ownId) return;
		} catch (error) {
			// PostgreSQL's in_failed_sql_transaction: the work has failed after all.
			if ((error as { code?: unknown }).code === '25P02') this.#rowId = ownId;
			throw error;
		}
		if ((await this.reason()) !== op || hasId)
			throw diagnosis(new Error(`the local transaction for ${gid} was rolled back`));
	}

	/**
	 * Rolls failed work back. A row that survives would make the retry succeed and the compensation run.
	 * `session` replaces one that was severed.
	 */
	async markIfPartial(session: Session<Connection> = this.session): Promise<boolean> {
		this.session = session;
		if (this.#rowId === undefined) return false;
		const { gid, branchId, op } = this.key;
		let survived = false;
		try {
			await this.session.query('ROLLBACK');
			await this.session.query('BEGIN');
			const { count, value } = await this.session.query(this.sql.selectId, [gid, branchId, op]);
			survived = count > 0 && String(value) === this.#rowId;
			if (!survived) return false;
			for (const own of ownRows(op)) {
				await this.session.query(this.sql.delete, [gid, branchId, own]);
				await this.insert(own, 'partial');
			}
			for (const [undo, origin] of UNDOES) if (origin === op) await this.insert(undo, 'partial');
			await this.session.query('COMMIT');
		} catch (error) {
			warn(`cannot check or mark the barrier row of ${gid} after its rollback: ${String(error)}`);
		}
		return survived;
	}

	/** Stores JSON, unless the operation has a result already. */
	async insertResult(json: string, op = this.key.op): Promise<boolean> {
		// A connection's character set could change anything but ASCII.
		const ascii = json.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
		return (await this.#queryResults(this.sql.insertResult, op, Buffer.from(ascii).toString('hex'))).count > 0;
	}

	/** Also replaces a result that has outlived its barrier row. */
	async storeResult(json: string): Promise<void> {
		if (await this.insertResult(json)) return;
		await this.#queryResults(this.sql.deleteResult, this.key.op);
		await this.insertResult(json);
	}

	async loadResult(op = this.key.op): Promise<string | undefined> {
		const { count, value } = await this.#queryResults(this.sql.selectResult, op);
		return count > 0 ? String(value) : undefined;
	}

	#queryResults(sql: string, ...values: string[]): Promise<{ count: number; value: unknown }> {
		return this.session.query(sql, [this.key.gid, this.key.branchId, ...values]).catch((error: unknown) => {
			this.onResultError();
			throw error;
		});
	}
}

/** Makes operations idempotent with a table in the database that they change. */
export class Barrier<Connection> {
	readonly #connect: () => Promise<Session<Connection>>;
	readonly #table: string;
	readonly #sql: Statements;
	#resultsReady = false;
	#createResultsAt = 0;

	private constructor(connect: () => Promise<Session<Connection>>, table: string, sql: Statements) {
		this.#connect = connect;
		this.#table = table;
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
					const config = { text, values, rowMode: 'array' as const, [OWN_SQL]: true };
					const { rows, rowCount } = await connection.query(config);
					return { count: rowCount ?? 0, value: rows[0]?.[0] };
				},
				release(broken) {
					connection.release(broken);
					connection.off('error', ignore);
				},
			};
		};
		return new Barrier(connect, table, postgresqlStatements(table));
	}

	/** A barrier on a pool of mysql2/promise, for MariaDB and MySQL. For a callback pool, pass `pool.promise()`. */
	static mysql<Connection extends Mysql2Connection>(
		pool: { getConnection(): Promise<Connection> },
		options: BarrierOptions = {},
	): Barrier<Connection> {
		const table = tableName(options);
		const connect = async (): Promise<Session<Connection>> => {
			const connection = await pool.getConnection();
			const succeeds = (sql: string) =>
				connection.query({ sql, values: [], rowsAsArray: true, nestTables: false }).then(
					() => true,
					() => false,
				);
			let suspended: Promise<boolean> | undefined;
			let isSevered = false;
			return {
				connection,
				core: Reflect.get(connection, 'connection'),
				async query(sql, values = []) {
					if (isSevered) throw new Error('the connection is closed');
					const [result] = await connection.query({ sql, values, rowsAsArray: true, nestTables: false });
					if (Array.isArray(result)) return { count: result.length, value: (result as unknown[][])[0]?.[0] };
					const { affectedRows, insertId } = result as { affectedRows: number; insertId: unknown };
					return { count: affectedRows, value: insertId };
				},
				suspendAutocommit() {
					suspended ??= succeeds('SET @treaty_autocommit = @@autocommit, autocommit = 0');
				},
				sever() {
					isSevered = true;
					connection.destroy();
				},
				async release(broken) {
					if (isSevered) return;
					if (broken || (suspended && !(await succeeds('SET autocommit = @treaty_autocommit')))) connection.destroy();
					else connection.release();
				},
			};
		};
		return new Barrier(connect, table, mysqlStatements(table));
	}

	/** Creates the barrier table and its result table unless they exist. A failure to create the latter is a warning. */
	async createTable(): Promise<void> {
		// DDL for an existing table would wait for open work, and block all other work meanwhile.
		const { count } = await this.#withSession((session) => session.query(this.#sql.selectTable));
		if (count === 0) await this.#runDdl(this.#sql.create);
		await this.hasResults();
	}

	/**
	 * Deletes at most 10,000 barrier rows that are older than `ageMs`, and as many results. Returns the number of
	 * barrier rows. An operation can run again once its row is gone, so keep rows for longer than any call can arrive.
	 * Schedule `treaty database purge`, or repeat it: `while ((await barrier.purge(ageMs)) > 0) {}`.
	 */
	async purge(ageMs: number): Promise<number> {
		const seconds = Math.floor(ageMs / 1000);
		if (!Number.isSafeInteger(seconds) || seconds < 1)
			throw new RangeError(`cannot purge ${this.#table}: the age must be a second or more`);
		const purge = (table: string) =>
			this.#withSession(async (session) => {
				await session.query('BEGIN');
				const { count } = await session.query(this.#sql.purge(table, seconds));
				await session.query('COMMIT');
				return count;
			});
		const deleted = await purge(this.#table);
		try {
			if ((await this.#resultsState()) !== 'missing') await purge(`${this.#table}_result`);
		} catch (error) {
			warn(`cannot purge the table ${this.#table}_result: ${String(error)}`);
		}
		return deleted;
	}

	/**
	 * Runs `work` in one local transaction with the barrier's row, unless the operation is a duplicate, has nothing
	 * to undo (`empty`) or finds its branch ended the other way (`suspended`). `work` runs in no global transaction.
	 */
	async run<T>(
		key: BarrierKey,
		work: (connection: Connection) => T | PromiseLike<T>,
		options: RunOptions = {},
	): Promise<BarrierResult<T>> {
		const hasResults = options.storeResult && (await this.hasResults());
		return this.transact(key, async (tx): Promise<BarrierResult<T>> => {
			const verdict = await tx.enter(options.requireTry);
			if (verdict !== 'run') {
				const stored = verdict === 'duplicate' && hasResults && (await tx.loadResult());
				return stored ? { verdict, result: parseJson(stored) as T } : { verdict };
			}
			const result = await work(tx.connection);
			const stores = Boolean(options.storeResult) && result !== undefined;
			if (stores && !hasResults) throw this.unstorableResult();
			await tx.confirmIntact(stores);
			if (stores) await tx.storeResult(stringifyJson(result));
			return { verdict, result };
		});
	}

	/** Answers a check-back: tells whether the message's local transaction committed. If not, it never will. */
	isMessageCommitted(xid: string): Promise<boolean> {
		return this.transact({ transType: 'msg', gid: xid, branchId: '00', op: 'msg' }, async (tx) => {
			await tx.insert('msg', 'rollback');
			return (await tx.reason()) !== 'rollback';
		});
	}

	/** @internal Tells whether the branch's cancel has committed. */
	isCancelled({ gid, branchId }: BarrierKey): Promise<boolean> {
		return this.#withSession(async (session) => {
			await session.query('BEGIN');
			const { value } = await session.query(this.#sql.selectReason, [gid, branchId, 'cancel']);
			await session.query('COMMIT');
			return String(value) === 'cancel';
		});
	}

	/** @internal Tells whether results can be stored, and creates their table if it is missing. */
	async hasResults(): Promise<boolean> {
		if (this.#resultsReady) return true;
		const mayCreate = Date.now() >= this.#createResultsAt;
		let state = await this.#resultsState();
		let cause = 'SELECT or INSERT is denied';
		if (state === 'missing' && mayCreate) {
			await this.#runDdl(this.#sql.createResults).catch((error: unknown) => (cause = String(error)));
			state = await this.#resultsState(); // another session may have created it
		}
		if (state === 'ready') {
			this.#resultsReady = true;
		} else if (mayCreate) {
			this.#createResultsAt = Date.now() + CREATE_RETRY_MS;
			warn(
				`the barrier cannot use the table ${this.#table}_result (${cause}), so a call that returns a result fails; ` +
					'create the table, and grant SELECT, INSERT and DELETE on it',
			);
		}
		return state === 'ready';
	}

	/** @internal The error for a result that `hasResults()` leaves no place for. */
	unstorableResult(): Error {
		const remedy = `create the table ${this.#table}_result, and grant SELECT, INSERT and DELETE on it`;
		return diagnosis(new Error(`the barrier cannot store the result; ${remedy}`));
	}

	async #resultsState(): Promise<string> {
		const { count, value } = await this.#withSession((session) => session.query(this.#sql.selectResultsState));
		return count > 0 ? String(value) : 'missing';
	}

	#runDdl(statements: string[]): Promise<void> {
		return this.#withSession(async (session) => {
			// PostgreSQL's IF NOT EXISTS fails if another session creates the table or the index at the same time.
			for (const statement of statements) await session.query(statement).catch(() => session.query(statement));
		});
	}

	/** @internal Runs `work` in a local transaction, and commits unless it throws. */
	async transact<T>(key: BarrierKey, work: (tx: BarrierTransaction<Connection>) => Promise<T>): Promise<T> {
		if (!isValidKey(key))
			throw new TypeError('a barrier key must be printable ASCII without spaces, and fit its columns');
		return this.#withSession(async (session) => {
			await session.query('BEGIN');
			// After an error the result table may be gone, so the retry looks for it again.
			const tx = new BarrierTransaction(session, this.#sql, key, () => (this.#resultsReady = false));
			const place = {
				kind: 'barrier' as const,
				gid: key.gid,
				connection: session.core ?? session.connection,
				ended: false,
				conflicts: tx.conflicts,
			};
			const result = await withScope(place, () => work(tx)).catch(async (thrown: unknown) => {
				const error = tx.swallowedConflict(thrown) ?? thrown;
				tx.rollbackOnly = true;
				const severs = tx.isAbandoned && tx.mysqlSession !== undefined;
				if (severs) session.sever?.();
				throw (await (severs ? this.#endAbandoned(tx) : tx.markIfPartial())) ? partialError(key, error) : error;
			});
			if (tx.rollbackOnly) {
				if (await tx.markIfPartial()) throw partialError(key);
				const conflict = tx.swallowedConflict();
				if (conflict) throw conflict;
				await session.query('ROLLBACK');
				return result;
			}
			await session.query('COMMIT').catch((cause: unknown) => {
				throw new CommitError(`the local COMMIT for ${key.gid} failed, and its outcome is unknown`, {
					xid: key.gid,
					cause,
				});
			});
			// Only a commit frees the work's remaining tasks. After a failure, their writes would outlast its rollback.
			place.ended = true;
			return result;
		});
	}

	/** MySQL ignores a disconnect during a statement, and keeps its locks. Returns as `markIfPartial()`. */
	#endAbandoned(tx: BarrierTransaction<Connection>): Promise<boolean> {
		const [id, server] = String(tx.mysqlSession).split(' ');
		const kill = async (session: Session<Connection>) => {
			const [, own] = String((await session.query(SELECT_SESSION)).value).split(' ');
			if (own !== server) throw new Error(`the pool has led to ${own}, not to ${server}`);
			await session.query(`KILL CONNECTION ${Number(id)}`);
		};
		const warnOf = (error: unknown) => {
			if ((error as { errno?: unknown }).errno !== NO_SUCH_THREAD)
				warn(`cannot cancel the statement of a handler that has exceeded its timeout: ${String(error)}`);
			return false;
		};
		return this.#withSession(async (session) => {
			await session.query('BEGIN');
			await kill(session).catch(warnOf);
			const isPartial = await tx.markIfPartial(session);
			await session.query('ROLLBACK').catch(() => session.sever?.());
			return isPartial;
		}).catch(warnOf);
	}

	#withSession<T>(work: (session: Session<Connection>) => Promise<T>): Promise<T> {
		return outside(async () => {
			const session = await this.#connect();
			let broken = false;
			try {
				return await work(session);
			} catch (error) {
				await session.query('ROLLBACK').catch(() => (broken = true));
				throw error;
			} finally {
				await session.release(broken);
			}
		});
	}
}
