// Applies each HTTP call once per global transaction, however often its caller retries it.
import { createHash } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { mysqlStatements, postgresqlStatements } from './barrier-sql.js';
import { conflictHeaders, noteError, noteResponse } from './conflict.js';
import { currentScope, currentXid, enterRequest, outside, withScope } from './context.js';
import { warn } from './errors.js';
import {
	errorResponse,
	HOLD_MS,
	holdResponse,
	type Middleware,
	middleware,
	sendStored,
	type StoredResponse,
} from './hold.js';
import { stringifyJson } from './json.js';
import { readXid } from './propagation.js';
import type { AskedRequest } from './receipts/execution.js';
import { RECEIPT_HEADER, THROWN_HEADER } from './receipts/wire.js';
import { Scope } from './scope.js';
import { inTestMode } from './testing/stand-in.js';
import type { OnceOptions } from './types.js';
import { isUpload, uploadDigest } from './upload.js';

/** How long a repeated call waits for the first call's response. */
const REPLAY_WAIT_MS = 30_000;

type Values = (string | number)[];
type Row = { request: string; response: string | null };
type Query = (sql: string, values: Values) => Promise<{ count: number; row: Row | undefined }>;

type PgPool = { query(text: string, values: Values): Promise<{ rows: unknown[]; rowCount: number | null }> };
type PostgresJs = { unsafe(text: string, values: Values): PromiseLike<readonly unknown[] & { count: number }> };

/** The first call with its key. It runs in `scope`, and `store` returns the response to send. */
interface FirstCall {
	scope: Scope;
	store: (complete: StoredResponse) => Promise<StoredResponse>;
}

export const NO_KEY = errorResponse(
	400,
	'BadRequest',
	'this route needs a global transaction and an Idempotency-Key header',
);

const digest = (...lines: string[]) => createHash('sha256').update(lines.join('\n')).digest('hex');

/** Replaces treaty_calls in the test mode, where the pool may be a mock. There is nothing to create or purge. */
function memoryTable(): Query {
	const rows = new Map<unknown, Row>();
	return (sql, values) => {
		const isUpdate = sql.startsWith('UPDATE');
		const row = rows.get(values[isUpdate ? 1 : 0]);
		const isNew = sql.startsWith('INSERT') && !row;
		if (isNew) rows.set(values[0], { request: String(values[2]), response: null });
		if (isUpdate && row) row.response = String(values[0]);
		return Promise.resolve({ count: Number(isNew || isUpdate), row });
	};
}

/** Records calls in the table `treaty_calls`. The pool must be hooked, so that a rollback removes them. */
export class Once {
	/** The statement that creates the table, for a migration. */
	readonly ddl: string;
	readonly #query: Query;
	readonly #isMysql: boolean;

	private constructor(isMysql: boolean, query: Query) {
		this.#isMysql = isMysql;
		const memory = memoryTable();
		this.#query = (sql, values) => (inTestMode() ? memory : query)(sql, values);
		this.ddl =
			'CREATE TABLE IF NOT EXISTS treaty_calls (id varchar(64) PRIMARY KEY, xid varchar(128) NOT NULL, ' +
			`request varchar(64) NOT NULL, response ${isMysql ? 'mediumtext' : 'text'}, created bigint NOT NULL)`;
	}

	/** On a Pool of node-pg, or on the `sql` of postgres.js. */
	static postgresql(pool: PgPool | PostgresJs): Once {
		return new Once(false, async (sql, values) => {
			let position = 0;
			const text = sql.replaceAll('?', () => `$${++position}`);
			if ('unsafe' in pool)
				return pool.unsafe(text, values).then((rows) => ({ count: rows.count, row: rows[0] as Row | undefined }));
			const { rows, rowCount } = await pool.query(text, values);
			return { count: rowCount ?? 0, row: rows[0] as Row | undefined };
		});
	}

	/** On a pool of mysql2/promise. */
	static mysql(pool: {
		execute(options: {
			sql: string;
			values: Values;
			rowsAsArray: false;
			nestTables: false;
		}): Promise<[unknown, unknown]>;
	}): Once {
		return new Once(true, async (sql, values) => {
			const [result] = await pool.execute({ sql, values, rowsAsArray: false, nestTables: false });
			return { count: (result as { affectedRows: number }).affectedRows, row: (result as Row[])[0] };
		});
	}

	/** Creates the table unless it exists. */
	async createTable(): Promise<void> {
		const { selectTable } = (this.#isMysql ? mysqlStatements : postgresqlStatements)('treaty_calls');
		if ((await outside(() => this.#query(selectTable, []))).row) return;
		const create = () => outside(() => this.#query(this.ddl, []));
		// PostgreSQL's IF NOT EXISTS fails if another session creates the table at the same time.
		await create().catch(create);
	}

	/**
	 * Deletes at most 1,000 old calls, and returns how many. `ageMs` must exceed the lifetime of any transaction, hung ones included.
	 * Schedule `treaty database purge`, or repeat it: `while ((await once.purge(ageMs)) > 0) {}`.
	 */
	async purge(ageMs: number): Promise<number> {
		if (!(ageMs >= 1000)) throw new RangeError('the age must be at least 1000 ms');
		const old = 'created < ? ORDER BY id LIMIT 1000';
		const sql = `DELETE FROM treaty_calls WHERE ${this.#isMysql ? old : `id IN (SELECT id FROM treaty_calls WHERE ${old})`}`;
		return (await outside(() => this.#query(sql, [Math.floor((Date.now() - ageMs) / 1000)]))).count;
	}

	/**
	 * Runs the route at most once for an xid, a path and an `Idempotency-Key` header, and replays its response,
	 * whatever the status, to each repeat. Mount it after `xidMiddleware()`, authentication and the body parser.
	 *
	 * It answers 400 without an xid or a key, 415 to a body that no parser has read, 422 if the key was used for
	 * a different request, and 503 if the first call's result is unknown. A response over 1 MiB becomes a 500.
	 */
	middleware({ optional = false }: OnceOptions = {}): Middleware {
		return middleware('web.once()', (request, response, next, body) => {
			const answer = (stored: StoredResponse) => {
				// A timeout middleware may have responded already.
				if (!response.headersSent) sendStored(response, stored);
			};
			const xid = currentXid();
			if (optional && xid === undefined && !readXid((name) => request.headers[name])) return next();
			const key = request.headers['idempotency-key'];
			if (xid === undefined || typeof key !== 'string' || key === '') return answer(NO_KEY);
			const hasBody = Number(request.headers['content-length']) > 0 || 'transfer-encoding' in request.headers;
			if (hasBody && (body === undefined || !request.readableEnded))
				return answer(
					errorResponse(
						415,
						'Unparsed',
						'no parser has read the body; check its content type, and mount Once after the parser',
					),
				);
			const content = !hasBody ? '' : isUpload(request) ? uploadDigest(request) : stringifyJson(body);
			if (content === undefined)
				return answer(
					errorResponse(415, 'Unparsed', 'the upload was read too early; mount xidMiddleware() before its parser'),
				);

			// Express strips the path of a mounted router from `url`.
			const target = String(Reflect.get(request, 'originalUrl') ?? request.url);
			void this.enter(xid, key, request.method ?? '', target, content).then((call) => {
				if ('status' in call) return answer(call);
				holdResponse(response, call.scope, HOLD_MS, call.store);
				enterRequest(call.scope, [request, response], next);
			});
		});
	}

	/** @internal Returns the response to a repeat, or to a call that cannot be recorded. `target` is the path with its query. */
	async enter(
		xid: string,
		key: string,
		method: string,
		target: string,
		content: string,
	): Promise<FirstCall | StoredResponse> {
		const [path = '', ...query] = target.split('?');
		const id = digest(xid, path, key);
		const outer = currentScope();
		const execution = outer?.execution;
		const unknown = (error: Error) => {
			if (execution) noteError(outer, error);
			warn(`the call ${JSON.stringify(key)} in ${xid} has no result in treaty_calls: ${error.message}`);
			return errorResponse(
				503,
				'Unknown',
				`the result of this call in ${xid} is unknown; roll back, and see the service's log`,
			);
		};
		const inner = (asked?: AskedRequest) =>
			Object.assign(new Scope(xid, 'request', asked), { queues: outer?.queues ?? false });
		// The handler is an execution of its own, whose stored receipt each call passes on. The table's rows open no key.
		const scope = inner(execution?.request);
		const replay = (stored: StoredResponse) => {
			const get = (wanted: string) =>
				stored.headers.find(([name]) => name.toLowerCase() === wanted.toLowerCase())?.[1] ?? null;
			execution?.replay(get(RECEIPT_HEADER), get(THROWN_HEADER) !== null);
			if (execution) noteResponse(outer, { get });
			return stored;
		};
		const store = (response: StoredResponse) => {
			// A repeated call gets the mark too.
			const marks = conflictHeaders(scope, response.status);
			const others = response.headers.filter(([name]) => !marks.some(([mark]) => mark === name));
			const complete = { ...response, headers: [...others, ...marks] };
			const update = () =>
				this.#query('UPDATE treaty_calls SET response = ? WHERE id = ?', [JSON.stringify(complete), id]);
			return withScope(execution ? inner() : scope, update).then(() => replay(complete), unknown);
		};
		const claim = () => this.#claim(id, xid, digest(method, query.join('?'), content));
		const stored = await (execution ? withScope(inner(), claim) : claim()).catch(unknown);
		return stored ? replay(stored) : { scope, store };
	}

	/** Records the first call. For a repeat, it waits for the first call's response and returns it. */
	async #claim(id: string, xid: string, fingerprint: string): Promise<StoredResponse | undefined> {
		// In AT mode, INSERT IGNORE takes a gap lock, on which concurrent calls deadlock.
		const insert = `INSERT INTO treaty_calls (id, xid, request, created) VALUES (?, ?, ?, ?)${this.#isMysql ? '' : ' ON CONFLICT (id) DO NOTHING'}`;
		try {
			if ((await this.#query(insert, [id, xid, fingerprint, Math.floor(Date.now() / 1000)])).count > 0)
				return undefined;
		} catch (error) {
			if ((error as { code?: string }).code !== 'ER_DUP_ENTRY') throw error;
		}
		for (const deadline = performance.now() + REPLAY_WAIT_MS; performance.now() < deadline; await setTimeout(100)) {
			const { row } = await this.#query('SELECT request, response FROM treaty_calls WHERE id = ?', [id]);
			if (!row) throw new Error('the first call was rolled back');
			if (row.request !== fingerprint)
				return errorResponse(422, 'KeyReused', 'this Idempotency-Key was used for a different request');
			if (row.response !== null) {
				const stored = JSON.parse(row.response) as StoredResponse;
				return { ...stored, headers: [...stored.headers, ['Idempotent-Replayed', 'true']] };
			}
		}
		throw new Error('the first call has not responded');
	}
}
