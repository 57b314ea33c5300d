// The operations of the HTTP API that a service needs: transactions, TCC branches, sagas and messages.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { type Barrier, CommitError } from './barrier.js';
import { lendTransport } from './branch.js';
import { noteError, Queue, QueueError } from './conflict.js';
import {
	checkXid,
	currentPlace,
	currentScope,
	currentUnjoined,
	currentXid,
	openBlocks,
	outside,
	tracked,
	withScope,
} from './context.js';
import { RefusedError, RejectedError, RolledBackError, UnavailableError, UnknownOutcomeError } from './errors.js';
import { ConflictError, hungErrors, isConflict, isDriverError, mayMeanRollback, rollbackHung, warn } from './errors.js';
import { asString, parseJson, parseObject, stringifyJson } from './json.js';
import { checkMikroOrm } from './orms/mikro-orm.js';
import { checkIndependentCall, placeRefusal } from './receipts/escape.js';
import {
	givesReceipts,
	listNoReceipts,
	MISSING_ADVICE,
	PARTICIPANT_RECEIPT,
	RECEIPT_HEADER,
	TIMEOUT_HEADER,
} from './receipts/wire.js';
import { Scope } from './scope.js';
import { inTestMode } from './testing/stand-in.js';
import { type ApiRequest, Transport } from './transport.js';
import type * as api from './types.js';

/** Renames options to the members of the HTTP API. Values, which may be the user's data, stay as they are. */
function snakeCase(options: object): Record<string, unknown> {
	const rename = (name: string) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
	return Object.fromEntries(Object.entries(options).map(([name, value]) => [rename(name), value as unknown]));
}

/** The prefix tells the coordinator that the caller has not chosen this key. */
const resendKey = () => `tx-resend.${randomUUID()}`;

function requireXid(method: string): string {
	const xid = currentXid();
	if (xid === undefined) throw new TypeError(`${method}() needs a global transaction; call it inside transaction()`);
	return xid;
}

function pathOf(collection: string, xid: string): string {
	return `${collection}/${encodeURIComponent(checkXid(xid))}`;
}

function hasNoRecord(error: unknown, xid: string): boolean {
	return (
		error instanceof RejectedError &&
		error.xid === xid &&
		(error.code === 'transaction_not_found' || error.code === 'other_life')
	);
}

/** For a block that has sent no commit. A begin is not stored before the first branch, so a crash can lose it. */
function lost(xid: string, cause: unknown): RolledBackError {
	const message = `${xid} cannot commit, because the coordinator has no record of it, as after a restart; begin a new transaction`;
	return new RolledBackError(message, { xid, cause });
}

/** Stands for the status of a transaction that the coordinator does not know. */
const NO_RECORD = 'no record';
/** How long a block waits for work that its function left unfinished. */
const SETTLE_MS = 2000;
/** How long a block waits for the status that decides how it reports a driver's error. */
const STATUS_MS = 2000;
const UNDO_POLL_MS = 250;
/** The statuses of a branch that has left no write. */
const UNDONE = ['PhaseTwo_Rollbacked', 'PhaseOne_Failed', 'PhaseOne_RDONLY'];

/** The members of a transaction's full state that `retry()` reads. */
interface Progress extends api.TransactionState {
	ended: string | null;
	age_ms: number;
	timeout_ms: number;
	branches?: { mode: string; status: string; given_up: boolean }[];
}

function backOff(failures: number, signal: AbortSignal | undefined): Promise<void> {
	return sleep(Math.min(25 * 2 ** failures, 2000) * (0.5 + Math.random() / 2), undefined, { signal });
}

function addNote(error: unknown, text: string): void {
	if (error instanceof Error)
		for (const member of ['stack', 'message'] as const) Reflect.set(error, member, `${error[member]}\n${text}`);
}

/** Logs `text`, and returns the error to throw, for which `rollbackHung()` is true. */
function markHung(error: unknown, text: string): object {
	warn(text);
	const marked = typeof error === 'object' && error !== null ? error : new Error(text, { cause: error });
	hungErrors.add(marked);
	return marked;
}

/** A client of one coordinator or group. Create one and share it; it needs no closing. */
export class Treaty {
	readonly #transport: Transport;
	readonly #application: string | undefined;

	constructor(options: api.TreatyOptions = {}) {
		this.#transport = new Transport(options);
		this.#application = options.application;
		listNoReceipts(options.noReceipts);
	}

	/**
	 * Runs `work` in a global transaction, and commits it when `work` has resolved. If `work` throws, the
	 * transaction is rolled back and that error is rethrown. Inside another transaction the block joins it:
	 * it commits nothing, but its failure rolls the whole transaction back.
	 *
	 * Before it commits, the block waits up to two seconds for unfinished writes, local transactions and tries,
	 * and rolls back unless they succeed. `rollbackHung(error)` tells whether a rollback needs an operator.
	 *
	 * A driver's or an ORM's error becomes the `cause` of a ConflictError after a lock conflict, and of a
	 * RolledBackError after a write that came too late. A block that only joins passes it on.
	 * A call that fails because a restart of the coordinator has lost the transaction also gives a RolledBackError.
	 *
	 * @throws RolledBackError if the transaction could not commit.
	 * @throws UnknownOutcomeError if it may have committed; `commit(error.xid)` asks again.
	 */
	async transaction<T>(
		name: string,
		work: (xid: string) => T | PromiseLike<T>,
		options: api.TransactionOptions = {},
	): Promise<T> {
		const { independent, waitMs, ...begin } = options;
		const run = async (xid: string) => {
			const result = await work(xid);
			options.signal?.throwIfAborted();
			return result;
		};
		const joined = independent ? undefined : currentXid();
		if (joined !== undefined) {
			const takeBack = lendTransport(joined, this.#transport);
			return tracked('a nested block is still in flight', () =>
				this.#rollbackOnError(joined, () => run(joined)),
			).finally(takeBack);
		}

		const place = independent && !currentUnjoined()?.request.readOnly ? undefined : currentPlace();
		if (place) throw placeRefusal(place, `the block ${JSON.stringify(name)}`);
		const xid = await this.begin(name, begin);
		const block = new Scope(xid, 'block');
		openBlocks.set(xid, block);
		const takeBack = lendTransport(xid, this.#transport);
		let committing = false;
		let callbacks: (() => unknown)[] = [];
		try {
			// run() awaits inside the scope, because query builders such as Knex's start only when they are awaited.
			const result = await withScope(block, () => {
				checkMikroOrm(xid);
				return run(xid);
			});
			const unfinished = block.failed ? undefined : await block.settle(SETTLE_MS);
			if (unfinished && block.hasConflict)
				throw new ConflictError(`${xid} is rolled back, because ${unfinished.message}; run it again, as retry() does`, {
					xid,
					code: 'lock_conflict',
				});
			if (unfinished instanceof RolledBackError) throw unfinished;
			if (unfinished)
				throw new RolledBackError(
					`${xid} is rolled back, because ${unfinished.message}; finish all work inside the block`,
					{ xid, cause: unfinished.cause },
				);
			if (block.failed) throw new RolledBackError(`${xid} is rolled back, because a part of it failed`, { xid });
			options.signal?.throwIfAborted();
			committing = true;
			await this.#commit(xid, { waitMs, signal: options.signal });
			callbacks = block.callbacks.commit;
			return result;
		} catch (error) {
			block.ended = true;
			// If the commit found a rollback, the rollback request below finds out whether it is hung.
			if (committing && !(error instanceof RolledBackError)) throw error;
			callbacks = block.callbacks.rollback;
			if (isDriverError(error)) throw await this.#abandonAfterStatement(block, error);
			if (hasNoRecord(error, xid)) throw await this.#abandon(xid, lost(xid, error));
			if (!(error instanceof UnknownOutcomeError && error.xid === xid)) throw await this.#abandon(xid, error);
			// No commit was sent, so the outcome is known. A caller that saw "unknown" would repeat the commit.
			throw await this.#abandon(
				xid,
				new RolledBackError(`${xid} is rolled back, because a try or a registration got no answer: ${error.message}`, {
					xid,
					cause: error,
				}),
			);
		} finally {
			openBlocks.delete(xid);
			takeBack();
			// The block's caller would take a callback's error for the outcome.
			for (const callback of callbacks)
				await outside(async () => await callback()).catch((error: unknown) =>
					warn(`a callback of ${xid} failed: ${inspect(error)}`),
				);
		}
	}

	/**
	 * Like `transaction()`, but after a lock conflict (see `isConflict()`) it runs `work` again in a new transaction,
	 * with exponential backoff. So it does after any failure of a block whose callee has reported a conflict.
	 * It never retries after an unknown outcome, or if it only joined.
	 * A statement's conflict counts even if `work` swallows or replaces its error.
	 *
	 * An attempt starts once the last one's AT branches are undone. If they hang or outlast its timeout, this throws that
	 * attempt's error, with the reason at the end of its `message` and `stack`, and `rollbackHung()` is true for it.
	 *
	 * An attempt waits only briefly for a held row, and the next one first queues for that row at the
	 * coordinator. That time counts towards its timeout.
	 */
	async retry<T>(
		name: string,
		work: (xid: string) => T | PromiseLike<T>,
		{ attempts = 10, ...options }: api.RetryOptions = {},
	): Promise<T> {
		const begins = options.independent === true || currentXid() === undefined;
		// Nothing would undo the first attempt.
		if (inTestMode()) attempts = 1;
		const queue = new Queue(this.#transport);
		let failures = 0;
		let conflict: unknown;
		for (;;) {
			let block: Scope | undefined;
			const attempt = async (xid: string) => {
				block = currentScope();
				if (begins && block) await queue.takeTurn(block, failures + 1 >= attempts, options.signal);
				return work(xid);
			};
			try {
				return await this.transaction(name, attempt, options);
			} catch (error) {
				if (error instanceof QueueError) {
					if (error.timedOut) {
						addNote(conflict, error.message);
						break;
					}
					await backOff(failures, options.signal);
					continue;
				}
				conflict = error;
				const conflicted =
					isConflict(error) ||
					(block?.failed && block.conflicts.any && !options.signal?.aborted) ||
					(block?.conflicted && block.failed);
				if (
					!(begins && ++failures < attempts && conflicted) ||
					error instanceof UnknownOutcomeError ||
					rollbackHung(error)
				)
					throw error;
				const why = block && !block.undone && (await this.#awaitUndo(block.xid, options.signal));
				if (block && why) {
					const text = `retry gave up, because the rollback of ${block.xid} ${why}; some of its changes may remain, see \`treaty tx show ${block.xid}\``;
					addNote(error, text);
					throw markHung(error, text);
				}
			}
			if (!queue.noteConflict(block, conflict)) await backOff(failures, options.signal);
		}
		throw conflict;
	}

	/** Waits until the AT branches are undone, or returns why it stopped. An attempt that started sooner would see rows that the undo then takes away. */
	async #awaitUndo(xid: string, signal: AbortSignal | undefined): Promise<string | undefined> {
		for (; ; await sleep(UNDO_POLL_MS, undefined, { signal })) {
			let found: Progress;
			try {
				found = (await this.status(xid, { signal })) as Progress;
				if (found.status === 'Begin') {
					// The block's rollback request was lost.
					await this.rollback(xid, { signal });
					found = (await this.status(xid, { signal })) as Progress;
				}
			} catch (error) {
				signal?.throwIfAborted();
				// A transaction without a record has no undo to come.
				return error instanceof RejectedError && error.code === 'transaction_not_found'
					? undefined
					: `is in an unknown state (${String(error)})`;
			}
			const branches = found.branches?.filter((branch) => branch.mode === 'AT') ?? [];
			if (found.hung) return 'is hung';
			if (found.status.includes('Commit') || found.ended === 'deleted' || branches.some((branch) => branch.given_up))
				return 'was overruled';
			if (found.finished || branches.every((branch) => UNDONE.includes(branch.status))) return undefined;
			if (found.age_ms > found.timeout_ms) return "has outlasted the transaction's timeout";
		}
	}

	/** Begins a transaction and returns its xid, without binding it; see `withXid()`. */
	async begin(name: string, options: api.BeginOptions = {}): Promise<string> {
		const action = `begin of ${JSON.stringify(name)}`;
		return (await this.#create({ action, path: 'transactions', effect: 'none' }, { name, ...options })).xid;
	}

	/** Commits, or reports the decision that was already made. It is safe to repeat. */
	async commit(xid: string, options: api.WaitOptions = {}): Promise<api.TransactionState> {
		try {
			return await this.#commit(xid, options);
		} catch (error) {
			if (!(error instanceof UnavailableError)) throw error;
			// An earlier call may have committed it.
			throw new UnknownOutcomeError(`${error.message}; repeat the commit to learn the outcome`, { xid, cause: error });
		}
	}

	async #commit(xid: string, { waitMs, signal }: api.WaitOptions): Promise<api.TransactionState> {
		const request = { action: `commit of ${xid}`, path: `${pathOf('transactions', xid)}/commit`, xid, waitMs, signal };
		const block = openBlocks.get(xid);
		const receipts = block?.keys.size ? [...block.keys] : undefined;
		try {
			return await this.#transport.request({ ...request, effect: 'decision', body: { wait_ms: waitMs, receipts } });
		} catch (error) {
			if (!(error instanceof RejectedError && error.transactionStatus === 'Begin')) throw error;
			// A running saga gets the same response, and must be left to run.
			const state: { status: string; kind?: string } | undefined = await this.status(xid, { signal }).catch(
				() => undefined,
			);
			if (state?.kind !== 'plain') throw error;
			// An XA branch failed in phase one, so the transaction can only roll back.
			await this.rollback(xid, { why: 'a branch failed in phase one', waitMs: 3000 }).catch(warn);
			throw new RolledBackError(error.message, { xid, code: error.code, httpStatus: error.httpStatus });
		}
	}

	/** Rolls back. `why` is recorded in the transaction's history. It is safe to repeat. */
	async rollback(
		xid: string,
		{ why, waitMs, signal }: api.WaitOptions & { why?: string } = {},
	): Promise<api.TransactionState> {
		const request = {
			action: `rollback of ${xid}`,
			path: `${pathOf('transactions', xid)}/rollback`,
			xid,
			waitMs,
			signal,
		};
		return this.#transport.request({ ...request, effect: 'change', body: { why, wait_ms: waitMs } });
	}

	/** Reads the status. A RejectedError with `transaction_not_found` does not mean that it was rolled back. */
	async status(xid: string, { signal }: api.CallOptions = {}): Promise<api.TransactionState> {
		return this.#transport.request({
			action: `query of ${xid}`,
			path: pathOf('transactions', xid),
			effect: 'none',
			xid,
			signal,
		});
	}

	/**
	 * Registers a TCC branch of the caller's transaction at `url`, calls its try, and returns try's JSON result.
	 * Any failure rolls the transaction back, so that it cannot commit if the caller catches the error.
	 * A try that meets a lock conflict throws ConflictError, and `retry()` repeats the block.
	 */
	async tcc(url: string, data?: unknown, options: api.TccOptions = {}): Promise<unknown> {
		const xid = requireXid('tcc');
		// The coordinator would commit in spite of a failed try, or of a branch that never got one.
		const attempt = async () => {
			const branch = await this.#register(xid, 'change', { mode: 'TCC', confirm: url, cancel: url, data, ...options });
			return callTry(url, xid, branch, data, options);
		};
		return tracked('a try is still in flight', () => this.#rollbackOnError(xid, attempt));
	}

	/** Starts a saga. A saga that was compensated is a result, not an error: check `run.status`. */
	async startSaga(start: api.SagaStart): Promise<api.SagaState & { existed: boolean }> {
		checkIndependentCall('startSaga()', 'startSagaOnCommit()');
		return this.#create({ action: 'start of a saga', path: 'sagas', effect: 'change' }, start);
	}

	/**
	 * Starts a saga if and only if the caller's global transaction commits. Find the run by its business key.
	 *
	 * @throws RejectedError if the coordinator would refuse this start now.
	 */
	async startSagaOnCommit({ headers, refused, signal, ...start }: api.SagaStartOnCommit): Promise<void> {
		requireXid('startSagaOnCommit');
		const data = { application: this.#application, ...snakeCase(start) };
		await this.send({ to: 'sagas:start', data, headers, refused }, { signal });
	}

	async saga(xid: string, { signal }: api.CallOptions = {}): Promise<api.SagaState> {
		return this.#transport.request({
			action: `query of ${xid}`,
			path: pathOf('sagas', xid),
			effect: 'none',
			xid,
			signal,
		});
	}

	/** Completes a saga's waiting step, also before the saga reaches it. It is safe to repeat. */
	async completeStep(step: api.WaitingStep, result?: unknown, options: api.AnswerOptions = {}): Promise<void> {
		await this.#answer('complete', step, { result }, options);
	}

	/** Refuses a saga's waiting step with the error name `error`. It is safe to repeat. */
	async refuseStep(step: api.WaitingStep, error: string, options: api.AnswerOptions = {}): Promise<void> {
		await this.#answer('refuse', step, { error }, options);
	}

	/**
	 * Completes a saga's waiting step if and only if the caller's global transaction commits.
	 *
	 * @throws RejectedError if the saga would refuse this answer now.
	 */
	async completeStepOnCommit(step: api.WaitingStep, result?: unknown, options: api.AnswerOptions = {}): Promise<void> {
		await this.#answerOnCommit('complete', { ...snakeCase(step), result }, options);
	}

	/**
	 * Refuses a saga's waiting step if and only if the caller's global transaction commits.
	 *
	 * @throws RejectedError if the saga would refuse this answer now.
	 */
	async refuseStepOnCommit(step: api.WaitingStep, error: string, options: api.AnswerOptions = {}): Promise<void> {
		await this.#answerOnCommit('refuse', { ...snakeCase(step), error }, options);
	}

	#answerOnCommit(verb: string, answer: object, { signal, reason }: api.AnswerOptions): Promise<void> {
		requireXid(`${verb}StepOnCommit`);
		return this.send({ to: `sagas:${verb}`, data: { ...answer, reason } }, { signal });
	}

	#answer(
		verb: string,
		step: api.WaitingStep,
		answer: object,
		{ signal, reason }: api.AnswerOptions,
	): Promise<unknown> {
		checkIndependentCall(`${verb}Step()`, `${verb}StepOnCommit()`);
		const { xid, ...address } = { xid: undefined, ...step };
		const path = `${xid === undefined ? 'sagas' : pathOf('sagas', xid)}/${verb}`;
		const body = { ...snakeCase(address), ...answer, reason };
		return this.#transport.request({
			action: `answer to step ${JSON.stringify(step.step)}`,
			path,
			body,
			effect: 'change',
			xid,
			signal,
		});
	}

	/** Cancels a delayed message. Throws RejectedError if it is too late. It is safe to repeat. */
	async cancelMessage(xid: string, { signal, why, remaining }: api.CancelOptions = {}): Promise<void> {
		checkIndependentCall('cancelMessage()');
		const body = { why, ...(remaining && { remaining }) };
		await this.#transport.request({
			action: `cancel of ${xid}`,
			path: `${pathOf('messages', xid)}/cancel`,
			body,
			effect: 'change',
			xid,
			signal,
		});
	}

	/** Sends a message that is tied to no transaction, and returns its xid. */
	async publish(name: string, deliveries: readonly api.Delivery[], options: api.PublishOptions = {}): Promise<string> {
		checkIndependentCall('publish()');
		const message = { name, submit: true, deliveries: deliveries.map(snakeCase), ...options };
		const action = `sending of message ${JSON.stringify(name)}`;
		const { xid, status } = await this.#create({ action, path: 'messages', effect: 'change' }, message);
		if (status.includes('Rollback'))
			throw new RolledBackError(`message ${xid}, which has this idempotency key, was cancelled`, {
				xid,
				transactionStatus: status,
			});
		return xid;
	}

	/** Adds a delivery to the caller's global transaction. It is sent only if that transaction commits. */
	async send(delivery: api.Delivery, { signal }: api.CallOptions = {}): Promise<void> {
		const xid = requireXid('send');
		try {
			await tracked('the registration of a branch is still in flight', () =>
				this.#register(xid, 'change', { mode: 'MSG', ...delivery, signal }),
			);
		} catch (error) {
			// The delivery may exist, so a caller that catches the error must not commit.
			if (error instanceof UnknownOutcomeError) await this.#abandon(xid, error);
			throw error;
		}
	}

	/**
	 * Runs `work` in a local transaction, and sends the message if and only if that transaction commits.
	 *
	 * @throws UnknownOutcomeError if the local COMMIT failed. The check-back then sends or drops the message.
	 */
	async sendOnCommit<Connection, T>(
		barrier: Barrier<Connection>,
		message: api.LocalMessage,
		work: (connection: Connection, message: api.PreparedMessage) => T | PromiseLike<T>,
	): Promise<T> {
		checkIndependentCall('sendOnCommit()');
		const { deliveries = [], ...options } = message;
		const { xid } = await this.#create(
			{ action: `preparation of message ${JSON.stringify(message.name)}`, path: 'messages', effect: 'none' },
			{ ...options, submit: false, deliveries: deliveries.length ? deliveries.map(snakeCase) : undefined },
		);
		const post = (step: string) =>
			this.#transport.request({
				action: `${step} of ${xid}`,
				path: `${pathOf('messages', xid)}/${step}`,
				body: {},
				effect: 'none',
				xid,
			});
		let keyed = deliveries.some((delivery) => delivery.key !== undefined);
		const additions: Promise<void>[] = [];
		const add = (delivery: api.Delivery) => {
			keyed ||= delivery.key !== undefined;
			const addition = this.#register(xid, 'none', { mode: 'MSG', ...delivery }).then(() => undefined);
			additions.push(addition);
			return addition;
		};
		let result: T;
		try {
			const outcome = await barrier.run(
				{ transType: 'msg', gid: xid, branchId: '00', op: 'msg' },
				async (connection) => {
					const value = await work(connection, { xid, add });
					// A delivery that could not be added stops the commit, even if `work` ignored the error.
					await Promise.all(additions);
					if (keyed) await post('reserve');
					return value;
				},
			);
			if (outcome.verdict !== 'run')
				throw new RolledBackError(`message ${xid} timed out before its local transaction began; run it again`, { xid });
			result = outcome.result;
		} catch (error) {
			if (!(error instanceof CommitError)) await post('abort').catch(warn);
			throw error;
		}
		// The work is committed. If the submit fails, the check-back sends the message.
		await post('submit').catch(warn);
		return result;
	}

	async #rollbackOnError<T>(xid: string, work: () => Promise<T>): Promise<T> {
		try {
			return await work();
		} catch (error) {
			throw await this.#abandon(xid, error);
		}
	}

	/** Rolls back because of `error`, and returns the error to throw. */
	async #abandon(xid: string, error: unknown): Promise<unknown> {
		const block = openBlocks.get(xid);
		if (block) block.failed = true;
		noteError(currentScope(), error);
		// The error's message may hold the user's data, so the history gets only its type.
		const why = error instanceof Error ? error.constructor.name || 'Error' : typeof error;
		const state = await this.rollback(xid, { why, waitMs: 3000 }).catch(warn);
		const scope = currentScope();
		if (!state && scope?.xid === xid)
			scope.lost ??= new Error('a part of the transaction failed, and so did the rollback request');
		if (block) block.undone = state?.finished === true && !('ended' in state);
		return state?.hung ? markHung(error, `the rollback of ${xid} is hung; see \`treaty tx show ${xid}\``) : error;
	}

	/** Is `#abandon()` for a driver's error, which it reports as the cause of a ConflictError or a RolledBackError if it can. */
	async #abandonAfterStatement(block: Scope, cause: Error): Promise<unknown> {
		const { xid } = block;
		const readStatus = () =>
			this.status(xid, { signal: AbortSignal.timeout(STATUS_MS) }).then(
				({ status }) => status,
				(error: unknown) => (hasNoRecord(error, xid) ? NO_RECORD : ''),
			);
		// After the block's own rollback, the status would not tell why a statement was refused.
		const status = mayMeanRollback(cause) ? await readStatus() : '';
		await this.#abandon(xid, cause);
		// A repeat would apply the work twice if other code has committed the xid.
		if (isConflict(cause) && (block.undone || !(await readStatus()).includes('Commit'))) {
			const message = `${xid} has failed with a lock conflict; run the transaction again: ${String(cause.message).split('\n')[0]}`;
			return new ConflictError(message, { xid, code: 'lock_conflict', cause });
		}
		if (status === NO_RECORD) return lost(xid, cause);
		if (!status.includes('Rollback')) return cause;
		const fate = status.startsWith('Timeout') ? 'timed out, and was rolled back' : 'was rolled back';
		const message = `${xid} ${fate} before its function ended, so a statement was refused; begin a new transaction`;
		return new RolledBackError(message, { xid, transactionStatus: status, cause });
	}

	/** Sends a request that begins something, with one idempotency key for all attempts. */
	#create<T extends api.TransactionState>(
		request: Pick<ApiRequest, 'action' | 'path' | 'effect'>,
		options: api.PublishOptions & Record<string, unknown>,
	): Promise<T> {
		// Only a saga's business key makes its start idempotent.
		const keyed = request.path === 'sagas' && options.businessKey !== undefined;
		const { signal, idempotencyKey = keyed ? undefined : resendKey(), ...members } = options;
		const body = { application: this.#application, ...snakeCase(members) };
		return this.#transport.request({ ...request, body, idempotencyKey, signal, waitMs: options.waitMs });
	}

	async #register(
		xid: string,
		effect: ApiRequest['effect'],
		branch: api.TccOptions & Record<string, unknown>,
	): Promise<string> {
		const { signal, ...members } = branch;
		const scope = currentScope();
		if (scope?.xid === xid) await scope.execution?.claim(this.#transport).opened;
		const registered = await this.#transport.request<api.TransactionState & { branch: string }>({
			action: `registration of a branch in ${xid}`,
			path: `${pathOf('transactions', xid)}/branches`,
			body: snakeCase(members),
			idempotencyKey: resendKey(),
			waitMs: branch.lockWaitMs,
			effect,
			xid,
			signal,
		});
		return registered.branch;
	}
}

/** Calls try in the form in which the coordinator calls confirm and cancel. */
async function callTry(
	url: string,
	xid: string,
	branch: string,
	data: unknown,
	options: api.TccOptions,
): Promise<unknown> {
	const query = new URLSearchParams({ gid: xid, trans_type: 'tcc', branch_id: branch, op: 'try' });
	const unknown = (why: string, details: object) =>
		new UnknownOutcomeError(
			`the outcome of try at ${new URL(url).origin} is unknown (${why}), so ${xid} must roll back`,
			{ xid, ...details },
		);
	const controller = new AbortController();
	const abort = () => controller.abort();
	const timeoutMs = options.timeoutMs ?? 30_000;
	const timer = setTimeout(abort, timeoutMs);
	options.signal?.addEventListener('abort', abort);
	const hasBody = data !== undefined && data !== null;
	let response: Response;
	let text: string;
	try {
		options.signal?.throwIfAborted();
		// The application may have made xidFetch() the global fetch.
		response = await outside(() =>
			fetch(`${url}${url.includes('?') ? '&' : '?'}${query.toString()}`, {
				method: 'POST',
				headers: {
					...options.headers,
					...(hasBody && { 'Content-Type': 'application/json' }),
					'Idempotency-Key': `${xid}/${branch}/try`,
					[TIMEOUT_HEADER]: String(Math.ceil(timeoutMs)),
					TX_XID: xid,
					'TX-XID': xid,
				},
				body: hasBody ? stringifyJson(data) : null,
				redirect: 'manual',
				signal: controller.signal,
			}),
		);
		text = await response.text();
	} catch (cause) {
		throw unknown('no response', { cause });
	} finally {
		clearTimeout(timer);
		options.signal?.removeEventListener('abort', abort);
	}
	if (response.status === 409) {
		const refusal = parseObject(text);
		throw new RefusedError(asString(refusal?.['error']) ?? 'refused', asString(refusal?.['message']), {
			xid,
			httpStatus: 409,
		});
	}
	if (response.status >= 400 && parseObject(text)?.['conflict'] === true) {
		const httpStatus = response.status;
		const scope = currentScope();
		if (scope) scope.conflicted = scope.calleeConflicted = true;
		const message = `try of ${xid} at ${new URL(url).origin} met a lock conflict; run the transaction again`;
		throw new ConflictError(message, { xid, code: 'lock_conflict', httpStatus });
	}
	if (!response.ok) throw unknown(`HTTP ${response.status}`, { httpStatus: response.status });
	if (response.headers.get(RECEIPT_HEADER) !== PARTICIPANT_RECEIPT) {
		const { origin, pathname } = new URL(url);
		const advice = `${MISSING_ADVICE} and, for its confirm and cancel, in treatyd's no_receipt_targets`;
		if (givesReceipts(origin + pathname))
			throw unknown(`POST ${origin}${pathname} succeeded without a receipt: ${advice}`, {
				code: 'no_receipt',
				httpStatus: response.status,
			});
	}
	try {
		return parseJson(text);
	} catch {
		return undefined; // a participant need not respond with JSON
	}
}
