// Ties each statement of a node-pg Client or Pool to its caller's xid. hook.ts has the rules.
import type { EventEmitter } from 'node:events';
import { bindCallback, bindEmitter } from './context.js';
import { bindCallbacksOf, hasMethod, markHooked, setStatementFor, trackQueuedWrites, transactionGuard, WorkTracker } from './hook.js';

type Callback = (error?: Error | null, result?: unknown) => void;

/** A Query, Cursor, QueryStream or COPY stream. */
interface Submittable extends Partial<Pick<EventEmitter, 'emit'>> {
	text?: string;
	callback?: Callback | undefined;
	query_timeout?: number | undefined;
	destroyed?: boolean;
	close?: (...args: unknown[]) => unknown;
	handleError(error: Error, connection: unknown): void;
}

interface Client {
	constructor: { Query: new (...args: unknown[]) => Submittable };
	connection?: EventEmitter;
	query(config: unknown, values?: unknown, callback?: unknown): unknown;
}

/**
 * Makes a Pool or Client of node-pg that connects to treaty-proxy run each statement in its caller's global
 * transaction, or in none. Call it before the first query. It returns its argument.
 */
export function hookPg<T extends { query: unknown; connect: unknown }>(target: T): T {
	if ('totalCount' in target && hasMethod(target, 'prependListener')) {
		if (!markHooked(target)) return target;
		// Pool.query() gets its client through connect(), whose callback waits in the pool's queue.
		bindCallbacksOf(target, 'connect', 'query');
		trackQueuedWrites(target, 'connect', 'query');
		(target as unknown as EventEmitter).prependListener('acquire', hookPg);
	} else if (hasMethod(target, 'query') && hasMethod(target.constructor, 'Query')) {
		if (markHooked(target)) hookClient(target as unknown as Client);
	} else {
		throw new TypeError('hookPg() takes a Pool or a Client of node-pg');
	}
	return target;
}

function hookClient(client: Client): void {
	const submit = client.query.bind(client);
	// node-pg cannot take a statement back out of its queue, so a statement enters it only after its SET has
	// succeeded. Later callers wait here until then, which keeps them from coming between the two.
	let previous = Promise.resolve();
	const guard = transactionGuard();
	let inTransaction = false;
	client.connection?.prependListener('readyForQuery', ({ status }: { status: string }) => (inTransaction = status !== 'I'));
	const tracker = new WorkTracker();
	client.connection?.on('end', () => tracker.rolledBack());

	bindCallbacksOf(client, 'connect');
	client.query = (config, values, callback) => {
		if (config === null || config === undefined) return submit(config);
		const { query, result } = toSubmittable(client, config, values, callback);
		const set = setStatementFor(query.text);
		const isAbandoned = watchClose(query);
		const { refusal, done } = tracker.issue(query.text);
		watchResult(query, (error, tag) => done({ error, inTransaction, changed: !/^(INSERT|UPDATE|DELETE|MERGE).* 0$/.test(tag), rolledBack: tag === 'ROLLBACK' }));
		query.callback &&= bindCallback(query.callback);
		if (query.emit) bindEmitter(query as Pick<EventEmitter, 'emit'>);
		bindCallbacksOf(query, 'read', 'close');

		previous = previous.then(async () => {
			try {
				if (refusal) throw refusal;
				if (set !== undefined) {
					await submit({ text: set, query_timeout: query.query_timeout });
					const mismatch = guard(set, inTransaction);
					if (mismatch) throw mismatch;
				}
				if (isAbandoned()) done({ inTransaction, changed: false });
				else submit(query);
			} catch (error) {
				// An exception in the application's callback must not break the chain.
				process.nextTick(() => query.handleError(error as Error, client.connection));
			}
		});
		return result;
	};
}

/** Does what Client.query() does with its arguments: returns the query, and the result for the caller. */
function toSubmittable(client: Client, config: unknown, values: unknown, callback: unknown): { query: Submittable; result: unknown } {
	if (hasMethod(config, 'submit')) {
		const query = config as Submittable;
		query.callback ??= (typeof values === 'function' ? values : callback) as Callback | undefined;
		return { query, result: query };
	}
	const query = new client.constructor.Query(config, values, callback);
	query.query_timeout = (config as Partial<Submittable>).query_timeout;
	// The statement is sent later, and by then the caller may have reused its array.
	if ('values' in query && Array.isArray(query.values)) query.values = query.values.slice();
	if (query.callback) {
		if (typeof query.callback !== 'function') throw new TypeError('callback is not a function');
		return { query, result: undefined };
	}
	const result = new Promise((resolve, reject) => {
		query.callback = (error, rows) => (error ? reject(error) : resolve(rows));
	}).catch((error: Error) => {
		// As in node-pg, the stack leads to the application instead of the socket.
		Error.captureStackTrace(error);
		throw error;
	});
	return { query, result };
}

/** Reports a query's end, with its command tag unless it has several, before the application learns of it. */
function watchResult(query: Submittable, report: (error: Error | undefined, tag: string) => void): void {
	const before = <T>(name: string, listener: (first: T) => unknown) => {
		const method = Reflect.get(query, name) as ((...args: unknown[]) => unknown) | undefined;
		if (method) Reflect.set(query, name, (...args: unknown[]) => (listener(args[0] as T), method.apply(query, args)));
	};
	let tag: string | undefined;
	before('handleCommandComplete', ({ text }: { text: string }) => (tag = tag === undefined ? text : ''));
	before('handleReadyForQuery', () => report(undefined, tag ?? ''));
	before('handleError', (error: Error) => report(error, ''));
	// A query's timeout calls only the callback.
	before('callback', (error?: Error) => report(error, ''));
}

/** Tells whether a cursor or stream was closed while it waited. If it were sent then, its portal would block the client. */
function watchClose(query: Submittable): () => boolean {
	let closed = false;
	const close = query.close?.bind(query);
	if (close) {
		query.close = (...args) => {
			closed = true;
			return close(...args);
		};
	}
	return () => closed || query.destroyed === true;
}
