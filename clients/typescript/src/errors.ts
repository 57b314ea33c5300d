export type ErrorKind = 'rolled_back' | 'unknown' | 'unavailable' | 'conflict' | 'rejected' | 'refused';

export interface ErrorDetails {
	xid?: string | undefined;
	code?: string | undefined;
	httpStatus?: number | undefined;
	transactionStatus?: string | undefined;
	idempotencyKey?: string | undefined;
	cause?: unknown;
}

/** The base of all errors that say what happened to a request or a transaction. */
export abstract class TreatyError extends Error {
	abstract readonly kind: ErrorKind;
	readonly xid: string | undefined;
	/** The `code` of the coordinator's problem document, or the `error` of a participant's refusal. */
	readonly code: string | undefined;
	readonly httpStatus: number | undefined;
	readonly transactionStatus: string | undefined;
	/** Repeating the request with this key cannot apply it twice. */
	readonly idempotencyKey: string | undefined;

	constructor(message: string, details: ErrorDetails = {}) {
		super(message, details.cause === undefined ? {} : { cause: details.cause });
		this.name = new.target.name;
		this.xid = details.xid;
		this.code = details.code;
		this.httpStatus = details.httpStatus;
		this.transactionStatus = details.transactionStatus;
		this.idempotencyKey = details.idempotencyKey;
	}
}

/** The transaction is rolled back, for example by its timeout. It is safe to run it again. */
export class RolledBackError extends TreatyError {
	readonly kind = 'rolled_back';
}

/** The request may have been applied. Repeat that request, not the business operation. */
export class UnknownOutcomeError extends TreatyError {
	readonly kind = 'unknown';
}

/** No coordinator served the request within the retry time, so this request had no effect. */
export class UnavailableError extends TreatyError {
	readonly kind = 'unavailable';
}

/** Another transaction holds a global lock. Roll back and run the transaction again. */
export class ConflictError extends TreatyError {
	readonly kind = 'conflict';
}

/** The coordinator rejected the request; `code` says why. */
export class RejectedError extends TreatyError {
	readonly kind = 'rejected';
}

/** A participant refused for a business reason. A handler throws this to answer 409. */
export class RefusedError extends TreatyError {
	readonly kind = 'refused';

	constructor(code: string, message: string = code, details: ErrorDetails = {}) {
		super(message, { ...details, code });
	}
}

const brandOf = (name: string) => Symbol.for(`treaty.error.${name}`);

/** Makes `instanceof` accept these classes' errors from any copy of the package. A bundler may give each route its own. */
export function shareAcrossCopies(classes: Record<string, { prototype: Error }>): void {
	for (const [name, type] of Object.entries(classes)) {
		const brand = brandOf(name);
		Object.defineProperty(type.prototype, brand, { value: true });
		Object.defineProperty(type, Symbol.hasInstance, {
			// Subclasses inherit this method.
			value(this: unknown, error: unknown) {
				return this === type ? brand in Object(error) : Function.prototype[Symbol.hasInstance].call(this, error);
			},
		});
	}
}
shareAcrossCopies({
	TreatyError,
	RolledBackError,
	UnknownOutcomeError,
	UnavailableError,
	ConflictError,
	RejectedError,
	RefusedError,
});

/** Tells whether the refusal's class is the application's own. */
export function isRefusalSubclass(error: RefusedError): boolean {
	return !Object.hasOwn(Object.getPrototypeOf(error) as object, brandOf('RefusedError'));
}

/** Lists an error and its causes. Sequelize calls the cause `original`, and Prisma keeps it in `meta`. */
function causesOf(error: unknown): Record<string, unknown>[] {
	type Link = Record<string, unknown> & { meta?: { driverAdapterError?: unknown } | null };
	const chain: Link[] = [];
	for (
		let link = error as Link;
		Object(link) === link && !chain.includes(link);
		link = (link['cause'] ?? link['original'] ?? link.meta?.driverAdapterError) as Link
	)
		chain.push(link);
	return chain;
}

const NOWAIT_HINT = 'NOWAIT does not wait for the holder.';

/** Tells whether the error or a cause of it is capture's 55P03 for NOWAIT. That of a `lock_timeout` is no conflict. */
export function isNowaitError(error: unknown): boolean {
	return causesOf(error).some((link) => link['hint'] === NOWAIT_HINT);
}

/**
 * Tells whether the error or a cause of it is a lock conflict: a ConflictError, SQLSTATE 40001 or 40P01, the 55P03 of
 * NOWAIT for an undecided row, MySQL's 1213 or 1205, or Prisma's P2034.
 */
export function isConflict(error: unknown): boolean {
	return causesOf(error).some(
		(link) =>
			link instanceof ConflictError ||
			link['hint'] === NOWAIT_HINT ||
			// Prisma passes its adapter's error on after a COMMIT or a raw query.
			['40001', '40P01', 'P2034'].includes((link['originalCode'] ?? link['code']) as string) ||
			[1213, 1205].includes(link['errno'] as number),
	);
}

/** The members by which the errors of each driver and ORM are known. A bundler may rename their classes. */
const DRIVER_MEMBERS = [
	['severity', 'code'], // node-pg and postgres.js; MikroORM copies a driver's members
	['sqlState', 'errno'], // mysql2
	['query', 'params', 'cause'], // Drizzle
	['query', 'driverError'], // TypeORM
	['sql', 'original'], // Sequelize
	['clientVersion'], // Prisma
];

/** Tells whether the error itself is a driver's or an ORM's. The application's own is not, whatever its cause. */
export function isDriverError(error: unknown): error is Error {
	if (typeof error !== 'object' || error === null || error instanceof TreatyError) return false;
	const isPrismas = (error as Error).name === 'DriverAdapterError';
	return isPrismas || DRIVER_MEMBERS.some((members) => members.every((name) => name in error));
}

/** Tells whether the error or a cause of it fits a write after a rollback. One without an xid has the same code. */
export function mayMeanRollback(error: unknown): boolean {
	return causesOf(error).some(
		(link) =>
			(link['originalCode'] ?? link['code']) === '25000' ||
			link['errno'] === 29999 ||
			(link['driverError'] ?? link) instanceof RolledBackError,
	);
}

/** Returns the text, if it is a row's name for the coordinator's queue. */
export function rowToken(text: unknown): string | undefined {
	return typeof text === 'string' && /^(?=.*@)[!-~]{1,300}$/.test(text) ? text : undefined;
}

/** Returns the row that capture or the proxy names in the error or a cause of it. */
export function conflictRow(error: unknown): string | undefined {
	const named = ({ code, errno, hint, message, constraint, constraint_name }: Record<string, unknown>) =>
		errno === 1213 || errno === 1205
			? / \[row (\S+)\]$/.exec(String(message))?.[1]
			: (code === '40001' || hint === NOWAIT_HINT) && (constraint ?? constraint_name);
	return causesOf(error).map(named).map(rowToken).find(Boolean);
}

const HUNG = Symbol.for('treaty.hung');
/** The errors of blocks whose rollback is hung. The errors are the application's, so they get no property. */
export const hungErrors = ((globalThis as { [HUNG]?: WeakSet<object> })[HUNG] ??= new WeakSet());

/** Tells whether writes of the error's block are still in place: its rollback waits for an operator, or `retry()` gave up waiting for it. */
export function rollbackHung(error: unknown): boolean {
	return causesOf(error).some((link) => hungErrors.has(link));
}

/** Logs a failure that no call can report. */
export function warn(error: unknown): undefined {
	process.emitWarning(error instanceof Error ? error.message : String(error), 'TreatyWarning');
}

const warnedKinds = new Set<string>();

export function warnOnce(kind: string, message: string): undefined {
	if (!warnedKinds.has(kind)) warn(message);
	warnedKinds.add(kind);
}
