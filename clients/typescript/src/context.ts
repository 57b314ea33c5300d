// The xid of the running code, kept in an AsyncLocalStorage.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { EventEmitter } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { warnOnce } from './errors.js';
import type { Unjoined } from './receipts/execution.js';
import type { NotedFailures } from './receipts/swallowed.js';
import type { Scope } from './scope.js';
import { watchUpload } from './upload.js';

// Two installed copies of the package must see the same xid, so the store is global.
// It holds null where code runs in no transaction on purpose.
const STORE = Symbol.for('treaty.xid');
const store = ((globalThis as { [STORE]?: AsyncLocalStorage<string | null | undefined> })[STORE] ??=
	new AsyncLocalStorage());
// Likewise its scope, and its place.
const SCOPES = Symbol.for('treaty.scope');
const scopes = ((globalThis as { [SCOPES]?: AsyncLocalStorage<Scope | undefined> })[SCOPES] ??=
	new AsyncLocalStorage());

/** Code that has no xid, although a transaction depends on it. Unlike in `outside()`, its work must not escape. */
export type Place =
	Unjoined | { kind: 'barrier'; gid: string; connection: unknown; ended: boolean; conflicts: NotedFailures };
const PLACES = Symbol.for('treaty.place');
const places = ((globalThis as { [PLACES]?: AsyncLocalStorage<Place | undefined> })[PLACES] ??=
	new AsyncLocalStorage());

const BLOCKS = Symbol.for('treaty.blocks');
/** The running blocks that began their transactions, by xid. */
export const openBlocks = ((globalThis as { [BLOCKS]?: Map<string, Scope> })[BLOCKS] ??= new Map<string, Scope>());

/** Tells whether the text is an xid. Such text is safe in an SQL string and in a header. */
export function isXid(text: unknown): text is string {
	return typeof text === 'string' && /^[A-Za-z0-9._:[\]-]{1,108}:[1-9][0-9]{0,18}$/.test(text);
}

export function checkXid(xid: string, source = 'the argument'): string {
	if (!isXid(xid)) throw new TypeError(`${source} is not an xid, which has the form host:port:number`);
	return xid;
}

/** Returns the caller's xid. Where none was bound, that is the TREATY_XID which `treaty run` sets. */
export function currentXid(): string | undefined {
	const bound = store.getStore();
	if (bound !== undefined) return bound ?? undefined;
	const inherited = process.env['TREATY_XID'];
	return inherited ? checkXid(inherited, 'TREATY_XID') : undefined;
}

/** Runs `work` and everything that it starts in the given transaction. It throws for `undefined`; use `outside()` for work in none. */
export function withXid<T>(xid: string | undefined, work: () => T): T {
	if (!xid)
		throw new TypeError(
			"withXid() got no xid, so the work would escape its caller's rollback; pass the xid on, or use outside() for work in no global transaction",
		);
	return runIn(xid, work);
}

function runIn<T>(xid: string | undefined, work: () => T, place?: Place): T {
	return places.run(place, () => store.run(xid === undefined ? null : checkXid(xid), () => bindLazy(work())));
}

/** Ties a query builder, such as Knex's or Prisma's, to the caller's xid. It starts only when other code awaits it. */
function bindLazy<T>(result: T): T {
	if (typeof result !== 'object' || result === null) return result;
	// A query of postgres.js is a Promise with a then() of its own.
	const then: unknown = Reflect.get(result, 'then');
	if (typeof then !== 'function' || then === Promise.prototype.then) return result;
	const methods = ['then', 'catch', 'finally']
		.map((name) => [name, Reflect.get(result, name) as (...args: unknown[]) => unknown] as const)
		.filter(([, method]) => typeof method === 'function');
	for (const [name, method] of methods) {
		const start = bindCallback(method);
		Reflect.set(result, name, (...handlers: unknown[]) => {
			// The builder may run again in another transaction.
			for (const [other, original] of methods) Reflect.set(result, other, original);
			return start.apply(result, handlers.map(bindCallback));
		});
	}
	return result;
}

/** Runs `work` deliberately in no global transaction, as a job or a migration does. */
export function outside<T>(work: () => T): T {
	return runIn(undefined, work);
}

/** Tells whether the caller was bound neither to a transaction nor deliberately to none. */
export function isUnbound(): boolean {
	return store.getStore() === undefined && !process.env['TREATY_XID'] && process.env['TREATY_OUTSIDE'] !== 'yes';
}

/** Returns the block or request that waits for the caller's work. */
export function currentScope(): Scope | undefined {
	const [xid, scope] = [store.getStore(), scopes.getStore()];
	return scope && scope.xid === xid ? scope : openBlocks.get(xid ?? '');
}

/** Returns the transaction that waits for the caller's `outside()`, which therefore must not wait for its rows. */
export function outsideOf(): string | undefined {
	const scope = store.getStore() === null ? scopes.getStore() : undefined;
	return scope && !scope.ended ? scope.xid : undefined;
}

export function currentPlace(): Place | undefined {
	const place = store.getStore() === null ? places.getStore() : undefined;
	return place?.kind === 'barrier' && place.ended ? undefined : place;
}

export function currentUnjoined(): Unjoined | undefined {
	const place = currentPlace();
	return place?.kind === 'unjoined' ? place : undefined;
}

export function withScope<T>(scope: Scope | Place | undefined, work: () => T): T {
	if (scope && 'xid' in scope) return scopes.run(scope, () => runIn(scope.xid, work));
	return scopes.run(undefined, () => runIn(undefined, work, scope));
}

/** Warns if a handler ends its response inside a block, whose outcome that response cannot know. */
export function checkAnswer(scope = currentScope()): void {
	if (scope?.kind === 'block' && openBlocks.has(scope.xid))
		warnOnce(
			'early answer',
			`a handler has answered inside the block of ${scope.xid}, which may still commit or roll back; answer after transaction() or retry() has returned`,
		);
}

/** Runs the rest of a request in the scope, or outside. */
export function enterRequest(
	scope: Scope | Unjoined | undefined,
	emitters: [request: IncomingMessage, response: ServerResponse],
	next: () => void,
): void {
	if (!requests.has(emitters[0])) {
		const end = Reflect.get(emitters[1], 'end');
		Reflect.set(
			emitters[1],
			'end',
			(...args: unknown[]): unknown => (checkAnswer(), Reflect.apply(end, emitters[1], args)),
		);
	}
	watchUpload(emitters[0]);
	bindListenersOfBlocks(emitters[0]);
	withScope(scope, () => {
		// Body parsers call next() from the request's events, which Node emits in the context of the socket.
		emitters.forEach(bindEmitter);
		next();
	});
}

const requests = new WeakSet<EventEmitter>();

/** Ties the listeners that a block adds to that block. An upload that it reads would otherwise be stored outside. */
function bindListenersOfBlocks(request: EventEmitter): void {
	if (requests.has(request)) return;
	requests.add(request);
	for (const name of ['on', 'addListener', 'prependListener'] as const) {
		const add = request[name].bind(request);
		request[name] = (event: string | symbol, listener: ((...args: unknown[]) => void) & { listener?: unknown }) => {
			if (currentScope()?.kind !== 'block') return add(event, listener);
			// removeListener() finds a wrapper by its property `listener`. once() passes such a wrapper itself.
			const bound = bindCallback((...args: unknown[]) => {
				if (listener.listener) request.removeListener(event, bound);
				listener.apply(request, args);
			});
			return add(event, Object.assign(bound, { listener: listener.listener ?? listener }));
		};
	}
}

/** Makes the caller's block or response wait for `work`. */
export async function tracked<T>(state: string, work: () => Promise<T>): Promise<T> {
	const scope = currentScope();
	const refusal = scope?.refusal();
	if (refusal) throw refusal;
	const finish = scope?.start(state);
	try {
		return await work();
	} catch (error) {
		finish?.(error);
		throw error;
	} finally {
		finish?.();
	}
}

function callbacksOfBlock(): Scope['callbacks'] {
	const scope = currentScope();
	if (scope?.kind !== 'block')
		throw new TypeError(
			'only the block that began a transaction learns its outcome; register the callback there, or use send() in a callee',
		);
	const refusal = scope.refusal();
	if (refusal) throw refusal;
	return scope.callbacks;
}

/**
 * Registers a side effect that runs once the caller's block has committed. Callbacks run in order before the
 * block resolves, outside any transaction; their errors are only logged. None runs if the outcome is unknown or
 * the process dies, so use `send()` for effects that must happen.
 */
export function afterCommit(callback: () => unknown): void {
	callbacksOfBlock().commit.push(callback);
}

/** Like `afterCommit()`, for a rollback. */
export function afterRollback(callback: () => unknown): void {
	callbacksOfBlock().rollback.push(callback);
}

/** Ties a function to the caller's transaction. A shared queue would otherwise run it in that of another request. */
export function bind<F extends (...args: never[]) => unknown>(callback: F): F {
	return bindCallback(function (this: unknown, ...args: never[]): unknown {
		return bindLazy(callback.apply(this, args));
	}) as F;
}

/**
 * Ties a callback to the caller's xid. Node would otherwise run it in the context of the request that
 * opened the socket or released the pooled connection. A value that is not a function is returned as is.
 */
export function bindCallback<T>(callback: T): T {
	if (typeof callback !== 'function') return callback;
	const [xid, scope, place] = [store.getStore(), outsideOf() ? scopes.getStore() : currentScope(), places.getStore()];
	return function (this: unknown, ...args: unknown[]): unknown {
		const call = (): unknown => Reflect.apply(callback, this, args);
		return scopes.run(scope, () => places.run(place, () => store.run(xid, call)));
	} as T;
}

/** Ties all listeners of an emitter to the caller's xid, replacing any earlier tie. */
export function bindEmitter(emitter: Pick<EventEmitter, 'emit'>): void {
	const bound = bindCallback(unboundEmit.get(emitter.emit) ?? emitter.emit);
	unboundEmit.set(bound, unboundEmit.get(emitter.emit) ?? emitter.emit);
	emitter.emit = bound;
}
const unboundEmit = new WeakMap<EventEmitter['emit'], EventEmitter['emit']>();
