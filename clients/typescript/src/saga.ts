// Sagas as code. Each call of the coordinator is one pass through the saga's function. A pass replays the journal,
// runs or undoes at most one step, and stops at the next one. docs/reference/saga-language.md has the calls.
import { AsyncLocalStorage } from 'node:async_hooks';
import { isDeepStrictEqual } from 'node:util';
import { type Barrier, type BarrierKey, type BarrierTransaction, diagnosis, diagnosisCode } from './barrier.js';
import { outside } from './context.js';
import { isRefusalSubclass, RefusedError } from './errors.js';
import { parseJson, stringifyJson } from './json.js';
import {
	CallError,
	errorType,
	NotStarted,
	parseKey,
	type ParticipantOptions,
	readData,
	type RequestHandler,
	serve,
	untilAborted,
} from './participant.js';

export interface StepCall {
	xid: string;
	/** The same in every attempt and in the undo. Pass it to outside services as the idempotency key. */
	key: string;
}

export interface ActionCall extends StepCall {
	/** Aborts at the step's `timeoutMs`. Pass it to `fetch()` and the like. */
	signal: AbortSignal;
}

/**
 * An action that is not `completed` may still have reached an outside service. The undo's local transaction
 * is then rolled back, as the action's was.
 */
export type UndoCall<Result> = StepCall &
	({ completed: true; result: Result } | { completed: false; result: undefined });

/** A `harmless` step needs no undo, and does not suspend the deadline. */
export type StepOptions<Connection, Result> = (
	| { undo?: (connection: Connection, step: UndoCall<Result>) => unknown; pointOfNoReturn?: false; harmless?: false }
	| { undo?: never; pointOfNoReturn: true; harmless?: false }
	| { undo?: never; pointOfNoReturn?: false; harmless: boolean }
) & {
	/** JSON that tells the steps of a loop apart. A replay compares it. */
	argument?: unknown;
	/** After this time an attempt is rolled back, and gives up its connection. */
	timeoutMs?: number | undefined;
	/** After so many, the step throws RefusedError with the code `attempts_exhausted`, and its undo still runs. */
	maxAttempts?: number | undefined;
};

export interface WaitStepOptions<Connection> {
	timeoutMs: number;
	/** Runs with the result of `completeStep()` if the saga fails afterwards. */
	undo?: ((connection: Connection, step: StepCall & { result: unknown }) => unknown) | undefined;
}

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
		action: (connection: Connection, step: ActionCall) => Result | PromiseLike<Result>,
		options?: StepOptions<Connection, Result>,
	): Promise<Result>;
	/** Pauses the saga. No process has to stay alive meanwhile. */
	sleep(name: string, ms: number): Promise<void>;
	/** Returns the result of `completeStep()`. Throws RefusedError after `refuseStep()`, or with the code `timeout`. */
	wait(name: string, options: WaitStepOptions<Connection>): Promise<unknown>;
}

export interface SagaFunction<Connection> {
	/** The handler that the coordinator calls. Mount it like a participant. */
	handler(barrier: Barrier<Connection>, options?: Omit<ParticipantOptions, 'requireTry'>): RequestHandler;
	/** The definition for `startSaga()`, given the handler's URL. */
	at(url: string): { name: string; code: string };
	/**
	 * For tests: rejects unless this code can replay a stored run. No action or undo runs.
	 * `stored` is the output of `treaty saga show --json`, or the result of `saga()`.
	 */
	replay(stored: string | object): Promise<void>;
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
	argument?: unknown;
	harmless?: true;
	timeout_ms?: number;
	max_attempts?: number;
}

interface PassRequest {
	saga: string;
	version: number | null;
	input: unknown;
	journal: Entry[];
	step?: Entry;
	round?: number;
	strict?: boolean;
	poll?: boolean;
	give_up?: string;
}

interface StoredRun {
	machine: string;
	status: string;
	data: Record<string, unknown>;
	code_version?: number;
	journal?: Entry[];
}

const ACTIONS = ['step', 'undoable', 'pivot'];
/** Node fires a longer timer at once. */
const TIMER_MAX_MS = 2 ** 31 - 1;
/** A call waits for the pool for half of the step's timeout, within these bounds. */
const POOL_WAIT_MIN_MS = 500;
const POOL_WAIT_MAX_MS = 5000;

const inAction = new AsyncLocalStorage<object>();
const unsettled = () => new Promise<never>(() => undefined);
const codeChanged = (why: string) => new CallError(`${why}; deploy code that can replay this run`, 500, 'CodeChanged');
const refusalName = ({ code = '' }: RefusedError) => code || 'Refused';

/** Tells whether an object keeps its content from JSON: in internal slots, as a Promise does, or behind getters. */
function isOpaque(item: object): boolean {
	if (item instanceof Map || item instanceof Set || ArrayBuffer.isView(item)) return true;
	if (Array.isArray(item) || Object.keys(item).length > 0) return false;
	const inherited = Object.entries(Object.getOwnPropertyDescriptors(Reflect.getPrototypeOf(item) ?? {}));
	return (
		Object.prototype.toString.call(item) !== '[object Object]' ||
		inherited.some(([name, member]) => name !== '__proto__' && 'get' in member)
	);
}

/** Rejects a value that the undo and the later steps would receive as `{}` or null. */
function toJson(what: string, value: unknown): string {
	return stringifyJson(value, (item) => {
		if (typeof item === 'number' ? !Number.isFinite(item) : typeof item === 'object' && item && isOpaque(item)) {
			const name = typeof item === 'number' ? item : `an instance of ${(item as object).constructor.name}`;
			throw diagnosis(
				new TypeError(`${what} is stored as JSON, which cannot hold ${name}; convert the value, or leave it out`),
				'NotJSON',
			);
		}
	});
}

function stepPlan<Connection, Result>(name: string, options: StepOptions<Connection, Result>): Entry {
	const { undo, pointOfNoReturn, harmless, argument, timeoutMs, maxAttempts } = options;
	if ([undo, pointOfNoReturn, harmless].filter(Boolean).length > 1)
		throw diagnosis(new TypeError(`step "${name}" can have only one of undo, pointOfNoReturn and harmless`), 'BadStep');
	const plan: Entry = { kind: pointOfNoReturn ? 'pivot' : undo ? 'undoable' : 'step', name };
	if (harmless) plan.harmless = true;
	if (argument !== undefined)
		[plan.argument] = parseJson(toJson(`the argument of step "${name}"`, [argument])) as unknown[];
	if (timeoutMs !== undefined) plan.timeout_ms = Math.ceil(timeoutMs);
	if (maxAttempts !== undefined) plan.max_attempts = maxAttempts;
	if (![plan.timeout_ms ?? 1, plan.max_attempts ?? 1].every((limit) => Number.isSafeInteger(limit) && limit > 0))
		throw diagnosis(
			new RangeError(`step "${name}" needs a positive timeoutMs, and a positive integer as maxAttempts`),
			'BadStep',
		);
	return plan;
}

async function storedOutcome<Connection>(tx: BarrierTransaction<Connection>, op: string): Promise<string> {
	const stored = await tx.loadResult(op);
	if (stored === undefined) throw diagnosis(new Error('the step was compensated, or its result was purged'));
	return stored;
}

/** What a pass needs of its surroundings. Without a barrier, it only replays. */
interface PassHost<Connection> {
	barrier: Barrier<Connection> | undefined;
	strict: boolean | undefined;
	respond: (json: string) => void;
	fail: (error: unknown) => void;
	report: (error: unknown) => void;
}

class Pass<Connection> implements SagaRun<Connection> {
	readonly xid: string;
	readonly #entries: Entry[];
	/** How often each step without an argument was reached, by its kind and name. */
	readonly #unnamed = new Map<string, number>();
	/** Each round of attempts stores its own outcome, so that the refusal of an earlier one stays a fence. */
	readonly #outcomeOp: string;
	readonly #began = performance.now();
	/** This call has started the action, or found that its attempt is over. */
	attempted = false;
	#position = 0;
	#busy = false;
	#undoing = false;
	#ended = false;
	/** The function returned before any step ended the pass. */
	#returned = false;
	#result: unknown;

	constructor(
		private readonly host: PassHost<Connection>,
		private readonly key: BarrierKey,
		private readonly request: PassRequest,
		readonly version: number,
	) {
		this.xid = key.gid;
		this.#outcomeOp = request.round ? `action-${request.round}` : 'action';
		this.#entries = request.step ? [...request.journal, request.step] : request.journal;
	}

	async step<Result>(
		name: string,
		action: (connection: Connection, step: ActionCall) => Result | PromiseLike<Result>,
		options: StepOptions<Connection, Result> = {},
	): Promise<Result> {
		let plan: Entry;
		try {
			plan = stepPlan(name, options);
		} catch (error) {
			return this.stop(error);
		}
		return this.#outcome(plan, action, options.undo) as Promise<Result>;
	}

	async sleep(name: string, ms: number): Promise<void> {
		await this.#outcome({ kind: 'sleep', name, ms: Math.max(0, Math.ceil(ms)) });
	}

	wait(name: string, { timeoutMs, undo }: WaitStepOptions<Connection>): Promise<unknown> {
		const plan = { kind: undo ? 'undoable_wait' : 'wait', name, ms: Math.max(0, Math.ceil(timeoutMs)) };
		return this.#outcome(plan, undefined, undo);
	}

	/** Ends the pass with an error, unless it has ended already, or the undo will end it. */
	stop(error: unknown): Promise<never> {
		if (!this.#undoing) {
			this.#ended = true;
			this.host.fail(error);
		}
		return unsettled();
	}

	/** Names the answer that the function has just received, if any. The coordinator lets it be corrected. */
	blame(why: string): CallError {
		const last = this.#position === this.#entries.length && !this.request.step ? this.#entries.at(-1) : undefined;
		if (!last || !['wait', 'undoable_wait'].includes(last.kind) || last.error !== undefined)
			return new CallError(why, 500, 'internal');
		const remedy = `the code cannot read the answer to step "${last.name}", so answer it again to correct it`;
		return new CallError(`${remedy}: ${why}`, 500, 'BadAnswer');
	}

	/** Returns the plan's entry, if the pass goes on. Past the last entry, the plan is the response. */
	reach(plan: Entry): Entry | undefined {
		const { kind, name } = plan;
		if (this.#returned)
			this.host.report(
				new Error(`saga ${this.xid}: step "${name}" never runs, because the function has returned; await each step`),
			);
		if (this.#ended || this.#undoing) return undefined;
		this.#returned = kind === 'done';
		const entry = this.#entries[this.#position++];
		const count = ACTIONS.includes(kind) && !('argument' in plan) ? (this.#unnamed.get(`${kind} ${name}`) ?? 0) + 1 : 0;
		if (count) this.#unnamed.set(`${kind} ${name}`, count);
		if (this.#busy) {
			const what = kind === 'done' || kind === 'fail' ? 'the function ends' : `step "${name}" starts`;
			const rule =
				'steps run one at a time: await each one, without Promise.all(), and limit one with its timeoutMs option';
			void this.stop(diagnosis(new Error(`${what} while another step is running; ${rule}`), 'ConcurrentSteps'));
		} else if (!entry) {
			this.#announce(plan, count);
		} else if (entry.kind !== kind || entry.name !== name) {
			void this.stop(
				codeChanged(
					`step ${this.#position} was "${entry.name}" (${entry.kind}), but the code now reaches "${name}" (${kind})`,
				),
			);
		} else if ('argument' in entry && !isDeepStrictEqual(entry.argument, plan.argument)) {
			void this.stop(
				codeChanged(`step ${this.#position}, "${name}", had another argument; a loop needs a fixed order`),
			);
		} else {
			// Steps that overlap are no reason to withhold an undo.
			this.#busy = this.key.op === 'action';
			this.#undoing = !this.#busy && entry === this.request.step;
			return entry;
		}
		return undefined;
	}

	/** `count` says how many steps without an argument have this name. */
	#announce(plan: Entry, count: number): void {
		const repeats = `step "${plan.name}" repeats without an argument, so a replay in another order would take one step for another; give each an argument`;
		if (count > 1 && (this.host.strict ?? this.request.strict))
			return void this.stop(diagnosis(new Error(repeats), 'RepeatedStep'));
		if (count === 2) process.emitWarning(`saga ${this.xid}: ${repeats}`, 'TreatyWarning');
		const json = stringifyJson({ result: this.#result, next: { ...plan, version: this.version } });
		// Staying busy for one turn of the event loop exposes a Promise.all() before any of its steps runs.
		this.#busy = true;
		this.#ended = plan.kind === 'done' || plan.kind === 'fail';
		setImmediate(() => {
			this.#ended = true;
			this.host.respond(json);
		});
	}

	async #outcome<Result>(
		plan: Entry,
		action?: (connection: Connection, step: ActionCall) => unknown,
		undo?: (connection: Connection, step: UndoCall<Result>) => unknown,
	): Promise<unknown> {
		const entry = this.reach(plan);
		await new Promise(setImmediate); // likewise
		if (!entry || this.#ended) return unsettled();
		if (entry !== this.request.step) {
			this.#busy = false;
			if (entry.error !== undefined) throw new RefusedError(entry.error, entry.message, { xid: this.xid });
			return entry.result;
		}
		const { barrier } = this.host;
		const call = { xid: this.xid, key: `${this.xid}/${this.key.branchId}` };
		// The function sees only outcomes that a replay will see too.
		try {
			if (barrier && !(await barrier.hasResults()))
				throw diagnosis(new Error("a saga as code needs the barrier's result table"));
			if (barrier && this.#undoing) {
				await this.#undo(barrier, entry, (connection, result) =>
					undo?.(connection, { ...call, completed: result !== undefined, result } as UndoCall<Result>),
				);
			} else if (barrier) {
				if (!action) throw diagnosis(new Error(`step "${plan.name}" has no action`));
				const stored = await this.#act(barrier, plan, (connection, signal) => action(connection, { ...call, signal }));
				const outcome = parseJson(stored) as Outcome;
				if (outcome.error !== undefined) throw new RefusedError(outcome.error, outcome.message);
				this.#result = (parseJson(stored) as Outcome).result; // a copy, since the function may change its own
				this.#busy = false;
				return outcome.result;
			}
			this.host.respond('{}');
		} catch (error) {
			this.host.fail(error);
		}
		this.#ended = true;
		return unsettled();
	}

	/** Stores the refusal, unless the step has an outcome. An attempt that still runs can then not commit. */
	#refuse(barrier: Barrier<Connection>, error: string, message: string): Promise<string> {
		return barrier.transact(this.key, async (tx) => {
			await tx.insertResult(stringifyJson({ error, message }), this.#outcomeOp);
			return storedOutcome(tx, this.#outcomeOp);
		});
	}

	/** In a transaction of its own, because InnoDB's gap lock would deadlock two steps. */
	#load(barrier: Barrier<Connection>, timeoutMs: number): Promise<string | undefined> {
		return new Promise((resolve, reject) => {
			const why =
				"the barrier's pool gave no connection in time: steps that hang may hold them all, or the database is down";
			const waitMs = Math.min(Math.max(timeoutMs / 2, POOL_WAIT_MIN_MS), POOL_WAIT_MAX_MS);
			const timer = setTimeout(() => reject(diagnosis(new Error(why), 'NoConnection')), waitMs).unref();
			const load = (tx: BarrierTransaction<Connection>) => {
				clearTimeout(timer);
				return tx.loadResult(this.#outcomeOp);
			};
			barrier.transact(this.key, load).then(resolve, reject);
		});
	}

	/** Returns the step's stored outcome. The result table's primary key admits only one. */
	async #act(
		barrier: Barrier<Connection>,
		plan: Entry,
		action: (connection: Connection, signal: AbortSignal) => unknown,
	): Promise<string> {
		const { name, timeout_ms: timeoutMs = Infinity } = plan;
		const stored = await this.#load(barrier, timeoutMs);
		if (stored !== undefined) return stored;
		if (this.request.give_up !== undefined)
			return this.#refuse(
				barrier,
				'attempts_exhausted',
				`step "${name}" has used up its attempts: ${this.request.give_up}`,
			);
		const timedOut = () =>
			diagnosis(new Error(`step "${name}" has exceeded its timeout, and is rolled back`), 'StepTimeout');
		const timeLeft = () => {
			const ms = Math.ceil(this.#began + timeoutMs - performance.now());
			if (ms <= 0) throw timedOut();
			return ms;
		};
		let running: Promise<unknown> | undefined;
		try {
			return await barrier.transact(this.key, async (tx) => {
				if ((await tx.enterAlone()) !== 'run') return storedOutcome(tx, this.#outcomeOp);
				if (this.#ended) throw new Error('the call has been answered as not started');
				const ms = timeLeft();
				this.attempted = true;
				if (this.request.poll)
					throw diagnosis(new Error("the attempt has ended without a result; see the participant's log"));
				const signal = ms <= TIMER_MAX_MS ? AbortSignal.timeout(ms) : new AbortController().signal;
				// An action that ignores the signal loses its connection, which refuses its further statements.
				const result = await untilAborted(signal, timedOut, () => {
					const acting = Promise.try(action, tx.connection, signal);
					running = acting.catch(() => undefined);
					return acting;
				});
				timeLeft(); // the action may have blocked the timer
				const outcome = `{"result":${toJson("a step's result", result ?? null)}}`;
				await tx.confirmIntact(true);
				if (!(await tx.insertResult(outcome, this.#outcomeOp)))
					throw diagnosis(new Error('this step was refused or given up while the attempt ran'));
				return outcome;
			});
		} catch (error) {
			await running; // the next attempt and the undo wait for this call
			if (!(error instanceof RefusedError)) throw error;
			if (isRefusalSubclass(error)) {
				const why = `an action threw ${error.constructor.name}, but a replay cannot restore a subclass of RefusedError`;
				throw new CallError(`${why}; throw RefusedError itself, and compare its code`, 500, 'RefusalSubclass');
			}
			return this.#refuse(barrier, refusalName(error), error.message);
		}
	}

	async #undo(
		barrier: Barrier<Connection>,
		{ result }: Outcome,
		undo: (connection: Connection, result: unknown) => unknown,
	): Promise<void> {
		if (result === undefined) {
			await barrier.transact({ ...this.key, op: 'action' }, async (tx) => {
				await tx.claim(() => tx.insert('action', 'compensate')); // fences a late action
				if ((await tx.reason()) === 'action')
					({ result } = parseJson(await storedOutcome(tx, this.#outcomeOp)) as Outcome);
			});
		}
		await barrier.transact(this.key, async (tx) => {
			if ((await tx.enterAlone()) === 'duplicate') return;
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
		if (inAction.getStore() === pass)
			throw diagnosis(new Error('an action or undo cannot start a step, sleep or wait'), 'ConcurrentSteps');
		return inAction.run(pass, call);
	};
	return {
		xid: pass.xid,
		version: pass.version,
		step: (name, action, options) => unlessInAction(() => pass.step(name, action, options)),
		sleep: (name, ms) => unlessInAction(() => pass.sleep(name, ms)),
		wait: (name, options) => unlessInAction(() => pass.wait(name, options)),
	};
}

/**
 * Makes a function a saga. It is replayed from its start at every step, so the code between steps must be
 * deterministic and free of effects. `Input` is the caller's promise about the input, and is not checked.
 * A step's name that repeats without an argument is an error. It is only a warning with `strict: false`,
 * and by default in a run whose definition treatyd 0.9.0 or older has stored.
 */
export function defineSaga<Connection, Input = unknown>(
	{ name, version = 1, strict }: { name: string; version?: number; strict?: boolean },
	code: (saga: SagaRun<Connection>, input: Input) => Promise<unknown>,
): SagaFunction<Connection> {
	if (!Number.isInteger(version) || version < 1)
		throw new RangeError("a saga's version must be an integer of at least 1");
	const run = async (pass: Pass<Connection>, input: Input) => {
		try {
			pass.reach({ kind: 'done', name: '', result: await code(guardActions(pass), input) });
		} catch (error) {
			if (!(error instanceof RefusedError)) throw error;
			pass.reach({ kind: 'fail', name: refusalName(error), message: error.message });
		}
	};
	const runPass = (
		barrier: Barrier<Connection> | undefined,
		key: BarrierKey,
		request: PassRequest,
		report: (error: unknown) => void,
	) =>
		new Promise<string>((respond, reject: (error: unknown) => void) => {
			const began = request.version ?? version;
			const fail = (cause: unknown) =>
				reject(barrier && key.op === 'action' && !pass.attempted ? new NotStarted('', { cause }) : cause);
			const pass: Pass<Connection> = new Pass({ barrier, strict, respond, fail, report }, key, request, began);
			if (request.saga !== name || began > version)
				return fail(
					codeChanged(
						`the run is "${request.saga}" version ${began}, but this URL serves "${name}" version ${version}`,
					),
				);
			outside(() => run(pass, request.input as Input)).catch((error: unknown) => {
				if (!barrier || diagnosisCode(error)) return pass.stop(error);
				void pass.stop(
					pass.blame(
						`the saga's function failed with ${errorType(error)} outside its steps; see the participant's log`,
					),
				);
				return report(error);
			});
		});
	return {
		at: (url) => ({ name, code: url }),
		handler: (barrier, options = {}) =>
			serve('web.saga()', options, async (http, alone) => {
				const key = parseKey(http, 'POST');
				const request = (await readData(http, options.maxBodyBytes ?? 1 << 20)) as PassRequest | null | undefined;
				if (!Array.isArray(request?.journal) || !(key.op === 'action' || (key.op === 'compensate' && request.step)))
					throw new CallError('this URL serves only a saga as code');
				const pass = () => runPass(barrier, key, request, options.onError ?? console.error);
				// Giving up overtakes an attempt that hangs.
				return request.give_up === undefined ? alone(key, pass) : pass();
			}),
		async replay(stored) {
			// A copy, since the function may change its input and its results.
			const document = parseJson(typeof stored === 'string' ? stored : stringifyJson(stored)) as StoredRun & {
				xid?: string;
				run?: StoredRun | null;
			};
			const { machine, status, data, journal, code_version: began = null } = document.run ?? document;
			if (!journal) throw new Error('the stored run has no journal, so it is no saga as code');
			if (status === 'succeeded') delete data['result'];
			const request: PassRequest = { saga: machine, version: began, input: data, journal };
			const last = journal.at(-1);
			if (last && !('result' in last || 'error' in last)) Object.assign(request, { step: journal.pop() });
			const key = { transType: 'saga', gid: document.xid ?? 'replay', branchId: '0', op: 'action' };
			await runPass(undefined, key, request, console.error).catch((cause: unknown) => {
				throw new Error(`saga ${name} cannot replay ${document.xid ?? 'the run'}: ${String(cause)}`, { cause });
			});
		},
	};
}
