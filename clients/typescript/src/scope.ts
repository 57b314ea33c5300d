// The unfinished work of a block, or of a request that joined a transaction.
import { setImmediate } from 'node:timers/promises';
import { isConflict, RejectedError } from './errors.js';
import { type AskedRequest, Execution } from './receipts/execution.js';
import { isBusy, NotedFailures, type ValuesOf } from './receipts/swallowed.js';

/** Ends a piece of work, with its error if it failed. Only the first call counts. */
export type Finish = (error?: unknown) => void;

const DROPPED = 'a statement met a lock conflict, a refusal or a failed registration, and was not repeated';

/**
 * A scope takes these steps:
 *
 * 1. Its block or middleware creates it, and sets `queues`.
 * 2. Its code runs. Work enters and leaves `#pending`, and callees' receipts add `keys`.
 *    `failed`, `lost`, `declined` and `calleeConflicted` each prevent a success for good. So does each of
 *    `conflicts` and `#dropped`, until its own statement succeeds.
 * 3. Its code reports success, which sets `closed`: the block's function resolves, or the handler starts its
 *    response. That report cannot cover work that fails afterwards, so such work sets `lost`.
 * 4. `settle()` waits for `#pending`, and returns the reason against a success.
 * 5. The block or the execution sets `ended`, which refuses further work. The commit or the receipt takes the keys.
 *    A rollback sets `failed`, and perhaps `undone`.
 */
export class Scope {
	/** A part of the transaction failed. This stops the commit even if the rollback request was lost. */
	failed = false;
	/** The request or a callee has met a lock conflict; see conflict.ts. */
	conflicted = false;
	/** A statement with NOWAIT has met one, which counts only if the request fails. */
	wasBusy = false;
	/** A callee has reported a conflict, which no later write overcomes. */
	calleeConflicted = false;
	/** The row of the last conflict that named one. */
	conflictRow: string | undefined;
	/** `retry()` will queue for a held row, so a statement waits only briefly. */
	queues = false;
	/** The rollback is known to be complete. */
	undone = false;
	closed = false;
	/** The block or execution has ended, and takes no more work. */
	ended = false;
	/** A failure that the application's report does not cover. */
	lost: Error | undefined;
	/** Its code has received a callee's thrown decline. */
	declined: Error | undefined;
	readonly conflicts = new NotedFailures();
	/** The keys from its callees' receipts. */
	readonly keys = new Set<string>();
	/** Set if the request asks for a receipt. */
	readonly execution: Execution | undefined;
	readonly callbacks = { commit: [] as (() => unknown)[], rollback: [] as (() => unknown)[] };
	readonly #pending = new Map<Finish, string | undefined>();
	readonly #streams = new WeakSet<Finish>();
	/** A request's failures that Treaty has caused, and that no statement has claimed. Nothing overcomes them. */
	readonly #unclaimed = new Set<unknown>();
	/** The errors that a statement has claimed. */
	readonly #claimed = new WeakSet();
	/** Those statements, if the error is no conflict. */
	readonly #dropped = new NotedFailures();
	#lastDropped: unknown;
	#wake: (() => void) | undefined;

	constructor(
		readonly xid: string,
		readonly kind: 'block' | 'request',
		asked?: AskedRequest,
	) {
		this.execution = asked && new Execution(this, asked);
	}

	get hasDropped(): boolean {
		return this.#unclaimed.size > 0 || this.#dropped.any;
	}

	/** Tells whether it has met a lock conflict, and has not overcome it. */
	get hasConflict(): boolean {
		return this.calleeConflicted || this.conflicts.any || [...this.#unclaimed].some(isConflict);
	}

	/** The error for new work, once the scope has ended. */
	refusal(): Error | undefined {
		if (!this.ended) return undefined;
		if (this.execution) {
			const message = `${this.execution.request.route} has already responded in ${this.xid}; await the work before responding, or use outside()`;
			return new RejectedError(message, { xid: this.xid, code: 'block_ended' });
		}
		const advice = 'await the work inside the block, bind() a callback for a shared queue, or use outside()';
		return new RejectedError(`the block of ${this.xid} has ended; ${advice}`, { xid: this.xid, code: 'block_ended' });
	}

	/** Adds work. `state` describes it for errors, such as "a try is still in flight". Work without one is only waited for. */
	start(state?: string): Finish {
		const finish: Finish = (error) => {
			if (!this.#pending.delete(finish)) return;
			if (error && state && this.closed) {
				// Any cause but a conflict, such as an unknown outcome, would blur the block's own outcome.
				const text = `work that was still in flight has failed${error instanceof Error ? `: ${error.message}` : ''}`;
				this.lost ??= new Error(text, isConflict(error) ? { cause: error } : {});
			}
			this.#wake?.();
		};
		this.#pending.set(finish, state);
		return finish;
	}

	/** Records a request's failure that Treaty has caused, and that a framework may swallow. */
	drop(error: unknown): void {
		if (this.kind !== 'request' || this.#claimed.has(Object(error) as object)) return;
		this.#unclaimed.add((this.#lastDropped = error));
	}

	/** Call it at the start of a statement, and its result once, with the error that the application gets, after `noteError()`. */
	watchStatement(sql: unknown, valuesOf: ValuesOf): Finish {
		const conflict = this.conflicts.start(sql, valuesOf);
		const dropped = this.#dropped.start(sql, valuesOf);
		return (error) => {
			if (!error) {
				conflict.succeeded();
				dropped.succeeded();
				return;
			}
			// Concurrent statements may share the error of opening the key.
			const own = [error, (error as Error).cause].filter(
				(each) => this.#unclaimed.delete(each) || this.#claimed.has(Object(each) as object),
			);
			for (const each of own) this.#claimed.add(Object(each) as object);
			if (isBusy(sql, error)) return;
			if (isConflict(error)) conflict.failed();
			else if (own.length > 0) dropped.failed();
		};
	}

	/** Adds the body of a callee's response as work. That of a read is only waited for. */
	startStream(writes = true): Finish {
		const finish = this.start(writes ? 'the response of a call to a service has not ended' : undefined);
		this.#streams.add(finish);
		return finish;
	}

	/**
	 * Closes the scope, waits for its work, and returns the reason if any is unfinished or lost. A block's scope ends.
	 * The start of a streamed response is not final, and ignores callees' streams, which it may be relaying.
	 */
	async settle(limitMs: number, isFinal = () => true): Promise<Error | undefined> {
		const pending = () =>
			[...this.#pending].filter(([finish]) => isFinal() || !this.#streams.has(finish)).map(([, state]) => state);
		this.closed = true;
		const deadline = performance.now() + limitMs;
		for (;;) {
			// The application gets one turn of the event loop to issue its next statement.
			await setImmediate();
			if (pending().length === 0 || this.lost || performance.now() >= deadline) break;
			const { promise: woken, resolve } = Promise.withResolvers<void>();
			this.#wake = resolve;
			const timer = setTimeout(resolve, deadline - performance.now());
			await woken;
			clearTimeout(timer);
		}
		this.ended ||= this.kind === 'block';
		if (this.calleeConflicted) return new Error('a callee met a lock conflict');
		if (this.conflicts.any) return new Error('a statement met a lock conflict, and was not repeated');
		// An execution's response passes, with its mark.
		const declined = this.execution ? undefined : this.declined;
		const state = pending().find(Boolean);
		const why = this.#lastDropped instanceof Error ? `: ${this.#lastDropped.message}` : '';
		const dropped = this.hasDropped ? new Error(DROPPED + why) : undefined;
		return this.lost ?? dropped ?? declined ?? (state === undefined ? undefined : new Error(state));
	}
}
