// The xid of the running code, kept in an AsyncLocalStorage.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { EventEmitter } from 'node:events';

// Two installed copies of the package must see the same xid, so the store is global.
// It holds null where code runs in no transaction on purpose.
const STORE = Symbol.for('treaty.xid');
const store = ((globalThis as { [STORE]?: AsyncLocalStorage<string | null> })[STORE] ??= new AsyncLocalStorage());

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

/** Runs `work` and everything that it starts in the given transaction, or in none. */
export function withXid<T>(xid: string | undefined, work: () => T): T {
	return store.run(xid === undefined ? null : checkXid(xid), work);
}

/**
 * Ties a callback to the caller's xid. Node would otherwise run it in the context of the request that
 * opened the socket or released the pooled connection. A value that is not a function is returned as is.
 */
export function bindCallback<T>(callback: T): T {
	if (typeof callback !== 'function') return callback;
	const xid = currentXid() ?? null;
	return function (this: unknown, ...args: unknown[]): unknown {
		return store.run(xid, (): unknown => Reflect.apply(callback, this, args));
	} as T;
}

/** Ties all listeners of an emitter to the caller's xid, replacing any earlier tie. */
export function bindEmitter(emitter: Pick<EventEmitter, 'emit'>): void {
	const bound = bindCallback(unboundEmit.get(emitter.emit) ?? emitter.emit);
	unboundEmit.set(bound, unboundEmit.get(emitter.emit) ?? emitter.emit);
	emitter.emit = bound;
}
const unboundEmit = new WeakMap<EventEmitter['emit'], EventEmitter['emit']>();
