// What the hooks for node-pg and mysql2 share. Their rules:
//
// - The xid is read when the application issues a statement, and is never kept with the connection.
// - The SET comes directly before its statement, and if the SET fails, the statement is not sent.
// - A local transaction keeps the xid of its BEGIN. A statement with another xid has lost its context, and fails.
// - Callbacks and listeners run with the xid of the code that issued the statement, since they may issue more.
import { bindCallback, currentXid } from './context.js';

const ENDS_TRANSACTION =
	/^\s*(?:(?:COMMIT|END|ABORT|ROLLBACK)(?:\s+(?:WORK|TRANSACTION))?|ROLLBACK\s+(?:(?:WORK|TRANSACTION)\s+)?TO\s[^;]*[^;\s])\s*(?:;\s*)?$/i;

/**
 * Returns the SET that must precede a statement of the caller. COMMIT and ROLLBACK get none: they must reach
 * the server from any context and in a failed transaction, or the pool would get an open transaction back.
 */
export function setStatementFor(sql: unknown): string | undefined {
	if (typeof sql === 'string' && ENDS_TRANSACTION.test(sql)) return undefined;
	return `SET treaty_xid_once = '${currentXid() ?? ''}'`;
}

/**
 * Returns the check of one connection. Call it when a SET has succeeded, with the transaction status from that
 * response. It returns an error if the statement must not be sent.
 */
export function transactionGuard(): (set: string, inTransaction: boolean) => Error | undefined {
	let atBegin: string | undefined;
	const name = (set: string) => /'(.+)'/.exec(set)?.[1] ?? 'no global transaction';
	return (set, inTransaction) => {
		if (!inTransaction || atBegin === undefined) atBegin = set;
		if (set === atBegin) return undefined;
		return new Error(
			`this statement runs in ${name(set)}, but its local transaction began in ${name(atBegin)}; ` +
				'begin and commit it inside the block. With Prisma, use the extension from the guide',
		);
	};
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
