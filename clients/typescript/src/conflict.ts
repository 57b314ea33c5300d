// Passes a lock conflict from a callee to its caller, whose `retry()` then queues for the row and runs the block again.
//
// Frameworks turn a handler's error into a response before any middleware sees it. So the hooks note the conflict in
// the request's scope, and the middleware adds `conflictHeaders()` to whatever error response follows.
import { setTimeout as sleep } from 'node:timers/promises';
import { conflictRow, isConflict, rowToken, TreatyError, warn } from './errors.js';
import { isBusy } from './receipts/swallowed.js';
import type { Scope } from './scope.js';
import type { Transport } from './transport.js';

/** Its value is the xid that met the conflict. */
export const CONFLICT_HEADER = 'TX-Conflict';
/** Beside it, with the row for which `retry()` can queue. */
const ROW_HEADER = 'TX-Conflict-Row';
/** On a request, with the xid of a scope that queues. */
export const QUEUE_HEADER = 'tx-queue';

const WAIT_MS = 20_000;
const ROWS_MAX = 16;
/** In the name of a row that its holder has inserted. */
const NEW_ROW = '/new_';
/** Of a refused write, and of the proxy's failed registration. */
const REFUSAL_STATES: unknown[] = ['0A000', '25000', '58000'];

/** Notes a request's error, if it is a conflict or a refusal. A block notes only the row, because `retry()` sees its error. */
export function noteError(scope: Scope | undefined, error: unknown, sql?: unknown): void {
	if (!scope || !error) return;
	const { code, sqlState } = error as { code?: unknown; sqlState?: unknown };
	if (REFUSAL_STATES.includes(sqlState ?? code)) scope.drop(error);
	if (!isConflict(error)) return;
	scope.conflictRow = conflictRow(error) ?? scope.conflictRow;
	if (isBusy(sql, error)) return void (scope.wasBusy = true);
	scope.drop(error);
	if (scope.kind === 'request') scope.conflicted = true;
}

/** Notes a callee's response, if it is marked. */
export function noteResponse(scope: Scope | undefined, headers: Pick<Headers, 'get'>): void {
	if (!scope || headers.get(CONFLICT_HEADER) !== scope.xid) return;
	scope.conflictRow = rowToken(headers.get(ROW_HEADER)) ?? scope.conflictRow;
	scope.conflicted = scope.calleeConflicted = true;
}

/** The headers to set on the request's response. */
export function conflictHeaders(scope: Scope, status: number): [string, string][] {
	const conflicted = scope.execution ? scope.hasConflict : scope.conflicted && status >= 400;
	if (!conflicted && !(scope.wasBusy && (status === 423 || status >= 500))) return [];
	const mark: [string, string] = [CONFLICT_HEADER, scope.xid];
	return scope.conflictRow === undefined ? [mark] : [mark, [ROW_HEADER, scope.conflictRow]];
}

/** Rolls back a transaction whose function has not run. */
export class QueueError extends Error {
	constructor(
		message: string,
		readonly timedOut = false,
	) {
		super(message);
	}
}

/**
 * The state of one call of `retry()`. After a lock conflict, the next attempt waits for the row at the coordinator.
 * It holds no database connection there, so the row's holder can always get one from the pool.
 */
export class Queue {
	/** False once a request to queue has failed. */
	#isOn = true;
	#rows: string[] = [];
	#previous: string | undefined;

	constructor(private readonly transport: Transport) {}

	/** Tells whether the next attempt queues for this conflict's row, and so needs no backoff. */
	noteConflict(block: Scope | undefined, error: unknown): boolean {
		const row = conflictRow(error) ?? block?.conflictRow;
		this.#previous = block?.xid ?? this.#previous;
		if (row === undefined || !block?.queues) return false;
		this.#rows = [...this.#rows, row].slice(-ROWS_MAX);
		return true;
	}

	/** Resolves once the block's function may run. After a QueueError, the call's attempts wait in the database. */
	async takeTurn(block: Scope, isLast: boolean, signal: AbortSignal | undefined): Promise<void> {
		const { xid } = block;
		const request = {
			action: `queueing of ${xid}`,
			path: `transactions/${encodeURIComponent(xid)}/queue`,
			xid,
			waitMs: WAIT_MS,
			signal,
		};
		for (const began = performance.now(); this.#isOn && this.#rows.length > 0;) {
			try {
				await this.transport.request({
					...request,
					effect: 'none',
					body: { rows: this.#rows, previous: this.#previous, wait_ms: WAIT_MS },
				});
				break;
			} catch (error) {
				signal?.throwIfAborted();
				if (!(error instanceof TreatyError)) throw error;
				// The coordinator has no room for another long request.
				if (error.code === 'lock_conflict') await sleep(500 + 1000 * Math.random(), undefined, { signal });
				if (error.code === 'lock_conflict' || error.code === 'lock_timeout') continue;
				if (error.transactionStatus?.includes('Timeout')) {
					const [seconds, row] = [
						((performance.now() - began) / 1000).toFixed(1),
						this.#rows.at(-1)?.replace(/@[^@]*$/, ''),
					];
					throw new QueueError(
						`retry gave up, because ${xid} timed out after ${seconds} s in the queue for the row ${row}; raise the transaction's timeout, unless \`treaty lock blockers\` shows a stuck holder`,
						true,
					);
				}
				warn(`${error.message}; retry waits in the database instead`);
				this.#isOn = false;
				throw new QueueError(error.message);
			}
		}
		// A reader that has met two new rows would meet another each time, so it waits in the database.
		block.queues = this.#isOn && !isLast && this.#rows.filter((row) => row.includes(NEW_ROW)).length < 2;
	}
}
