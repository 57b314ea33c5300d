// Adapts a Client of node-pg and its queries to the state machine of direct.ts.
import { hash } from 'node:crypto';
import type { EventEmitter } from 'node:events';
import { Readable, Stream, Writable } from 'node:stream';
import type { Call, Wait, Wire } from './direct.js';
import { hasMethod, requireMembers, unsupportedDriver } from './hook.js';
import type { BoundText } from './probes/values.js';

export type Callback = (error?: Error | null, result?: unknown) => void;

/** A Query, Cursor, QueryStream or COPY stream. */
export interface Submittable extends Partial<Pick<EventEmitter, 'emit' | 'listenerCount'>> {
	text?: string;
	name?: string;
	values?: unknown;
	/** A Query's type parsers, or the types of its parameters. */
	types?: unknown;
	rows?: number;
	callback?: Callback | undefined;
	query_timeout?: number | undefined;
	destroyed?: boolean;
	/** A QueryStream delegates to a Cursor. */
	cursor?: Submittable;
	/** A Cursor's. */
	state?: string;
	close?: (callback?: Callback) => unknown;
	handleError(error: Error, connection: unknown): void;
	handleReadyForQuery(connection: unknown): void;
}

export interface Client extends EventEmitter {
	constructor: { Query: new (...args: unknown[]) => Submittable };
	/** pg-native has none. */
	connection?: EventEmitter & { stream: { destroy(): void }; parsedStatements: Record<string, string> };
	connectionParameters?: { query_timeout?: number };
	host?: string;
	port?: number;
	database?: string;
	user?: string;
	readyForQuery?: boolean;
	getTransactionStatus?(): string | null;
	query(config: unknown, values?: unknown, callback?: unknown): unknown;
}

/** The messages of the extended protocol. */
type Protocol = EventEmitter & Record<'parse' | 'bind' | 'execute' | 'flush' | 'sync', (message?: object) => void>;

type Rows = { rows: (string | null)[][] };

const STATUSES: Record<string, Wire['status']> = { T: 'open', E: 'failed' };
/** The application's type parsers must not touch the hook's values. */
const AS_TEXT = { getTypeParser: () => String };
const BYTEA = 17;
const GATE_NOTICE = '01T01';

export class PgWire implements Wire {
	/** The timeout of the application's statement, which also limits each of the hook's. */
	timeoutMs: number | undefined;
	/** The client's own `query()`. */
	readonly submit: (config: unknown) => unknown;
	#transaction: string;
	#hasStatus = false;
	#lost = false;
	#waiting: (() => void)[] = [];

	constructor(
		readonly client: Client,
		onLost: () => void,
	) {
		this.submit = client.query.bind(client);
		this.#transaction = client.getTransactionStatus?.() ?? 'I';
		const wake = () => this.#waiting.splice(0).forEach((resolve) => resolve());
		// A query that fails before it is sent gets no ReadyForQuery.
		client.on('drain', wake);
		client.connection?.prependListener('readyForQuery', ({ status }: { status: string }) => {
			this.#transaction = status;
			this.#hasStatus = status === 'I' || status in STATUSES;
			wake();
		});
		for (const event of ['end', 'error']) {
			client.connection?.prependListener(event, () => {
				this.#lost = true;
				wake();
				onLost();
			});
		}
	}

	get database(): string | undefined {
		return this.client.database;
	}

	/** What the server said last, even if it is busy again. */
	get inTransaction(): boolean {
		return this.#transaction !== 'I';
	}

	get status(): Wire['status'] {
		if (this.#lost || Reflect.get(this.client, '_ended') === true) return 'lost';
		return this.client.readyForQuery === false ? 'busy' : (STATUSES[this.#transaction] ?? 'idle');
	}

	async ready(): Promise<void> {
		while (this.status === 'busy') await new Promise<void>((resolve) => this.#waiting.push(resolve));
	}

	async query(text: string, values?: unknown, types?: unknown): Promise<string | null> {
		try {
			const results = (await this.submit({
				text,
				values,
				rowMode: 'array',
				types: Array.isArray(types) ? Object.assign(types.slice(), AS_TEXT) : AS_TEXT,
				query_timeout: this.timeoutMs,
			})) as Rows | Rows[];
			this.checkDriver();
			return [results].flat().at(-1)?.rows[0]?.[0] ?? null;
		} catch (error) {
			await this.afterError(error);
			throw error;
		}
	}

	/** Call it after a query has succeeded. It proves that the wire sees the state of the client, except with pg-native. */
	checkDriver(): void {
		if (
			this.client.connection
				? this.#hasStatus && typeof this.client.readyForQuery === 'boolean'
				: 'native' in this.client
		)
			return;
		this.destroy();
		throw unsupportedDriver('pg', 'it does not show the status of its transaction');
	}

	/** node-pg reports a server's error before the transaction status that follows it. */
	async afterError(error: unknown): Promise<void> {
		if (Reflect.has(Object(error) as object, 'severity')) await this.ready();
	}

	destroy(): void {
		this.#lost = true;
		this.client.connection?.stream.destroy();
	}
}

/** Runs one query, and withholds its end from the application by intercepting the methods that node-pg calls. */
export class PgCall implements Call {
	detached = false;
	isGateQuiet = false;
	readonly #cursor: Submittable | undefined;
	readonly #restores: (() => void)[] = [];
	/** The withheld calls that tell the application of a success, in order. */
	#success: (() => void)[] = [];
	/** The withheld calls that give it the rows of a locking statement, in order. */
	#rows: (() => void)[] = [];
	#attempt: { resolve(tag: string): void; reject(error: Error): void; tag: string } | undefined;
	#sent = false;
	#rowsSeen = false;
	/** The server has failed the cursor, and the call has sent the Sync in its place. */
	#hasSynced = false;
	#delivered: { error: Error | undefined } | undefined;
	#onDelivery: Callback[] = [];
	readonly #fail: (error: Error, connection: unknown) => void;

	constructor(
		private readonly wire: PgWire,
		private readonly query: Submittable,
		private readonly isAbandoned: () => boolean,
	) {
		const inner = query.cursor ?? query;
		if (hasMethod(inner, 'read') && hasMethod(inner, 'close') && !(inner instanceof Readable))
			requireMembers('pg-cursor', inner, 'state', 'handlePortalSuspended');
		this.#cursor = typeof inner.state === 'string' && inner.close ? inner : undefined;
		this.#fail = query.handleError.bind(query);
	}

	get repeatable(): boolean {
		return this.#isPlain && !this.#rowsSeen;
	}

	get leaksRows(): boolean {
		return !this.#cursor && !('_rowMode' in this.query) && !(this.query instanceof Readable);
	}

	explain(prefix: string, sql: string): Promise<string | null> {
		const { values, types } = this.#cursor ?? this.query;
		return this.wire.query(prefix + sql, values, types);
	}

	bound(text: string): BoundText | undefined {
		const source = this.#cursor ?? this.query;
		const values: unknown = source.values ?? [];
		if (!Array.isArray(values)) return undefined;
		// An element gets the same text as a parameter, but a list would become a further dimension.
		const asElement = (value: unknown) =>
			Array.isArray(value) ? { toPostgres: (prepare: (list: unknown) => unknown) => prepare(value) } : value;
		return {
			text,
			values,
			declared: Array.isArray(source.types) ? (source.types as number[]) : [],
			canDropRows: this.repeatable,
			sendWith: (other) => this.wire.query(other, values, source.types),
			// node-pg sends bytes as the binary format of whatever type the parameter has.
			textsAs: (types) =>
				values.some((value, i) => value instanceof Uint8Array && types[i] !== BYTEA)
					? undefined
					: values.map(asElement),
		};
	}

	/** A Query that sends all of its messages at once. */
	get #isPlain(): boolean {
		return this.query instanceof this.wire.client.constructor.Query && !this.query.rows;
	}

	get #isCopy(): boolean {
		return this.query instanceof Stream && /\bCOPY\b/i.test(this.query.text ?? '');
	}

	async send(wait?: Wait, gate?: string): Promise<string | undefined> {
		const { query, wire } = this;
		if (this.isAbandoned()) return undefined;
		if (this.#sent) forgetResult(query);
		this.dispose();
		this.#intercept(wait);
		this.#sent = true;
		this.#success = [];
		this.#rows = [];
		// node-pg reports a timeout to the callback directly, and then again to handleError().
		const { callback } = query;
		query.callback &&= () => undefined;
		const removeGate = gate === undefined ? undefined : this.#putGate(gate);
		try {
			return await new Promise<string>((resolve, reject) => {
				this.#attempt = { resolve, reject, tag: '' };
				wire.submit(query);
			});
		} catch (error) {
			// The server will report its status, except perhaps after a custom submittable.
			if (this.#isPlain || this.#cursor || this.#isCopy) await wire.afterError(error);
			throw error;
		} finally {
			query.callback?.(); // stops the timer
			query.callback = callback;
			removeGate?.();
		}
	}

	/** Gives the query the gate's text until the result is called. A prepared query's gate is prepared too. */
	#putGate(gate: string): () => void {
		const { query, wire } = this;
		const { text, name } = query;
		const note = ({ code }: { code?: string }) => (this.isGateQuiet &&= code !== GATE_NOTICE);
		Object.assign(query, { text: gate, name: name && `treaty_gate_${hash('sha1', name + gate)}` });
		this.isGateQuiet = true;
		wire.client.on('notice', note);
		return () => {
			wire.client.off('notice', note);
			Object.assign(query, { text, name });
		};
	}

	deliver(error?: Error): void {
		this.#delivered = { error };
		try {
			if (error) {
				// A Cursor that has sent its Sync would ignore the error, or send another. In this state it only reports it.
				if (this.#sent && this.#cursor && (this.#cursor.state === 'done' || this.detached))
					this.#cursor.state = 'initialized';
				this.#fail(error, this.wire.client.connection);
			} else if (this.#sent) {
				this.#release();
			} else {
				endAbandoned(this.query);
			}
		} catch (thrown) {
			// As without the hook, an exception of a callback or listener is uncaught.
			process.nextTick(() => {
				throw thrown;
			});
		}
		for (const callback of this.#onDelivery.splice(0)) setImmediate(callback, error);
	}

	/** Call it when the connection is not busy any more. Until then, messages may follow an error. */
	dispose(): void {
		for (const restore of this.#restores.splice(0).reverse()) restore();
	}

	#release(): void {
		// A Query whose type parser threw turns to its handleError() now.
		this.dispose();
		for (const call of [...this.#rows, ...this.#success]) call();
	}

	#replace<A extends unknown[]>(
		name: string,
		replacement: (original: (...args: A) => unknown, ...args: A) => unknown,
	): void {
		const original = Reflect.get(this.query, name) as ((...args: A) => unknown) | undefined;
		if (!original) return;
		Reflect.set(this.query, name, (...args: A) => replacement(original.bind(this.query), ...args));
		this.#restores.push(() => Reflect.set(this.query, name, original));
	}

	#intercept(wait: Wait | undefined): void {
		const { query } = this;
		const take = () => {
			const attempt = this.#attempt;
			this.#attempt = undefined;
			return attempt;
		};
		this.#replace<[Error, Protocol]>('handleError', (_original, error, connection) => {
			const attempt = take();
			// A Query that fetches pages sends its Sync only after a success, so a conflict would hang the client.
			if (
				attempt?.tag === '' &&
				query.rows &&
				query instanceof this.wire.client.constructor.Query &&
				'severity' in error
			) {
				delete query.rows;
				connection.sync();
			} else if (attempt && this.#cursor && this.#cursor.state !== 'done' && 'severity' in error) {
				// A Cursor sends its Sync as it reports the error, which must wait first. In this state it sends nothing.
				this.#cursor.state = 'initialized';
				this.#hasSynced = true;
				connection.sync();
			}
			attempt?.reject(error);
		});
		this.#replace<[unknown]>('handleReadyForQuery', (original, connection) => {
			this.#success.push(() => original(connection));
			const attempt = take();
			attempt?.resolve(attempt.tag);
		});
		this.#replace<[{ text: string }, unknown]>('handleCommandComplete', (original, message, connection) => {
			// Several statements have no one tag.
			if (this.#attempt) this.#attempt.tag += this.#attempt.tag ? ' and more' : message.text;
			return original(message, connection);
		});
		if (wait) {
			this.#replace<unknown[]>('emit', (original, ...args) =>
				args[0] === 'row' ? this.#rows.push(() => original(...args)) > 0 : original(...args),
			);
			if (this.#cursor) this.#waitAfterEachPage(wait);
		} else if (query.listenerCount?.('row')) {
			this.#replace<[unknown]>('handleDataRow', (original, row) => ((this.#rowsSeen = true), original(row)));
		}
		if (this.#cursor) this.#holdClose(this.#cursor);
		else if (query instanceof Readable) this.#holdData(wait !== undefined);
	}

	/** A cursor locks rows as it is read. Its portal has a name, so the wait can use the unnamed one, and fails as the cursor would. */
	#waitAfterEachPage(wait: Wait): void {
		let sendPage: (() => void) | undefined;
		this.#replace<[Protocol]>('handlePortalSuspended', (original, connection) => {
			// After close() and its Sync, the session's own wait follows.
			if (this.#cursor?.state === 'done') return;
			if (wait === true) return [...this.#rows.splice(0), () => original(connection)].forEach((call) => call());
			connection.once('bindComplete', () => (sendPage = () => original(connection)));
			connection.parse({ text: wait });
			connection.bind({});
			connection.execute({});
			connection.flush();
		});
		this.#replace<unknown[]>('handleDataRow', (original, ...args) => sendPage ?? original(...args));
		this.#replace<unknown[]>('handleCommandComplete', (original, ...args) => {
			if (!sendPage) return original(...args);
			const calls = [...this.#rows.splice(0), sendPage];
			sendPage = undefined;
			return calls.forEach((call) => call());
		});
	}

	/** Closing a cursor ends its statement, so `close()` waits for the COMMIT, and reports its failure. */
	#holdClose(cursor: Submittable): void {
		const close = cursor.close!.bind(cursor);
		cursor.close = (callback) => {
			if (this.#delivered && !this.#delivered.error) return close(callback);
			const closed = new Promise<void>((resolve, reject) => {
				if (this.#delivered) return resolve();
				this.detached = true;
				this.#onDelivery.push((error) => (error ? reject(error) : resolve()));
				if (!this.#hasSynced) close(() => undefined);
			});
			return callback
				? void closed.then(
						() => process.nextTick(callback),
						(error: Error) => process.nextTick(callback, error),
					)
				: closed;
		};
	}

	/** The stream of a COPY TO would end at its last row, although its query may have written. One that `locks` gets no data until then. */
	#holdData(locks: boolean): void {
		let ended = false;
		this.#replace<[unknown]>('push', (original, chunk) => {
			if (chunk !== null) return locks ? this.#rows.push(() => original(chunk)) > 0 : original(chunk);
			ended = true;
			this.#success.push(() => original(null));
			return false;
		});
		// It would read from the socket, which node-pg has back by now.
		this.#replace<[number]>('_read', (original, size) => ended || original(size));
	}
}

/** Proves that a Query has the members that `PgCall` intercepts. With pg-native there is no `PgCall`. */
export function checkQuery({ connection, constructor }: Client): true {
	if (connection)
		requireMembers(
			'pg',
			new constructor.Query(''),
			'text',
			'handleError',
			'handleDataRow',
			'handleCommandComplete',
			'handleReadyForQuery',
			'_result',
			'_results',
			'_rowMode',
		);
	return true;
}

/** Prepares a Query for another attempt. */
function forgetResult(query: Submittable): void {
	type Result = { constructor: new (rowMode: unknown, types: unknown) => Result; _types: unknown };
	const { _result: old, _rowMode: rowMode } = query as unknown as { _result: Result; _rowMode: unknown };
	const result = new old.constructor(rowMode, old._types);
	Object.assign(query, { _result: result, _results: result, _canceledDueToError: false });
}

/** Ends a query that was closed before it was sent. A destroyed COPY FROM waits for the server's error. */
export function endAbandoned(query: Submittable): void {
	if (query instanceof Writable)
		query.handleError(query.errored ?? new Error('the COPY was destroyed before it was sent'), undefined);
}
