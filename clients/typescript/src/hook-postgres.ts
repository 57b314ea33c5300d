// Ties each statement of postgres.js to its caller's xid, by the rules of hook.ts and direct.ts.
//
// The driver pipelines the statements of many callers on one connection, and sends BEGIN and COMMIT out of any hook's
// reach. So each statement gets a reserved connection, and the hook has its own begin() on top of that.
import { readFileSync } from 'node:fs';
import { bindCallback, currentXid } from './context.js';
import { DirectSession, isRealServer, Issued, requireCapture, type Target } from './direct.js';
import {
	hasMethod,
	markHooked,
	requireMembers,
	setStatementFor,
	startStatement,
	transactionGuard,
	unsupportedDriver,
	verbOf,
	WorkTracker,
} from './hook.js';
import { classify } from './pg-text.js';
import {
	driverError,
	type PoolSql,
	PostgresCall,
	PostgresWire,
	type Query,
	reserveOf,
	type Sql,
	textOf,
	valuesOf,
} from './postgres-wire.js';
import { TestSession } from './testing/session.js';
import { inTestMode, isMock } from './testing/stand-in.js';

/** A query whose handler has this member goes there instead of to the driver. */
const ROUTE = Symbol.for('treaty.route');
/** How long a pool remembers whether its role is strict. */
const ROLE_MS = 10_000;
/** The driver's own handlers that have a route. The test mode ignores it. */
const poolHandlers = new WeakSet<object>();
/** In the test mode, by the handler of each reserved connection and of each `begin()`. */
const testSessions = new WeakMap<object, TestSession>();

type Route = (query: Query) => void;
type Work = (sql: Sql) => unknown;

interface Pool extends Target {
	sql: PoolSql;
	reserve(): Promise<Sql>;
	database: string | undefined;
	peer: 'proxy' | 'capture' | undefined;
	role: { strict?: boolean; since: number };
	/** Each resolves when its lease has given the connection back. */
	leases: Set<Promise<void>>;
	/** In version 3, `end()` is waiting for them. */
	isEnding: boolean;
}

/**
 * Makes the `sql` of postgres.js run each statement in its caller's global transaction, or in none. It must
 * connect to PostgreSQL with capture, or to treaty-proxy. Call it before the first query. It returns its argument.
 */
export function hookPostgres<T extends { unsafe: unknown; reserve: unknown; begin: unknown }>(target: T): T {
	if (typeof target !== 'function' || !hasMethod(target, 'reserve') || !hasMethod(target, 'begin')) {
		if (isMock(target)) return target;
		throw new TypeError(
			'hookPostgres() takes the result of postgres(), of version 3.4 or later; for node-pg, use hookPg()',
		);
	}
	const sql = target as unknown as PoolSql;
	const sample = sql.unsafe('');
	installRouting(sql, sample);
	if (!markHooked(sql)) return target;
	const pool: Pool = {
		sql,
		reserve: reserveOf(sql),
		database: sql.options.database,
		peer: undefined,
		role: { since: performance.now() },
		leases: new Set(),
		isEnding: false,
	};
	if (!hasMethod(sql, 'batch')) drainBeforeEnd(pool);

	const route: Route = (query) => {
		if (query.parts)
			return answer(
				query,
				begin(pool, '', (tx) => runBatch(query, Reflect.get(tx.unsafe('').handler, ROUTE) as Route)),
			);
		const lease = new Lease(pool, true);
		lease.issue(query);
		lease.release();
	};
	Reflect.set(sample.handler, ROUTE, route);
	poolHandlers.add(sample.handler);

	const methods = {
		file: fileMethod(sql),
		begin: (mode: string | Work, work: Work) =>
			typeof mode === 'string' ? begin(pool, mode, work) : begin(pool, '', mode),
		async reserve() {
			const lease = new Lease(pool);
			await lease.connected;
			const release = () => lease.release();
			const issue: Route = (query) =>
				query.parts
					? query.reject(driverError('BATCH_UNSUPPORTED', 'run a batch on the pool, or in sql.begin()'))
					: lease.issue(query);
			const reserved = Object.assign(routedSql(sql, issue), { release, cancel: () => lease.cancel() });
			for (const name of ['dispose', 'asyncDispose'])
				if (name in Symbol) Reflect.set(reserved, Reflect.get(Symbol, name) as symbol, release);
			return reserved;
		},
	};
	const inTests = testMethods(sql);
	for (const [name, hooked] of Object.entries(methods)) {
		const inTest = inTests[name as keyof typeof methods];
		Reflect.set(sql, name, (...args: unknown[]): unknown => Reflect.apply(inTestMode() ? inTest : hooked, sql, args));
	}
	return target;
}

/** Version 3 never ends a connection that is reserved when `end()` or `close()` is called, so these wait for the leases. */
function drainBeforeEnd(pool: Pool): void {
	for (const name of ['end', 'close']) {
		const unhooked = Reflect.get(pool.sql, name) as (options: object) => Promise<void>;
		Reflect.set(pool.sql, name, async ({ timeout }: { timeout?: number | null } = {}) => {
			const deadline = performance.now() + (timeout ?? Infinity) * 1000;
			const left = () => Math.max(0, deadline - performance.now());
			let timer: NodeJS.Timeout | undefined;
			const expiry = new Promise((resolve) => left() < Infinity && (timer = setTimeout(resolve, left(), 'expired')));
			pool.isEnding ||= name === 'end';
			try {
				while (pool.leases.size > 0) if ((await Promise.race([expiry, Promise.all(pool.leases)])) === 'expired') break;
				await unhooked(timer ? { timeout: left() / 1000 } : {});
			} finally {
				clearTimeout(timer);
				if (name === 'end') pool.isEnding = false;
			}
		});
	}
}

/** Returns the driver's own methods, whose local transactions report to a `TestSession`. */
function testMethods(sql: PoolSql) {
	type Method = (...args: unknown[]) => Promise<unknown>;
	const [file, begin, reserve] = ['file', 'begin', 'reserve'].map((name) => Reflect.get(sql, name) as Method);
	return {
		file: file!,
		async begin(...args: unknown[]) {
			const session = new TestSession();
			const work = args.pop() as Work;
			session.note('BEGIN');
			try {
				return await begin!(...args, (tx: Sql) => (testSessions.set(tx.unsafe('').handler, session), work(tx)));
			} catch (error) {
				session.end('rollback');
				throw error;
			} finally {
				session.end('commit');
			}
		},
		async reserve(...args: unknown[]) {
			const reserved = (await reserve!(...args)) as Sql;
			testSessions.set(reserved.unsafe('').handler, new TestSession());
			return reserved;
		},
	};
}

/** Makes the driver's queries follow the route of their handler, and proves without a connection that they do. */
function installRouting(sql: Sql, sample: Query): void {
	requireMembers(
		'postgres',
		sample,
		'handle',
		'handler',
		'executed',
		'active',
		'options',
		'strings',
		'args',
		'tagged',
		'resolve',
		'reject',
	);
	const prototype = Object.getPrototypeOf(sample) as Query;
	if (markHooked(prototype)) {
		const handle = Reflect.get(prototype, 'handle');
		prototype.handle = function (this: Query) {
			const route = Reflect.get(this.handler, ROUTE) as Route | undefined;
			if (!this.executed) testSessions.get(this.handler)?.note(textOf(this));
			if (!route || (inTestMode() && poolHandlers.has(this.handler))) return handle.call(this);
			if (this.executed) return undefined;
			this.executed = true;
			return route(this);
		};
	}

	const ignore = () => undefined;
	const calls: [method: string, args: unknown[], ...members: string[]][] = [
		['execute', []],
		['forEach', [ignore], 'forEachFn'],
		['cursor', [1, ignore], 'cursorFn', 'cursorRows'],
		['raw', [], 'isRaw'],
		['describe', [], 'onlyDescribe'],
		['readable', [], 'streaming'],
	];
	for (const [method, args, ...members] of calls) {
		const probe = sql`SELECT` as Query;
		const sharesHandler = probe.handler === sample.handler;
		let isRouted = false;
		probe.handler = Object.assign(() => undefined, probe.handler, { [ROUTE]: () => (isRouted = true) });
		Reflect.apply(Reflect.get(probe, method) as Sql, probe, args);
		void probe.then(ignore, ignore);
		if (!sharesHandler || !isRouted || !members.every((name) => Reflect.get(probe, name)))
			throw unsupportedDriver('postgres', `the hook does not see what a query's ${method}() does`);
	}
}

function answer(query: Query, result: Promise<unknown>): void {
	result.then(
		(value) => query.resolve(value),
		(error) => query.reject(error),
	);
}

/** The driver's own `file()` bypasses the route. The hook needs a statement's text when it is issued. */
function fileMethod(sql: Sql) {
	return (path: string, ...rest: unknown[]): Query => {
		try {
			return sql.unsafe(readFileSync(path, 'utf8').replace(/^\ufeff/, ''), ...rest);
		} catch (error) {
			const query = sql.unsafe('');
			query.handler = { ...query.handler, [ROUTE]: () => query.reject(error) };
			return query;
		}
	};
}

/** Returns an `sql` whose queries take the route. */
function routedSql(base: Sql, route: Route): Sql {
	const sample = base.unsafe('');
	const handler = { ...sample.handler, [ROUTE]: route };
	const routed =
		(create: (...args: never[]) => unknown) =>
		(...args: never[]) => {
			const value = create(...args);
			return value instanceof sample.constructor ? Object.assign(value, { handler }) : value;
		};
	const sql = routed(base) as Sql;
	for (const name of ['types', 'typed', 'identifier', 'array', 'json'])
		if (name in base) Reflect.set(sql, name, Reflect.get(base, name));
	for (const name of ['unsafe', 'batch'])
		if (name in base) Reflect.set(sql, name, routed(Reflect.get(base, name) as Sql));
	const notify = async (channel: string, payload: unknown) =>
		await sql.unsafe('SELECT pg_notify($1, $2)', [channel, String(payload)]);
	return Object.assign(sql, { file: fileMethod(sql), notify });
}

/** Runs the parts of a batch one by one, since each needs its own SET. */
async function runBatch({ parts = [] }: Query, issue: Route): Promise<unknown[]> {
	const results: unknown[] = [];
	for (const [index, part] of parts.entries()) {
		issue(part);
		try {
			results.push(await part);
		} catch (error) {
			for (const skipped of parts.slice(index + 1)) {
				skipped.then(undefined, () => undefined);
				skipped.reject(error);
			}
			throw Object.assign(error as Error, { index });
		}
	}
	return results;
}

/** Does what the driver's `begin()` does, with every statement through the hook. */
async function begin(pool: Pool, mode: string, work: Work): Promise<unknown> {
	const lease = new Lease(pool);
	const control = routedSql(pool.sql, (query) => lease.issue(query));
	const send = (text: string) => {
		const query = control.unsafe(text);
		query.handle();
		return query as PromiseLike<{ command?: string }>;
	};
	let savepoints = 0;
	let end = 'COMMIT';

	async function scope(body: Work, savepoint?: string, isOuterOver = () => false): Promise<unknown> {
		let uncaught: Error | undefined;
		let rolledBack: PromiseLike<unknown> | undefined;
		let ended = false;
		const isOver = () => ended || rolledBack !== undefined || isOuterOver();
		const rollback = () =>
			(rolledBack ??= isOuterOver() ? Promise.resolve() : send(savepoint ? `ROLLBACK TO ${savepoint}` : 'ROLLBACK'));
		const nest = async (...args: unknown[]): Promise<unknown> => {
			if (isOver()) throw driverError('UNSAFE_TRANSACTION', 'the transaction has ended');
			const inner: Work = Array.isArray(args[0]) ? (tx) => tx(...args) : (args.at(-1) as Work);
			const name = `s${savepoints++}`;
			await send(`SAVEPOINT ${name}`);
			return scope(inner, name, isOver);
		};
		const route: Route = (query) => {
			if (isOver()) query.reject(driverError('UNSAFE_TRANSACTION', 'the transaction has ended'));
			else if (query.parts) answer(query, runBatch(query, route));
			else lease.issue(query, (error) => (uncaught ??= error));
		};
		const sql = routedSql(pool.sql, route);
		Object.assign(sql, {
			savepoint: nest,
			begin: nest,
			rollback: async () => void (await rollback()),
			cancel: () => lease.cancel(),
			prepare: (id: string) => (end = `PREPARE TRANSACTION '${id.replace(/[^\w$. -]/g, '')}'`),
		});
		try {
			const returned = body(sql);
			const result: unknown = await (Array.isArray(returned) ? Promise.all(returned) : returned);
			if (rolledBack) return await rolledBack.then(() => result);
			// As in the driver, a statement's error fails its scope even if the application has caught it.
			if (uncaught) throw uncaught;
			if (savepoint) return result;
			ended = true;
			if ((await send(end)).command === 'ROLLBACK')
				throw driverError('TRANSACTION_ROLLED_BACK', 'the server rolled the transaction back instead of committing it');
			return result;
		} catch (error) {
			if (!ended) await rollback().then(undefined, () => undefined);
			throw (error as { code?: string } | undefined)?.code === '25P02' ? (uncaught ?? error) : error;
		}
	}

	try {
		await send(`BEGIN ${mode.replace(/[^a-z ]/gi, '')}`);
		return await scope(work);
	} finally {
		lease.release();
	}
}

/** A reserved connection, which runs its statements one at a time. */
class Lease {
	readonly connected: Promise<{ wire: PostgresWire; session: DirectSession }>;
	#previous: Promise<unknown>;
	#peer: Pool['peer'];
	#released = false;
	#leave!: () => void;
	readonly #calls = new Set<PostgresCall>();
	readonly #guard = transactionGuard();
	readonly #tracker = new WorkTracker();

	/** A `single` lease serves one statement of the pool. */
	constructor(
		private readonly pool: Pool,
		private readonly single = false,
	) {
		if (performance.now() - pool.role.since > ROLE_MS) pool.role = { since: performance.now() };
		const left: Promise<void> = new Promise((resolve) => (this.#leave = () => (pool.leases.delete(left), resolve())));
		pool.leases.add(left);
		const reserved = pool.isEnding
			? Promise.reject(driverError('CONNECTION_ENDED', 'the pool is ending'))
			: pool.reserve();
		this.connected = reserved.then((sql) => {
			const wire: PostgresWire = new PostgresWire(sql, pool.database, () => {
				this.#tracker.rolledBack();
				session.lost();
			});
			const session = new DirectSession(wire, pool, () => (pool.peer = undefined), pool.role);
			return { wire, session };
		});
		this.#previous = this.connected.catch(this.#leave);
	}

	/** Call it in the caller's context. */
	issue(query: Query, onError: (error: Error) => void = () => undefined): void {
		let text: string;
		try {
			if (this.#released) throw driverError('UNSAFE_TRANSACTION', 'the connection was released');
			// describe() runs nothing.
			text = Reflect.get(query, 'onlyDescribe') ? 'SELECT' : textOf(query);
			if (this.single && classify(text).opens)
				throw driverError('UNSAFE_TRANSACTION', 'begin a transaction with sql.begin() or sql.reserve()');
		} catch (error) {
			onError(error as Error);
			return query.reject(error);
		}
		const call = new PostgresCall(query, text, currentXid() !== undefined, this.pool.sql, onError);
		const values = () => valuesOf(query, this.pool.sql);
		const set = setStatementFor(text);
		const inCaller = bindCallback(<T>(work: () => T) => work());
		// The statement is work of its scope while it waits, too.
		let issued = this.pool.peer === 'proxy' ? undefined : new Issued(text, values);
		const waiting = issued ? undefined : startStatement(verbOf(text));
		const turn = async () => {
			if (issued?.refusal) throw issued.refusal;
			const { wire, session } = await this.connected;
			call.wire = wire;
			if (await this.#findsCapture(wire, set))
				return session.run((issued ??= inCaller(() => new Issued(text, values))), call);
			const { refusal, opened, done } = inCaller(() => this.#tracker.issue(text, values));
			try {
				const mismatch = refusal ?? (set === undefined ? undefined : this.#guard(set, wire.inTransaction));
				if (mismatch) throw mismatch;
				if (opened) await opened;
				const tag = await call.send();
				done({
					inTransaction: wire.inTransaction,
					changed: !/^(INSERT|UPDATE|DELETE|MERGE) 0$/.test(tag),
					rolledBack: tag === 'ROLLBACK',
				});
			} catch (error) {
				done({ error: error as Error, inTransaction: wire.inTransaction });
				throw error;
			}
			call.deliver();
		};
		const finish = (error?: Error) => {
			this.#calls.delete(call);
			issued?.finish(error);
			waiting?.(error);
			if (error) call.deliver(error);
		};
		this.#calls.add(call);
		this.#previous = this.#previous.then(turn).then(() => finish(), finish);
	}

	/** Sends the SET unless the peer is known to have capture, and returns whether it has. */
	async #findsCapture(wire: PostgresWire, set: string | undefined): Promise<boolean> {
		if (this.pool.peer === 'capture') this.#peer ??= 'capture';
		if (this.#peer === 'capture' || set === undefined) return this.#peer === 'capture';
		try {
			await wire.query(set);
			this.#peer = 'proxy';
		} catch (error) {
			if (this.#peer || !isRealServer(error)) throw error;
			await requireCapture(wire, error as Error);
			this.#peer = 'capture';
		}
		return (this.pool.peer = this.#peer) === 'capture';
	}

	async cancel(): Promise<void> {
		await Promise.all([...this.#calls].map(({ query }) => query.cancel()));
	}

	/** Gives the connection back after its statements. An open transaction would swallow the next caller's writes, so it is lost. */
	release(): void {
		if (this.#released) return;
		this.#released = true;
		const giveBack = ({ wire }: { wire: PostgresWire }) => (wire.inTransaction ? wire.destroy() : wire.release());
		void this.#previous
			.then(() => this.connected)
			.then(giveBack, () => undefined)
			.finally(this.#leave);
	}
}
