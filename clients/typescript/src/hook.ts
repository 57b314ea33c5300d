// What the hooks for node-pg and mysql2 share. Their rules:
//
// - The xid is read when the application issues a statement, and is never kept with the connection.
// - The SET comes directly before its statement, and if the SET fails, the statement is not sent.
// - A local transaction keeps the xid of its BEGIN. A statement with another xid has lost its context, and fails.
// - Callbacks and listeners run with the xid of the code that issued the statement, since they may issue more.
// - A block or a callee's response waits for each write, and for each local transaction that has written.
import { readFileSync } from 'node:fs';
import { noteError } from './conflict.js';
import { bindCallback, currentPlace, currentScope, currentXid, isUnbound, outsideOf } from './context.js';
import { isConflict } from './errors.js';
import { classify, readsTable } from './pg-text.js';
import { placeRefusal, readRefusal } from './receipts/escape.js';
import { LocalClaims, mayWriteUnseen, type Outcome, withoutLead } from './receipts/proxied.js';
import { isBusy, type ValuesOf } from './receipts/swallowed.js';
import type { Finish, Scope } from './scope.js';

export const STILL_OPEN = 'a local transaction that has written is still open';
const ENDS_TRANSACTION =
	/^\s*(?:(?:COMMIT|END|ABORT|ROLLBACK)(?:\s+(?:WORK|TRANSACTION))?|ROLLBACK\s+(?:(?:WORK|TRANSACTION)\s+)?TO\s[^;]*[^;\s])\s*(?:;\s*)?$/i;

/**
 * Returns the SET that must precede a statement of the caller. COMMIT and ROLLBACK get none: they must reach
 * the server from any context and in a failed transaction, or the pool would get an open transaction back.
 */
export function setStatementFor(sql: unknown): string | undefined {
	if (typeof sql === 'string' && ENDS_TRANSACTION.test(sql)) return undefined;
	const enclosing = outsideOf();
	if (enclosing) return `SET treaty_xid_once = '' /* outside ${enclosing} */`;
	return `SET treaty_xid_once = '${currentXid() ?? ''}'${isUnbound() ? ' /* unbound */' : currentScope()?.queues ? ' /* queue */' : ''}`;
}

/**
 * Returns the check of one connection. Call it when a SET has succeeded, with the transaction status from that
 * response. It returns an error if the statement must not be sent.
 */
export function transactionGuard(): (set: string, inTransaction: boolean) => Error | undefined {
	let atBegin: string | undefined;
	const xidOf = (set: string) => /'(.+)'/.exec(set)?.[1];
	return (set, inTransaction) => {
		if (!inTransaction || atBegin === undefined) atBegin = set;
		return xidOf(set) === xidOf(atBegin) ? undefined : mismatchError(xidOf(set), xidOf(atBegin));
	};
}

export function mismatchError(xid = 'no global transaction', atBegin = 'no global transaction'): Error {
	return new Error(
		`this statement runs in ${xid}, but its local transaction began in ${atBegin}; begin and commit it inside the block`,
	);
}

/**
 * Returns the refusal of a write without an xid: from a caller that has no context, on a route that does not join, or
 * beside a barrier's connection. It goes by keywords, so a read costs no round trip. For a caller without a context, a
 * strict role or proxy also stops a write inside a function. A route that does not join may refuse a read too.
 */
export function escapeRefusal(sql: unknown, connection: object | undefined): Error | undefined {
	const place = currentPlace();
	if (typeof sql !== 'string' || (place?.kind === 'barrier' && place.connection === connection)) return undefined;
	if (!place && !isUnbound()) return undefined;
	const text = sql.replace(/^(?:\s|#.*)*/, '');
	// Whether a backslash escapes depends on the server, and a string must not pass for a write.
	if (!classify(text).statesWrite || (text.includes('\\') && !classify(text, true).statesWrite))
		return place?.kind === 'unjoined' && place.request.hasXid && readsTable(text) ? readRefusal(place) : undefined;
	if (place) return placeRefusal(place, 'this write');
	const message =
		'refused: this code writes, but is neither in a global transaction nor deliberately outside; ' +
		'pass the transaction on with bind(), or use outside() (for a whole process, TREATY_OUTSIDE=yes)';
	return Object.assign(new Error(message), { code: '0A000' });
}

/** Marks the configuration of one of the barrier's own queries, which need not wait for undecided rows. */
export const OWN_SQL = Symbol.for('treaty.ownSql');

/** Call it at the start of a statement, and its result with the application's error. A scope or a barrier notes a conflict. */
export function watchStatement(sql: unknown, valuesOf: ValuesOf): Finish | undefined {
	const place = currentPlace();
	const conflict = place?.kind === 'barrier' ? place.conflicts.start(sql, valuesOf) : undefined;
	if (!conflict) return currentScope()?.watchStatement(sql, valuesOf);
	return (error) => {
		if (!error) conflict.succeeded();
		else if (isConflict(error) && !isBusy(sql, error)) conflict.failed();
	};
}

export type Verb = 'write' | 'commit' | 'rollback' | 'other';

export function startWrite(scope: Scope | undefined): Finish | undefined {
	return scope?.start('a write is still in flight');
}

/** Adds a statement to the caller's work. A block also waits for a read or a BEGIN, because a write often follows. */
export function startStatement(verb: Verb): Finish | undefined {
	const scope = currentScope();
	if (verb === 'write') return startWrite(scope);
	return scope?.kind === 'block' ? scope.start() : undefined;
}

/** Classifies a statement by its keywords. The proxy, which parses SQL, covers the writes that this misses. */
export function verbOf(sql: unknown): Verb {
	if (typeof sql !== 'string') return 'other';
	const text = withoutLead(sql);
	if (/^(?:INSERT|UPDATE|DELETE|REPLACE|MERGE)\b/i.test(text)) return 'write';
	if (/^WITH\b|;/i.test(text) && /[();]\s*(?:INSERT|UPDATE|DELETE|REPLACE|MERGE)\s/i.test(text)) return 'write';
	if (/^(?:COMMIT|END)\b/i.test(text)) return 'commit';
	return /^(?:ROLLBACK|ABORT)\b(?!\s+(?:\w+\s+)?TO\b)/i.test(text) ? 'rollback' : 'other';
}

export interface Tracked {
	/** With this error the statement must not be sent. */
	refusal: Error | undefined;
	/** The statement must not be sent until this has resolved. */
	opened: Promise<void> | undefined;
	/** Only the first call counts. */
	done: (outcome: Outcome) => void;
}

/** Reports the writes and local transactions of one connection to their scopes. */
export class WorkTracker {
	#open: { scope: Scope; finish: Finish; deadlocked: boolean } | undefined;
	readonly #claims = new LocalClaims();

	constructor(private readonly connection?: object) {}

	/** Call it in the caller's context. */
	issue(sql: unknown, valuesOf: ValuesOf, text = sql): Tracked {
		const verb = verbOf(sql);
		const caller = currentScope();
		const scope = verb === 'write' ? caller : undefined;
		const claim = caller?.execution && (scope || mayWriteUnseen(text)) ? caller.execution.claim() : undefined;
		const finish = startStatement(claim ? 'write' : verb);
		const noteResult = watchStatement(text, valuesOf);
		let isDone = false;
		const done = ({ error, inTransaction, changed = true, rolledBack = false }: Outcome) => {
			if (isDone) return;
			isDone = true;
			this.#claims.note(text, verb, claim, { error, inTransaction, changed, rolledBack });
			noteError(caller, error, text);
			noteResult?.(error);
			const writer = claim ? caller : scope;
			if (writer && inTransaction && changed && !error)
				this.#open ??= {
					scope: writer,
					finish: writer.start(STILL_OPEN),
					deadlocked: false,
				};
			finish?.(error);
			if (!this.#open) return;
			this.#open.deadlocked ||= error?.errno === 1213;
			// Both databases accept the COMMIT of a transaction that they have rolled back.
			if (verb === 'commit' && !error && (rolledBack || this.#open.deadlocked))
				this.#open.scope.lost ??= new Error('a local COMMIT stored nothing after an SQL error was ignored');
			if (verb === 'rollback') this.rolledBack();
			else if (verb === 'commit' || (!inTransaction && !this.#open.deadlocked)) this.#end(error);
		};
		return { refusal: scope?.refusal() ?? escapeRefusal(text, this.connection), opened: claim?.opened, done };
	}

	/** Records a rollback, or the loss of the connection. */
	rolledBack(): void {
		this.#end(new Error('a local transaction was rolled back'));
	}

	#end(error: unknown): void {
		this.#open?.finish(error);
		this.#open = undefined;
	}
}

/** Counts a statement as in flight while one of the pool's `methods` waits for the callback of `acquire`. */
export function trackQueuedWrites(pool: object, acquire: string, methods: string[], verbOfText = verbOf): void {
	type Method = (...args: unknown[]) => unknown;
	let verb: Verb | undefined;
	for (const name of methods) {
		const method = Reflect.get(pool, name) as Method;
		Reflect.set(pool, name, (...args: unknown[]) => {
			const { text, sql } = Object(args[0]) as { text?: unknown; sql?: unknown };
			verb = currentScope() && verbOfText(text ?? sql ?? args[0]);
			try {
				return method.apply(pool, args);
			} finally {
				verb = undefined;
			}
		});
	}
	const inner = Reflect.get(pool, acquire) as Method;
	Reflect.set(pool, acquire, (callback?: Method) => {
		const finish = verb && callback && startStatement(verb);
		if (!finish) return inner.call(pool, callback);
		return inner.call(pool, (error: unknown, ...rest: unknown[]) => {
			finish(error);
			callback(error, ...rest);
		});
	});
}

/** The refusal of a driver whose private names have changed, so that a statement could get past the hook. */
export function unsupportedDriver(name: string, why: string): Error {
	let version = '(version unknown)';
	try {
		version = (JSON.parse(readFileSync(`node_modules/${name}/package.json`, 'utf8')) as { version: string }).version;
	} catch {
		// The program is bundled, or runs in another folder.
	}
	return new Error(`treaty does not support ${name} ${version}: ${why}; upgrade treaty, or install an earlier ${name}`);
}

export function requireMembers(driver: string, owner: object, ...names: string[]): void {
	const missing = names.find((name) => !(name in owner));
	if (missing) throw unsupportedDriver(driver, `it has no ${missing}`);
}

const HOOKED = Symbol.for('treaty.hooked');

/** Marks the object as hooked. Returns false if it already was. */
export function markHooked(target: object): boolean {
	if (Object.hasOwn(target, HOOKED)) return false;
	Object.defineProperty(target, HOOKED, { value: true });
	return true;
}

export function hasMethod(target: unknown, name: string): boolean {
	return typeof Reflect.get(Object(target) as object, name) === 'function';
}

/** Makes the named methods, where they exist, tie their callback arguments to the xid of their caller. */
export function bindCallbacksOf(target: object, ...names: string[]): void {
	for (const name of names.filter((candidate) => hasMethod(target, candidate))) {
		const method = Reflect.get(target, name) as (...args: unknown[]) => unknown;
		Reflect.set(target, name, (...args: unknown[]) => method.apply(target, args.map(bindCallback)));
	}
}
