// Sagas as code. Each call of the coordinator is one pass through the saga's function. A pass replays the journal,
// runs or undoes at most one step, and stops at the next one. docs/reference/saga-language.md has the calls.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Barrier, BarrierKey, BarrierTransaction } from './barrier.js';
import { outside } from './context.js';
import { RefusedError } from './errors.js';
import { parseJson, stringifyJson } from './json.js';
import { CallError, parseKey, type ParticipantOptions, readData, type RequestHandler, serve } from './participant.js';

export interface StepCall {
	xid: string;
	/** The same in every attempt and in the undo. Pass it to outside services as the idempotency key. */
	key: string;
}

/**
 * An action that is not `completed` may still have reached an outside service. The undo's local transaction
 * is then rolled back, as the action's was.
 */
export type UndoCall<Result> = StepCall & ({ completed: true; result: Result } | { completed: false; result: undefined });

export type StepOptions<Connection, Result> =
	| { undo?: (connection: Connection, step: UndoCall<Result>) => unknown; pointOfNoReturn?: false }
	| { undo?: never; pointOfNoReturn: true };

/** The first argument of a saga's function. A promise stays unsettled where a pass ends, so no `finally` runs there. */
export interface SagaRun<Connection> {
	readonly xid: string;
	/** The version of the code that began the run. */
	readonly version: number;
	/**
	 * Runs `action` in a local transaction, and returns its result as decoded from JSON. The action may throw
	 * RefusedError, which is final and which the saga can catch. After any other error the coordinator retries.
	 */
	step<Result>(
		name: string,
		action: (connection: Connection, step: StepCall) => Result | PromiseLike<Result>,
		options?: StepOptions<Connection, Result>,
	): Promise<Result>;
	/** Pauses the saga. No process has to stay alive meanwhile. */
	sleep(name: string, ms: number): Promise<void>;
	/** Returns the result of `completeStep()`. Throws RefusedError after `refuseStep()`, or with the code `timeout`. */
	wait(name: string, options: { timeoutMs: number }): Promise<unknown>;
}

export interface SagaFunction<Connection> {
	/** The handler that the coordinator calls. Mount it like a participant. */
	handler(barrier: Barrier<Connection>, options?: Omit<ParticipantOptions, 'requireTry'>): RequestHandler;
	/** The definition for `startSaga()`, given the handler's URL. */
	at(url: string): { name: string; code: string };
}

interface Outcome {
	result?: unknown;
	error?: string;
	message?: string;
}

/** A step of the journal, or the plan for the next one. */
interface Entry extends Outcome {
	kind: string;
	name: string;
	ms?: number;
}

interface PassRequest {
	saga: string;
	version: number | null;
	input: unknown;
	journal: Entry[];
	step?: Entry;
}

const inAction = new AsyncLocalStorage<object>();
const unsettled = () => new Promise<never>(() => undefined);
const codeChanged = (why: string) => new CallError(`${why}; deploy code that can replay this run`, 500, 'CodeChanged');
const refusalName = ({ code = '' }: RefusedError) => code || 'Refused';

/** Tells whether an object keeps its content from JSON: in internal slots, as a Promise does, or behind getters. */
function isOpaque(item: object): boolean {
	if (item instanceof Map || item instanceof Set || ArrayBuffer.isView(item)) return true;
	if (Array.isArray(item) || Object.keys(item).length > 0) return false;
	const inherited = Object.entries(Object.getOwnPropertyDescriptors(Reflect.getPrototypeOf(item) ?? {}));
	return Object.prototype.toString.call(item) !== '[object Object]' || inherited.some(([name, member]) => name !== '__proto__' && 'get' in member);
}

/** Rejects a value that the undo and the later steps would receive as `{}` or null. */
function rejectLoss(item: unknown): void {
	if (typeof item === 'number' ? !Number.isFinite(item) : typeof item === 'object' && item && isOpaque(item)) {
		const name = typeof item === 'number' ? item : `an instance of ${(item as object).constructor.name}`;
		throw new TypeError(`a step's result is stored as JSON, which cannot hold ${name}; convert the value, or return nothing`);
	}
}

async function storedOutcome<Connection>(tx: BarrierTransaction<Connection>): Promise<string> {
	const stored = await tx.loadResult();
	if (stored === undefined) throw new Error('the step was compensated, or its result was purged');
	return stored;
}

class Pass<Connection> implements SagaRun<Connection> {
	readonly xid: string;
	readonly #entries: Entry[];
	#position = 0;
	#busy = false;
	#ended = false;
	/** The function returned before any step ended the pass. */
	#returned = false;
	#result: unknown;

	constructor(
		private readonly barrier: Barrier<Connection>,
		private readonly key: BarrierKey,
		private readonly request: PassRequest,
		readonly version: number,
		private readonly respond: (json: string) => void,
		private readonly fail: (error: unknown) => void,
		private readonly report: (error: unknown) => void,
	) {
		this.xid = key.gid;
		this.#entries = request.step ? [...request.journal, request.step] : request.journal;
	}

	async step<Result>(
		name: string,
		action: (connection: Connection, step: StepCall) => Result | PromiseLike<Result>,
		options: StepOptions<Connection, Result> = {},
	): Promise<Result> {
		const undo = options.undo;
		if (undo && options.pointOfNoReturn) return this.stop(new TypeError(`step "${name}" is a point of no return, so it cannot have an undo`));
		const entry = this.reach({ kind: options.pointOfNoReturn ? 'pivot' : undo ? 'undoable' : 'step', name });
		if (!entry || entry !== this.request.step) return this.#replay(entry) as Promise<Result>;
		const call = { xid: this.xid, key: `${this.xid}/${this.key.branchId}` };
		// The function sees only outcomes that a replay will see too.
		try {
			if (!(await this.barrier.hasResults())) throw new Error("a saga as code needs the barrier's result table");
			if (this.key.op === 'action') {
				const stored = await this.#act((connection) => action(connection, call));
				const outcome = parseJson(stored) as Outcome;
				if (outcome.error !== undefined) throw new RefusedError(outcome.error, outcome.message);
				this.#result = (parseJson(stored) as Outcome).result; // a copy, since the function may change its own
				this.#busy = false;
				return outcome.result as Result;
			}
			await this.#undo(entry, (connection, result) => undo?.(connection, { ...call, completed: result !== undefined, result } as UndoCall<Result>));
			this.respond('{}');
		} catch (error) {
			return this.stop(error);
		}
		return unsettled();
	}

	async sleep(name: string, ms: number): Promise<void> {
		await this.#replay(this.reach({ kind: 'sleep', name, ms: Math.max(0, Math.ceil(ms)) }));
	}

	wait(name: string, { timeoutMs }: { timeoutMs: number }): Promise<unknown> {
		return this.#replay(this.reach({ kind: 'wait', name, ms: Math.max(0, Math.ceil(timeoutMs)) }));
	}

	/** Ends the pass with an error, unless it has ended already. */
	stop(error: unknown): Promise<never> {
		this.#ended = true;
		this.fail(error);
		return unsettled();
	}

	/** Returns the plan's entry, unless the pass has ended. Past the last entry, the plan is the response. */
	reach(plan: Entry): Entry | undefined {
		if (this.#returned) this.report(new Error(`saga ${this.xid}: step "${plan.name}" never runs, because the function has returned; await each step`));
		if (this.#ended) return undefined;
		this.#returned = plan.kind === 'done';
		const entry = this.#entries[this.#position++];
		if (this.#busy) {
			this.fail(new Error('steps run one at a time: await each one'));
		} else if (!entry) {
			this.respond(stringifyJson({ result: this.#result, next: { ...plan, version: this.version } }));
		} else if (entry.kind !== plan.kind || entry.name !== plan.name) {
			this.fail(codeChanged(`step ${this.#position} was "${entry.name}" (${entry.kind}), but the code now reaches "${plan.name}" (${plan.kind})`));
		} else {
			this.#busy = true;
			return entry;
		}
		this.#ended = true;
		return undefined;
	}

	async #replay(entry: Entry | undefined): Promise<unknown> {
		// Staying busy for one turn of the event loop exposes a missing await.
		await new Promise(setImmediate);
		if (!entry || this.#ended) return unsettled();
		this.#busy = false;
		if (entry.error !== undefined) throw new RefusedError(entry.error, entry.message, { xid: this.xid });
		return entry.result;
	}

	/** Returns the step's stored outcome. The result table's primary key admits only one. */
	async #act(action: (connection: Connection) => unknown): Promise<string> {
		// In a transaction of its own, because InnoDB's gap lock would deadlock two steps.
		const stored = await this.barrier.transact(this.key, (tx) => tx.loadResult());
		if (stored !== undefined) return stored;
		try {
			return await this.barrier.transact(this.key, async (tx) => {
				if ((await tx.enter()) !== 'run') return storedOutcome(tx);
				const outcome = `{"result":${stringifyJson((await action(tx.connection)) ?? null, rejectLoss)}}`;
				await tx.confirmIntact(true);
				if (!(await tx.insertResult(outcome))) throw new Error('a concurrent attempt has refused this step');
				return outcome;
			});
		} catch (error) {
			if (!(error instanceof RefusedError)) throw error;
			if (error.constructor !== RefusedError) {
				const why = `an action threw ${error.constructor.name}, but a replay cannot restore a subclass of RefusedError`;
				throw new CallError(`${why}; throw RefusedError itself, and compare its code`, 500, 'RefusalSubclass');
			}
			return this.barrier.transact(this.key, async (tx) => {
				await tx.insertResult(stringifyJson({ error: refusalName(error), message: error.message }));
				return storedOutcome(tx);
			});
		}
	}

	async #undo({ result }: Outcome, undo: (connection: Connection, result: unknown) => unknown): Promise<void> {
		if (result === undefined) {
			await this.barrier.transact({ ...this.key, op: 'action' }, async (tx) => {
				await tx.insert('action', 'compensate'); // waits for a running action, and fences a late one
				if ((await tx.reason()) === 'action') ({ result } = parseJson(await storedOutcome(tx)) as Outcome);
			});
		}
		await this.barrier.transact(this.key, async (tx) => {
			if ((await tx.enter()) === 'duplicate') return;
			await undo(tx.connection, result);
			// If the action's writes were rolled back, only outside effects are undone.
			if (result === undefined) tx.rollbackOnly = true;
			else await tx.confirmIntact();
		});
	}
}

/** Makes an action's saga methods throw: an unsettled promise would hold its local transaction open. */
function guardActions<Connection>(pass: Pass<Connection>): SagaRun<Connection> {
	const unlessInAction = <T>(call: () => T): T => {
		if (inAction.getStore() === pass) throw new Error('an action or undo cannot start a step, sleep or wait');
		return call();
	};
	return {
		xid: pass.xid,
		version: pass.version,
		step: (name, action, options) => unlessInAction(() => inAction.run(pass, () => pass.step(name, action, options))),
		sleep: (name, ms) => unlessInAction(() => pass.sleep(name, ms)),
		wait: (name, options) => unlessInAction(() => pass.wait(name, options)),
	};
}

/**
 * Makes a function a saga. It is replayed from its start at every step, so the code between steps must be
 * deterministic and free of effects. `Input` is the caller's promise about the input, and is not checked.
 */
export function defineSaga<Connection, Input = unknown>(
	{ name, version = 1 }: { name: string; version?: number },
	code: (saga: SagaRun<Connection>, input: Input) => Promise<unknown>,
): SagaFunction<Connection> {
	if (!Number.isInteger(version) || version < 1) throw new RangeError("a saga's version must be an integer of at least 1");
	const run = async (pass: Pass<Connection>, input: Input) => {
		try {
			pass.reach({ kind: 'done', name: '', result: await code(guardActions(pass), input) });
		} catch (error) {
			if (!(error instanceof RefusedError)) throw error;
			pass.reach({ kind: 'fail', name: refusalName(error), message: error.message });
		}
	};
	return {
		at: (url) => ({ name, code: url }),
		handler: (barrier, options = {}) =>
			serve(options, async (http) => {
				const key = parseKey(http, 'POST');
				const request = (await readData(http, options.maxBodyBytes ?? 1 << 20)) as PassRequest | null | undefined;
				if (!Array.isArray(request?.journal) || !(key.op === 'action' || (key.op === 'compensate' && request.step)))
					throw new CallError('this URL serves only a saga as code');
				const began = request.version ?? version;
				if (request.saga !== name || began > version)
					throw codeChanged(`the run is "${request.saga}" version ${began}, but this URL serves "${name}" version ${version}`);
				return new Promise((respond, fail) => {
					const pass = new Pass(barrier, key, request, began, respond, fail, options.onError ?? console.error);
					outside(() => run(pass, request.input as Input)).catch((error: unknown) => pass.stop(error));
				});
			}),
	};
}
