// Adapts a reserved connection of postgres.js 3 or 4, and its queries, to the state machine of direct.ts.
//
// The application's query is never sent. Each attempt sends a copy, so the result can be withheld and the query repeated.
import { PassThrough, Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { bindCallback } from './context.js';
import type { Call, Wait, Wire } from './direct.js';
import { hasMethod } from './hook.js';
import { classify } from './pg-text.js';
import type { BoundText } from './probes/values.js';

type Result = unknown[] & { command?: string | null; count?: number | null };
type DriverError = Error & { code?: string; severity?: string };

/** Version 3 has `terminate()`, `onclose` and `reserved`, and version 4 `destroy()`. */
interface Connection {
	terminate?(): unknown;
	destroy?(): unknown;
	onclose?: (() => void) | null;
	reserved?: unknown;
}

export interface Query extends PromiseLike<unknown> {
	strings: readonly string[];
	args: unknown[];
	options: object;
	handler: object;
	executed: boolean;
	active: boolean;
	cancelled?: unknown;
	streaming?: boolean;
	cursorFn?: (rows: unknown) => unknown;
	forEachFn?: (row: unknown, result: unknown) => unknown;
	/** Only version 4 has these three. `parts` are those of a batch. */
	text?: string;
	parts?: Query[];
	connection?: Connection;
	handle(): unknown;
	raw(): Query;
	cancel(): unknown;
	resolve(result: unknown): void;
	reject(error: unknown): void;
}

export interface Sql {
	(...args: unknown[]): unknown;
	unsafe(text: string, ...rest: unknown[]): Query;
	typed(value: unknown, oid: number): unknown;
	release(): void;
	/** With it a callback ends its cursor. */
	CLOSE?: unknown;
}

/** What `sql(rows, ...columns)` returns in version 3. */
interface Helper {
	first: unknown;
	rest: (string | string[])[];
	build(before: string, values: unknown[], oids: number[], options: object): string;
}

interface Built {
	text: string;
	values: unknown[];
	oids: number[];
}

const COPIED = [
	'strings',
	'args',
	'tagged',
	'built',
	'isRaw',
	'untransformed',
	'ownParsers',
	'onlyDescribe',
	'cursorRows',
	'streaming',
];
/** The server infers the type of such a parameter, and none of the application's serializers applies to it. */
const UNKNOWN_OID = 705;
/** True only in a transaction's first statement. */
const IS_IDLE = 'SELECT pg_catalog.now() = pg_catalog.statement_timestamp()';

export function driverError(code: string, message: string): Error {
	return Object.assign(new Error(`${code}: ${message}`), { code });
}

function isHelper(value: unknown): value is Helper {
	return hasMethod(value, 'build') && Array.isArray((value as Helper).rest);
}

/** The members of a helper's object, list or rows, any of which may be a fragment. */
function membersOf({ first, rest }: Helper, isSql: (value: unknown) => boolean): unknown[] {
	const columns = rest.flat();
	return [first].flat().flatMap((row): unknown[] => {
		if (isSql(row)) return [row];
		if (typeof row !== 'object' || row === null || ArrayBuffer.isView(row)) return [];
		return columns.length > 0 ? columns.map((name): unknown => Reflect.get(row, name)) : Object.values(row);
	});
}

/** Returns a query's SQL, with that of its fragments. In version 3 it has the keywords, but is not exact. */
export function textOf(query: Query): string {
	const argument = (value: unknown): string => {
		if (value instanceof query.constructor) return textOf(value as Query);
		if (isHelper(value)) {
			const members = membersOf(value, (member) => member instanceof query.constructor || isHelper(member));
			const fragments = members.map(argument).filter((text) => text !== '$1');
			if (fragments.length > 0) return `(${fragments.join(', ')})`;
		}
		return Array.isArray(value) && value[0] instanceof query.constructor ? value.map(argument).join(' ') : '$1';
	};
	return query.text ?? query.strings.map((part, i) => (i ? argument(query.args[i - 1]) : '') + part).join('');
}

/** Returns what the driver will send. Version 3 builds it only then, or as a part of a VALUES list. */
function builtOf(query: Query, sql: PoolSql): Built | undefined {
	if ('built' in query) return (query.built as Built | null) ?? undefined;
	const isTagged = Boolean(Reflect.get(query, 'tagged'));
	const values: unknown[] = [];
	const oids: number[] = [];
	try {
		const row = (sql([isTagged ? [query] : query.args]) as Helper).build('values', values, oids, sql.options);
		return { text: isTagged ? row.slice(1, -1) : query.strings.join(''), values, oids };
	} catch {
		return undefined; // the driver reports it for the statement
	}
}

/** Returns what tells two queries with the same `textOf()` apart. A cursor or a stream may end early, or carry other data. */
export function valuesOf(query: Query, sql: PoolSql): unknown {
	const built = query.streaming || query.cursorFn ? undefined : builtOf(query, sql);
	return built && [built.text, built.values];
}

/** Returns the literal of a text[] with the texts that the driver will send for these types. */
function serialize(values: unknown[], types: number[], { options }: PoolSql): string | undefined {
	const elements: string[] = [];
	try {
		for (const [i, value] of values.entries()) {
			const text = value === null ? null : (options.serializers[types[i]!] ?? String)(value);
			if (value !== null && typeof text !== 'string') return undefined;
			elements.push(typeof text === 'string' ? `"${text.replace(/["\\]/g, '\\$&')}"` : 'NULL');
		}
	} catch {
		return undefined; // the driver reports it for the statement
	}
	return `{${elements.join()}}`;
}

export interface PoolSql extends Sql {
	reserve(): Promise<Sql>;
	options: {
		database?: string;
		fetch_types?: boolean;
		serializers: Record<number, (value: unknown) => unknown>;
		onclose?: ((id: number) => void) | undefined;
	};
}

/** Returns the pool's own `reserve()`. Version 3 forgets a waiting call when a connection closes, so there it is called again. */
export function reserveOf(sql: PoolSql): () => Promise<Sql> {
	const reserve = sql.reserve.bind(sql);
	if (hasMethod(sql, 'batch')) return reserve;
	if (sql.options.fetch_types === false)
		throw new TypeError(
			'in postgres.js 3, reserve() hangs with fetch_types: false; remove that option, or use version 4',
		);
	const waiting: { resolve(reserved: Sql): void; reject(error: unknown): void }[] = [];
	const grant = (reserved: Sql) => (waiting.length ? waiting.shift()?.resolve(reserved) : reserved.release());
	const request = () => void reserve().then(grant, (error: unknown) => waiting.shift()?.reject(error));
	const { onclose } = sql.options;
	sql.options.onclose = (id) => {
		queueMicrotask(() => waiting.length && request());
		onclose?.(id);
	};
	return () => new Promise((resolve, reject) => (waiting.push({ resolve, reject }), request()));
}

export class PostgresWire implements Wire {
	/** The driver hides the server's transaction status. It follows from a single statement's kind and result; otherwise the wire asks. */
	status: 'idle' | 'open' | 'failed' | 'lost' = 'idle';
	readonly hidesNotices = true;
	#connection: Connection | undefined;

	constructor(
		private readonly sql: Sql,
		readonly database: string | undefined,
		private readonly onLost: () => void,
	) {}

	get inTransaction(): boolean {
		return this.status === 'open' || this.status === 'failed';
	}

	ready(): Promise<void> {
		return Promise.resolve();
	}

	query(text: string, values?: unknown[], oids?: number[]): Promise<string | null> {
		if (values) {
			const args = values.map((value, i) => this.sql.typed(value, oids?.[i] ?? UNKNOWN_OID));
			return this.track(text, () => this.#value(Object.assign(this.create({ simple: false }, text), { args })));
		}
		// The hook's only texts with several statements begin a transaction.
		return this.track(text.startsWith('BEGIN;') ? 'BEGIN' : text, () => this.#value(text));
	}

	/** Sends a copy of the query with the prefix, and returns its first value as text. */
	explain(prefix: string, query: Query): Promise<string | null> {
		const [first, ...rest] = query.strings;
		const copy = this.create({ ...query.options, prepare: false });
		for (const name of ['args', 'tagged']) Reflect.set(copy, name, Reflect.get(query, name));
		copy.strings = [prefix + first, ...rest];
		// Version 4 has already fixed the text and the values.
		const built = Reflect.get(query, 'built') as { text: string } | undefined;
		if (built) Reflect.set(copy, 'built', { ...built, text: prefix + built.text, dynamic: true });
		return this.track(prefix, () => this.#value(copy));
	}

	async #value(source: string | Query): Promise<string | null> {
		const query = (typeof source === 'string' ? this.create({}, source) : source).raw();
		Reflect.set(query, 'untransformed', true);
		// Several statements may have a result each, and only the last has rows.
		const value = ((await this.execute(query)) as unknown[]).flat(2)[0];
		return value instanceof Uint8Array ? Buffer.from(value).toString() : null;
	}

	create(options: object, text = ''): Query {
		// Version 3 would send a closed connection's query after its next caller has reconnected it.
		if (this.status === 'lost') throw driverError('CONNECTION_CLOSED', 'the connection was lost');
		const onexecute = (connection: Connection) => {
			this.#connection = connection;
			connection.onclose = () => this.#lose();
			return true;
		};
		const query = this.sql.unsafe(text);
		query.options = { ...(text && query.options), ...options, onexecute };
		return query;
	}

	async execute(query: Query): Promise<unknown> {
		try {
			return await query;
		} finally {
			this.#connection ??= query.connection;
		}
	}

	/** Runs `send`, which sends the text, and updates the status. */
	async track<T>(text: string, send: () => Promise<T>): Promise<T> {
		const { kind, chains } = classify(text);
		let result: T;
		try {
			result = await send();
		} catch (error) {
			if (isFatal(error)) this.destroy();
			else if (kind !== 'query' || (error as DriverError).severity !== 'ERROR') await this.#askStatus();
			else if (this.status === 'open') this.status = 'failed';
			throw error;
		}
		if (this.status === 'lost') return result;
		if (kind === 'begin' || kind === 'rollback_to' || chains) this.status = 'open';
		else if (kind === 'commit' || kind === 'rollback') this.status = 'idle';
		else if (kind === 'escape' || (text.includes('\\') && classify(text, true).kind === 'escape'))
			await this.#askStatus();
		return result;
	}

	async #askStatus(): Promise<void> {
		try {
			this.status = (await this.#value(IS_IDLE)) === 't' ? 'idle' : 'open';
		} catch (error) {
			if ((error as DriverError).code === '25P02') this.status = 'failed';
			else this.destroy();
		}
	}

	destroy(): void {
		if (this.status === 'lost') return;
		this.#lose();
		if (!this.#connection?.terminate) return void this.#connection?.destroy?.();
		// Until its socket has closed, the pool's end() would wait for it as for a reserved connection, and for good.
		this.#connection.reserved = null;
		this.#connection.terminate();
	}

	#lose(): void {
		this.status = 'lost';
		this.onLost();
	}

	/** Gives the connection back, unless it is lost: version 3 would hand a closed one out. */
	release(): void {
		if (this.status === 'lost') return;
		if (this.#connection?.terminate) this.#connection.onclose = null;
		this.sql.release();
	}
}

function isFatal(error: unknown): boolean {
	const { code, severity } = Object(error) as DriverError;
	return severity === 'FATAL' || /^(?:CONNECTION_|ECONN|EPIPE|ETIMEDOUT)/.test(String(code));
}

/** Makes each error of a COPY end its stream, where `finished()` finds it. */
function keepStreamErrors(query: Query): void {
	const resolve = query.resolve.bind(query);
	query.resolve = (stream) => {
		if (stream instanceof Readable || stream instanceof Writable) {
			// The error can come in the same packet as the stream, and would be uncaught.
			stream.on('error', () => undefined);
			// Version 3 tells only the query of an error that follows the end of the data.
			query.reject = (error) => void stream.destroy(error as Error);
		}
		resolve(stream);
	};
}

const cancelled = () => driverError('57014', 'canceling statement due to user request');

/** The rows of a locking statement, in the form that the application has asked for. */
interface Held {
	rows: [row: unknown, result: unknown][];
	pages: unknown[];
	chunks?: unknown[];
}

/** One query of the application. Create it in the caller's context. */
export class PostgresCall implements Call {
	repeatable = true;
	detached = false;
	/** The lease sets it before `send()`. */
	wire!: PostgresWire;
	#attempt: Query | undefined;
	#result: unknown;
	/** Ends the COPY stream that the application has. */
	#endStream: ((error?: Error) => void) | undefined;
	/** What the last attempt has held back. */
	#held: Held = { rows: [], pages: [] };
	readonly #inCaller = bindCallback((work: () => unknown) => work());

	/** `onError` learns of a failure before the application does. */
	constructor(
		readonly query: Query,
		readonly text: string,
		private isUnprepared: boolean,
		private readonly pool: PoolSql,
		private readonly onError: (error: Error) => void,
	) {
		query.active = true;
		query.cancel = () => {
			query.cancelled = true;
			return Promise.resolve(this.#attempt?.cancel());
		};
	}

	forgoPreparing(): void {
		this.isUnprepared = true;
	}

	explain(prefix: string, sql: string): Promise<string | null> {
		// describe() has no values, and `sql` stands in for its text.
		return Reflect.get(this.query, 'onlyDescribe')
			? this.wire.query(prefix + sql)
			: this.wire.explain(prefix, this.query);
	}

	bound(): BoundText | undefined {
		const { query, pool } = this;
		const built = Reflect.get(query, 'onlyDescribe') ? undefined : builtOf(query, pool);
		return (
			built && {
				text: built.text,
				values: built.values,
				declared: built.oids,
				canDropRows: !query.cursorFn && !query.streaming,
				sendWith: (other) => this.wire.query(other, built.values, built.oids),
				textsAs: (types) =>
					serialize(
						built.values,
						types.map((type, i) => built.oids[i] || type),
						pool,
					),
			}
		);
	}

	/** No statement can run between a cursor's pages, so with `wait` it is read to its end. */
	async send(wait?: Wait, gate?: string): Promise<string> {
		const { query, wire, text } = this;
		if (query.cancelled) throw cancelled();
		// The driver repeats a prepared statement whose plan is stale. That would lack its SET, or find its transaction failed.
		const attempt = wire.create({ ...query.options, ...(this.isUnprepared && { prepare: false }) });
		for (const name of COPIED) if (name in query) Reflect.set(attempt, name, Reflect.get(query, name));
		if (gate !== undefined) {
			const built = builtOf(query, this.pool)!;
			const args = built.values.map((value, i) => this.pool.typed(value, built.oids[i] ?? 0));
			Object.assign(
				attempt,
				{ strings: [gate], args, tagged: false },
				'built' in query && { built: { ...built, text: gate } },
			);
		}
		const held: Held = (this.#held = { rows: [], pages: [] });
		let lastPage: Promise<unknown> | undefined;
		if (query.forEachFn)
			attempt.forEachFn = (row, result) => (wait ? held.rows.push([row, result]) : this.#giveRow(row, result));
		if (query.cursorFn)
			attempt.cursorFn = (rows) => (wait ? void held.pages.push(rows) : (lastPage = this.#givePage(rows)));
		if (query.streaming) keepStreamErrors(attempt);
		const run = async () => {
			const result = await wire.execute((this.#attempt = attempt)).finally(() => (this.#attempt = undefined));
			if (wait && result instanceof Readable && !(result instanceof Writable)) held.chunks = await result.toArray();
			else if (result instanceof Readable || result instanceof Writable) await this.#relay(result);
			return result;
		};
		const result = await wire.track(text, run);
		// An iterator sees an error only while it waits for a page. One that has ended early returns the driver's CLOSE.
		if (lastPage) this.detached = (await lastPage) !== undefined;
		this.#result = result;
		const { command, count } = Object(result) as Result;
		// Several statements have no one tag.
		return /;\s*\S/.test(text) ? '' : [command, count].join(' ').trim();
	}

	async releaseRows(): Promise<void> {
		const { rows, pages, chunks } = this.#held;
		for (const [row, result] of rows) this.#giveRow(row, result);
		for (const page of pages) {
			if (this.query.cancelled) throw cancelled();
			if ((this.detached = (await this.#givePage(page)) === this.pool.CLOSE)) break;
		}
		if (chunks) await this.#relay(Readable.from(chunks, { objectMode: false }));
	}

	#giveRow(row: unknown, result: unknown): unknown {
		this.repeatable = false;
		return this.#inCaller(() => this.query.forEachFn?.(row, result));
	}

	/** An iterator replaces cursorFn for each page. */
	#givePage(rows: unknown): Promise<unknown> {
		this.repeatable = false;
		return Promise.resolve(this.#inCaller(() => this.query.cursorFn?.(rows)));
	}

	/** Gives the application a stream that ends only at `deliver()`, and waits for the end of the COPY. */
	async #relay(copy: Readable | Writable): Promise<void> {
		this.repeatable = false;
		let stream: Writable;
		if (copy instanceof Readable) {
			stream = copy.pipe(new PassThrough(), { end: false }).once('close', () => {
				this.detached = true;
				copy.resume();
			});
			this.#endStream = (error) => (error ? stream.destroy(error) : stream.end());
		} else {
			let finish: (() => void) | undefined;
			stream = new Writable({
				write: (chunk, encoding, done) => void copy.write(chunk, encoding, () => done()),
				final: (done) => void ((finish = done), copy.end()),
				destroy: (error, done) => (
					copy.writableFinished || copy.destroy(error ?? new Error('the COPY was destroyed')),
					done(error)
				),
			});
			this.#endStream = (error) => (error ? stream.destroy(error) : finish?.());
		}
		this.query.resolve(stream);
		await finished(copy);
	}

	deliver(error?: Error): void {
		if (error) this.onError(error);
		if (this.#endStream) this.#endStream(error);
		else if (error) this.query.reject(error);
		else this.query.resolve(this.#result);
	}
}
