// Ties each statement of a node-pg Client or Pool to its caller's xid. hook.ts has the rules for treaty-proxy, and
// direct.ts those for a server with capture. The answer to a connection's first SET tells the two apart.
import type { EventEmitter } from 'node:events';
import { bindCallback, bindEmitter } from './context.js';
import { DirectSession, directVerbOf, isRealServer, Issued, requireCapture, type Target } from './direct.js';
import {
	bindCallbacksOf,
	hasMethod,
	markHooked,
	OWN_SQL,
	setStatementFor,
	trackQueuedWrites,
	transactionGuard,
	verbOf,
	WorkTracker,
} from './hook.js';
import { findMikroOrm } from './orms/mikro-orm.js';
import { hookPrisma } from './orms/prisma.js';
import { type Callback, checkQuery, type Client, endAbandoned, PgCall, PgWire, type Submittable } from './pg-wire.js';
import { TestSession } from './testing/session.js';
import { inTestMode, isMock } from './testing/stand-in.js';

/** What answered at each address. A new connection to a server with capture sends no SET, which the server would log as an error. */
const peers = new Map<string, 'proxy' | 'capture'>();
const targets = new Map<string, Target>();
const addressOf = ({ host, port, database, user }: Client) => JSON.stringify([host, port, database, user]);

/**
 * Makes a Pool or Client of node-pg run each statement in its caller's global transaction, or in none. It must
 * connect to PostgreSQL with capture, or to treaty-proxy. Call it before the first query. It returns its argument.
 */
export function hookPg<T extends { query: unknown; connect: unknown }>(target: T): T {
	findMikroOrm();
	hookPrisma();
	if ('totalCount' in target && hasMethod(target, 'prependListener')) {
		if (!markHooked(target)) return target;
		let address = '';
		// Pool.query() gets its client through connect(), whose callback waits in the pool's queue.
		bindCallbacksOf(target, 'connect', 'query');
		trackQueuedWrites(target, 'connect', ['query'], (sql) =>
			peers.get(address) === 'proxy' ? verbOf(sql) : directVerbOf(sql),
		);
		(target as unknown as EventEmitter).prependListener('acquire', (client: Client & T) => {
			address ||= addressOf(client);
			hookPg(client);
		});
	} else if (hasMethod(target, 'query') && hasMethod(target.constructor, 'Query')) {
		if (markHooked(target)) hookClient(target as unknown as Client);
	} else if (!isMock(target.query)) {
		throw new TypeError('hookPg() takes a Pool or a Client of node-pg');
	}
	return target;
}

function hookClient(client: Client): void {
	const address = addressOf(client);
	const wire: PgWire = new PgWire(client, () => session.lost());
	const target = targets.get(address) ?? {};
	targets.set(address, target);
	const session = new DirectSession(wire, target, () => {
		peers.delete(address);
		peer = undefined;
	});
	let peer: 'proxy' | 'capture' | undefined;
	// node-pg cannot take a statement back out of its queue, so a statement enters it only after the hook's own
	// have succeeded. Later callers wait here until then, which keeps them from coming between the two.
	let previous = Promise.resolve();
	const guard = transactionGuard();
	const tracker = new WorkTracker(client);
	const testSession = new TestSession();
	client.connection?.on('end', () => (tracker.rolledBack(), testSession.end('rollback')));
	let isChecked = false;
	const namedTexts = new Map<string, string>();

	/** A prepared statement needs its text only the first time. */
	function textOf({ name, text, cursor }: Submittable): string | undefined {
		if (name && text) namedTexts.set(name, text);
		const found =
			name && !text ? (namedTexts.get(name) ?? client.connection?.parsedStatements[name]) : (text ?? cursor?.text);
		return typeof found === 'string' ? found : undefined;
	}

	/** Tracks a query for the proxy. The result sends it, after its SET has succeeded. */
	function trackForProxy(
		query: Submittable,
		isAbandoned: () => boolean,
	): { refusal: Error | undefined; send(set: string | undefined): Promise<void> } {
		const { refusal, opened, done } = tracker.issue(query.text, () => valuesOf(query), textOf(query));
		watchResult(query, (error, tag) =>
			done({
				error,
				inTransaction: wire.inTransaction,
				changed: !/^(INSERT|UPDATE|DELETE|MERGE).* 0$/.test(tag),
				rolledBack: tag === 'ROLLBACK',
			}),
		);
		const send = async (set: string | undefined) => {
			const mismatch = refusal ?? (set === undefined ? undefined : guard(set, wire.inTransaction));
			if (mismatch) throw mismatch;
			if (opened) await opened;
			if (!isAbandoned()) return void wire.submit(query);
			done({ inTransaction: wire.inTransaction, changed: false });
			process.nextTick(endAbandoned, query);
		};
		return { refusal, send };
	}

	async function sendSet(set: string | undefined, { query_timeout }: Submittable): Promise<void> {
		if (set === undefined) return;
		await wire.submit({ text: set, query_timeout });
		wire.checkDriver();
	}

	/** Sends the SET unless the peer is known to have capture, and returns whether it has. */
	async function findsCapture(set: string | undefined, query: Submittable): Promise<boolean> {
		if (peers.get(address) === 'capture' && client.connection) peer ??= 'capture';
		// Another connection has found that capture is gone.
		else if (peer === 'capture' && wire.status === 'idle') peer = undefined;
		if (peer === 'capture') return true;
		// The end of a transaction has no SET, and so shows nothing.
		if (set === undefined) return false;
		try {
			await sendSet(set, query);
			peer = 'proxy';
		} catch (error) {
			if (peer || !isRealServer(error)) throw error;
			if (!client.connection)
				throw new Error(
					'pg-native cannot use capture by itself; connect through treaty-proxy, or use the JavaScript client',
					{ cause: error },
				);
			await wire.ready();
			await requireCapture(wire, error as Error);
			peer = 'capture';
		}
		peers.set(address, peer);
		return peer === 'capture';
	}

	/** Returns the turn of a query whose peer is not known to be a proxy. */
	function issue(
		query: Submittable,
		set: string | undefined,
		isAbandoned: () => boolean,
		isOwn: boolean,
	): () => Promise<void> {
		const issued = new Issued(textOf(query), () => valuesOf(query), client, isOwn);
		const forProxy = bindCallback(() => trackForProxy(query, isAbandoned));
		// As in node-pg's own queue, the timeout also limits the wait for earlier queries.
		const timeoutMs = query.query_timeout || client.connectionParameters?.query_timeout;
		let expired = false;
		const expire = () => {
			const error = new Error('Query read timeout');
			expired = true;
			issued.finish(error);
			query.handleError(error, client.connection);
		};
		const timer = timeoutMs && peers.get(address) === 'capture' ? setTimeout(expire, timeoutMs) : undefined;
		return async () => {
			try {
				if (expired) return;
				if (issued.refusal) throw issued.refusal;
				isChecked ||= checkQuery(client);
				wire.timeoutMs = query.query_timeout;
				const isDirect = await findsCapture(set, query);
				const passes = isDirect && session.passes(issued);
				if (isDirect && !passes) await wire.ready();
				clearTimeout(timer);
				if (expired) return;
				if (!isDirect) return await forProxy().send(set);
				if (passes) return isAbandoned() ? process.nextTick(endAbandoned, query) : void wire.submit(query);
				const call = new PgCall(wire, query, isAbandoned);
				await session.run(issued, call);
				call.dispose();
			} catch (error) {
				issued.finish(error);
				if (!expired) throw error;
			} finally {
				clearTimeout(timer);
				issued.finish();
			}
		};
	}

	bindCallbacksOf(client, 'connect');
	const unhooked = client.query.bind(client);
	client.query = (config, values, callback) => {
		if (inTestMode()) {
			testSession.note((config as Partial<Submittable> | undefined)?.text ?? config);
			return unhooked(config, bindCallback(values), bindCallback(callback));
		}
		if (config === null || config === undefined) return wire.submit(config);
		const { query, result } = toSubmittable(client, config, values, callback);
		const set = setStatementFor(query.text);
		const isAbandoned = watchClose(query);
		let turn: () => Promise<void>;
		if (peer === 'proxy') {
			const { refusal, send } = trackForProxy(query, isAbandoned);
			turn = async () => {
				if (!refusal) await sendSet(set, query);
				await send(set);
			};
		} else {
			turn = issue(query, set, isAbandoned, OWN_SQL in Object(config));
		}
		query.callback &&= bindCallback(query.callback);
		if (query.emit) bindEmitter(query as Pick<EventEmitter, 'emit'>);
		bindCallbacksOf(query, 'read', 'close');

		// An exception in the application's callback must not break the chain.
		previous = previous
			.then(turn)
			.catch((error: Error) => process.nextTick(() => query.handleError(error, client.connection)));
		return result;
	};
}

/** A cursor or a stream has none to compare, because it may end early or carry other data. */
function valuesOf(query: Submittable): unknown {
	return query.close || 'pipe' in query ? undefined : (query.values ?? []);
}

/** Does what Client.query() does with its arguments: returns the query, and the result for the caller. */
function toSubmittable(
	client: Client,
	config: unknown,
	values: unknown,
	callback: unknown,
): { query: Submittable; result: unknown } {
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
