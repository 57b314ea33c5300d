// The state machine of a hook on PostgreSQL with capture and without a proxy. It knows no driver.
// capture/phase_one/direct.sql is the server's side. The rules, besides those of hook.ts that concern no SET:
//
// - A local transaction of an xid joins before its first query. Before its COMMIT it is sealed and, if it has
//   written, registered. Any failure until then rolls it back.
// - It joins before its first SAVEPOINT, so no ROLLBACK TO can undo the join.
// - Any statement may write, so one in autocommit gets a local transaction of its own, and its result is withheld
//   until that has committed.
// - After a locking statement it waits for the global transactions that hold the locked rows. The application gets no
//   row before that. If the join finds that reads wait, so it does for each statement whose plan scans an undecided row.
//   Where the join finds the extension's hook active, the server does both within the statement.
// - A guarded statement without an xid takes the same steps, with enter_outside() in place of the join, and no seal.
// - The server's transaction status decides whether a local transaction is open. Nothing is kept in the server's
//   session, which PgBouncer may replace.
// - A scope learns of a result before the application does.
import { setTimeout as sleep } from 'node:timers/promises';
import { Coordinator, type OpenWork, type WorkEnd } from './branch.js';
import { noteError } from './conflict.js';
import { currentPlace, currentScope, currentXid, isUnbound, isXid, outsideOf } from './context.js';
import { conflictRow, isConflict, TreatyError } from './errors.js';
import { escapeRefusal, mismatchError, startStatement, startWrite, type Verb, verbOf, watchStatement } from './hook.js';
import { classify, type Kind, Lock, scansOf, type Text } from './pg-text.js';
import { ProbeCache } from './probes/cache.js';
import { fieldsOf, replaces, Savepoints } from './probes/failures.js';
import { WritingRoutines } from './probes/routines.js';
import { type BoundText, BYTES_MAX, hasLiteral, isCompilable, isSendable } from './probes/values.js';
import type { ValuesOf } from './receipts/swallowed.js';
import type { Finish, Scope } from './scope.js';

/** One connection of a driver. Errors from the server have its `code`, `hint` and `severity`. */
export interface Wire {
	/** `busy` until the server has answered everything. A statement that timed out, or a custom submittable, reports its error earlier. */
	readonly status: 'idle' | 'open' | 'failed' | 'busy' | 'lost';
	readonly database: string | undefined;
	/** The driver gives notices only to the application, so a gate must send none. */
	readonly hidesNotices?: boolean;
	/** Resolves once the status is not `busy`. */
	ready(): Promise<void>;
	/** Sends statements of the hook in one message, and returns the last one's first value as text. */
	query(sql: string, values?: unknown[]): Promise<string | null>;
	destroy(): void;
}

/** The statement that must succeed before the application gets rows, or `true` if the server waits before it ends each page. */
export type Wait = string | true;

/** One statement of the application, whose end the driver withholds. */
export interface Call {
	/**
	 * Sends it, and returns its last command tag, or undefined if the application has withdrawn it.
	 * With `wait`, it holds all rows back, except those after which it has run that statement itself.
	 * `gate` takes the place of its text, if `bound()` says that it can drop rows.
	 */
	send(wait?: Wait, gate?: string): Promise<string | undefined>;
	/** The driver shows notices, and the last gate has sent none. */
	readonly isGateQuiet?: boolean;
	/** Sends `prefix` and its text `sql` with its parameters, unseen by the application, and returns the first value as text. */
	explain(prefix: string, sql: string): Promise<string | null>;
	/** Its text `sql` with its parameters, unless the driver does not show them. */
	bound(sql: string): BoundText | undefined;
	/** Its prepared statement may be stale, and the driver could not repeat it, as in a wrapper. */
	forgoPreparing?(): void;
	/** The application gets its rows at once, in spite of `wait`. */
	readonly leaksRows?: boolean;
	/** The wait has succeeded. A driver whose callbacks can fail the statement runs them now, and not in `deliver()`. */
	releaseRows?(): Promise<void>;
	/** The application has seen nothing of it, so it can be sent again. */
	readonly repeatable: boolean;
	/** The application has closed its stream, and may not notice an error. */
	readonly detached: boolean;
	/** Gives the application the result, or the error. It is called once, and does not throw. */
	deliver(error?: Error): void;
}

/** What the connections to one database share. */
export interface Target {
	compiledProbes?: ProbeCache;
	/** Texts whose gates have failed because DDL has changed their results. Their own prepared statements would fail too. */
	outdatedTexts?: Set<string>;
	writingRoutines?: WritingRoutines;
}

type ServerError = Error & { code?: string; hint?: string; severity?: string };

const EXPLAIN = 'EXPLAIN (VERBOSE, FORMAT JSON) ';
const CAPTURE_VERSION_MIN = 6;
/** The session's treaty.strict. Without one, capture may enforce it for the login. */
const STRICT_SETTING =
	"SELECT coalesce(nullif(pg_catalog.current_setting('treaty.strict', true), ''), treaty_at.is_enforced()::text)";
const AFTER_READ = 'treaty_at.after_read()';
const REREADS_MAX = 10;
/** A plan does not show these effects. */
const CREATES = /\b(?:DECLARE|INTO)\b/i;
/** SET CONSTRAINTS can fail on a row, as a query can. */
const CHECKS = /\bCONSTRAINTS\b/i;
const NO_ROW = /^(?:INSERT|UPDATE|DELETE|MERGE).* 0$/;
const UNWRITTEN = 'nothing written';
/** In the seal's result for a branch that has changed nothing. */
const ONLY_LOCKS = /"verb" *: *"LOCK"/;
const REPEATABLE_HINT = 'Repeating the local transaction can succeed.';
const REPEAT_MS = { first: 5, max: 200, total: 10_000 };

/** Tells whether the answer to the proxy's SET comes from a real server. */
export function isRealServer(error: unknown): boolean {
	return (error as ServerError).code === '42704';
}

/** Throws unless the database has a capture that the package can use. Without any, it throws the server's refusal of the SET, with advice. */
export async function requireCapture(wire: Wire, refusal: Error): Promise<void> {
	if (!(await wire.query("SELECT pg_catalog.to_regprocedure('treaty_at.version()')::text")))
		throw lacksCapture(refusal);
	if (Number(await wire.query('SELECT treaty_at.version()')) >= CAPTURE_VERSION_MIN) return;
	throw unsupported(
		`capture's functions in the database ${wire.database} are too old for this package; run "treaty at install DSN" again`,
	);
}

function lacksCapture(error: Error): Error {
	const advice =
		'this database has neither capture nor a proxy: run "treaty at install DSN" and "treaty agent", or connect through treaty-proxy';
	const message = `${advice} (${error.message})`;
	return Object.assign(error, { message, stack: error.stack?.replace(error.message, () => message) });
}

/**
 * Withdraws the promise of probes unless reads wait, which the join may have decided, and says whether the extension's
 * hook is active. It follows the join in the same statement, so it costs no round trip, and holds behind PgBouncer.
 */
function confirmProbes(xid: string): string {
	const hooked = `pg_catalog.current_setting('treaty.hooked', true) = '${xid}'`;
	return (
		"CASE WHEN pg_catalog.concat(pg_catalog.current_setting('treaty.reads', true)," +
		" pg_catalog.current_setting('treaty.default_reads', true)) = ''" +
		` THEN pg_catalog.concat(pg_catalog.set_config('treaty.probes', 'off', true), CASE WHEN ${hooked} THEN ', hooked' END)` +
		` WHEN ${hooked} THEN 'on, hooked' ELSE 'on' END`
	);
}

/** Returns the query that takes the join's place without an xid. Its result is like that of `confirmProbes()`. */
function enterOutside(member: Member): string {
	return (
		"SELECT pg_catalog.concat(CASE WHEN pg_catalog.current_setting('treaty.reads', true) <> ''" +
		" OR treaty_at.waits_by_default(true) THEN 'on' ELSE 'off' END," +
		` CASE WHEN treaty_at.enter_outside('${ownXid(member)}', ${member.barrierGid !== undefined}) THEN ', hooked' END)`
	);
}

/** The global transaction that code without an xid belongs to, and does not wait for, or ''. */
function ownXid({ barrierGid, outsideOf: enclosing }: Member): string {
	const own = barrierGid ?? enclosing; // a gid can be any text
	return isXid(own) ? own : '';
}

function markOutside({ outsideOf: xid }: Issued): string {
	return 'SET LOCAL treaty.strict = off' + (xid ? `; SET LOCAL treaty.outside_of = '${xid}'` : '');
}

/** Shows the xid to the deadlock detector without taking the snapshot; see capture/locks/detector.sql. */
async function nameLocker(wire: Wire, xid: string): Promise<void> {
	const prefix = 'treaty lock ';
	const name = (await wire.query('SHOW application_name')) ?? '';
	const saves = `; SET LOCAL treaty.application_name = E'${name.replace(/['\\]/g, '$&$&')}'`;
	await wire.query(`SET LOCAL application_name = '${prefix}${xid.slice(-51)}'${name.startsWith(prefix) ? '' : saves}`);
}

/** Tells whether a registration has failed because the transaction takes no more branches. */
function isDecided(error: unknown): boolean {
	return error instanceof TreatyError && !isConflict(error) && [404, 409, 410].includes(error.httpStatus ?? 0);
}

function unsupported(message: string): Error {
	return Object.assign(new Error(`refused: ${message}`), { code: '0A000' });
}

/** The verb of a statement that may reach a real server, where no proxy covers the writes that keywords miss. */
export function directVerbOf(sql: unknown): Verb {
	return typeof sql !== 'string' || classify(sql).mayWrite ? 'write' : verbOf(sql);
}

/** A statement with the context of its caller. From its creation until `finish()` it is work of the caller's scope. */
export class Issued {
	readonly xid = currentXid();
	readonly scope = currentScope();
	readonly unbound = isUnbound();
	readonly outsideOf = outsideOf();
	/** Of the barrier that it runs behind. */
	readonly barrierGid: string | undefined;
	readonly coordinator = this.xid === undefined ? undefined : new Coordinator(this.xid);
	/** Its keywords say that it writes. */
	readonly writes: boolean;
	/** With this error it must not be sent. */
	readonly refusal: Error | undefined;
	/** Takes the result that the application gets from a direct session. */
	readonly noteResult: Finish | undefined;
	#text: Text | undefined;
	#work: Finish | undefined;

	/** `sql` is undefined if the driver does not show it. `isOwn` says that it is the barrier's own statement. */
	constructor(
		readonly sql: string | undefined,
		valuesOf: ValuesOf,
		connection?: object,
		readonly isOwn = false,
	) {
		const place = currentPlace();
		this.barrierGid = place?.kind === 'barrier' ? place.gid : undefined;
		this.noteResult = watchStatement(sql, valuesOf);
		this.writes = this.xid !== undefined && this.text.writes;
		this.refusal = this.writes ? this.scope?.refusal() : escapeRefusal(sql, connection);
		if (this.writes && this.scope?.execution) this.scope.execution.hasWorked = true;
		if (this.scope) this.#work = startStatement(this.writes || this.text.mayWrite ? 'write' : 'other');
	}

	get text(): Text {
		return (this.#text ??= this.sql === undefined ? { ...classify('SELECT'), mayWrite: true } : classify(this.sql));
	}

	/** Makes the scope depend on the statement, which has turned out to write. */
	countAsWrite(scope: Scope | undefined): void {
		const earlier = this.#work;
		this.#work = startWrite(scope);
		earlier?.();
	}

	finish(error?: unknown): void {
		noteError(this.scope, error, this.sql);
		this.#work?.(error);
	}
}

/** What a join, or enter_outside(), needs to know. */
type Member = Pick<Issued, 'xid' | 'scope'> & Partial<Pick<Issued, 'barrierGid' | 'outsideOf'>>;

/** An explicit local transaction. One without an xid has none until the session has run a statement in it. */
interface Local {
	readonly xid: string | undefined;
	joined: boolean;
	/** Without an xid: it has the mark of outside code. */
	marked?: boolean;
	/** Without an xid: the query of `enterOutside()` that is known to hold. */
	entry?: string | undefined;
	/** The scope of its first write, or until then of its latest query. */
	scope?: Scope | undefined;
	coordinator?: Coordinator | undefined;
	/** It is known to have written. */
	written?: { finish: Finish | undefined; work: OpenWork | undefined };
	/** Of the cursors that it has declared. */
	cursorLock?: number;
	savepoints?: Savepoints;
	/** Why it must not commit. */
	doomed?: Error | undefined;
	/** Its COMMIT was issued, and ends it even if that fails. */
	ending?: true;
}

/** Runs the statements of one connection, one at a time. */
export class DirectSession {
	#local: Local | undefined;
	/** The last join has found a value of treaty.reads. */
	#probes = false;
	/** It has found the extension's hook active. Each local transaction joins, and so asks again. */
	#hooked = false;

	/** `onUninstalled` runs when capture turns out to be gone. Sessions of one pool may share `role`. */
	constructor(
		private readonly wire: Wire,
		private readonly target: Target,
		private readonly onUninstalled: () => void,
		private readonly role: { strict?: boolean } = {},
	) {}

	/** Tells whether the driver may send the statement by itself, without waiting for earlier ones of that kind. */
	passes(issued: Issued): boolean {
		if (issued.xid !== undefined || this.#local || !(issued.unbound || this.role.strict === false)) return false;
		// The wait of a later statement's error needs to know the savepoints.
		return issued.text.kind !== 'savepoint' && issued.text.kind !== 'escape' && this.#guards(issued) === false;
	}

	/** Runs a statement on a connection that is not busy, delivers its result, and leaves the connection not busy. */
	async run(issued: Issued, call: Call): Promise<void> {
		const explicit = this.#inTransaction;
		if (!explicit) this.#local = undefined;
		const local = this.#local;
		let failure: Error | undefined;
		try {
			await this.#check(issued);
			if (explicit) await this.#runInLocal(issued, call);
			else await this.#runInAutocommit(issued, call);
		} catch (error) {
			failure = error as Error;
			local?.savepoints?.note(issued.text.kind, issued.sql, error);
			if ((Object(error) as ServerError).code === '57014') await issued.coordinator?.explainCancel(failure);
			// The role may have become strict.
			if (issued.xid === undefined && (Object(error) as ServerError).code === '0A000') delete this.role.strict;
		}
		const settle = async () => {
			// A query in autocommit can leave only the hook's own transaction open.
			if (failure && (explicit ? local?.ending : issued.text.kind === 'query')) await this.#rollback();
			if (!this.#inTransaction) await this.#endLocal(this.wire.status === 'lost' ? 'failed' : 'rolled_back', failure);
			else if (issued.xid !== undefined && (!explicit || (issued.text.chains && !failure)))
				this.#local ??= { xid: issued.xid, joined: false };
			else if (issued.text.kind === 'escape' && this.#local?.xid === undefined) {
				// It may have set savepoints, or have begun another transaction.
				this.#local = { ...this.#local, xid: undefined, joined: false, marked: false, entry: undefined };
				(this.#local.savepoints ??= new Savepoints()).loseTrack();
			}
		};
		// After a timeout the server may take any time, and a custom submittable may end only once it has its error.
		const early = this.wire.status === 'busy';
		if (!early) await settle();
		issued.finish(failure);
		issued.noteResult?.(failure);
		call.deliver(failure);
		if (!early) return;
		await this.wire.ready();
		await settle();
	}

	/** Records the loss of the connection. */
	lost(): void {
		void this.#endLocal('failed', new Error('the connection was lost'));
	}

	get #inTransaction(): boolean {
		return this.wire.status === 'open' || this.wire.status === 'failed';
	}

	/** Tells whether a statement without an xid waits for undecided rows. Returns undefined if the server must be asked. */
	#guards({ sql = '', text, isOwn, barrierGid }: Issued): boolean | undefined {
		if (!text.accessesRows || isOwn) return false;
		if (text.writesOrLocks || barrierGid !== undefined || (text.fetches && this.#local?.cursorLock)) return true;
		if (!text.changesRows) return false;
		return this.target.writingRoutines?.isCalledIn(sql) ?? (scansOf(sql) === 'none' ? false : undefined);
	}

	async #isGuarded(issued: Issued): Promise<boolean> {
		const guards = this.#guards(issued);
		if (guards !== undefined) return guards;
		const names = await this.#askCapture('SELECT treaty_at.writing_routines()');
		this.target.writingRoutines = new WritingRoutines(names ?? '');
		return this.#guards(issued) === true;
	}

	/** Tells whether a guarded write needs no probe if it finds its row, and can run again if not. */
	async #isByKey({ sql = '', text }: Issued, call: Call): Promise<boolean> {
		// postgres.js gives no tag for a text that may have several statements.
		const bound = text.isSingleChange && !/;\s*\S/.test(sql) && call.bound(sql);
		if (!bound || !bound.canDropRows || bound.text.length > BYTES_MAX) return false;
		const entry = (this.target.compiledProbes ??= new ProbeCache()).entryOf(bound.text, bound.declared);
		return entry.isByKey(
			async () => (await this.wire.query('SELECT treaty_at.is_by_key($1)::text', [bound.text])) === 'true',
		);
	}

	/** Refuses a text that ends its own transactions, unless the extension makes it wait. */
	async #requireHook(): Promise<void> {
		if (this.wire.status !== 'failed') await this.#askCapture('SELECT treaty_at.require_hook()');
	}

	async #check({ xid, sql, text, isOwn }: Issued): Promise<void> {
		// These must reach the server from any context, or the pool would get an open transaction back.
		if (text.kind === 'rollback_to' || ((text.kind === 'commit' || text.kind === 'rollback') && !text.chains)) return;
		if (this.#inTransaction && xid !== this.#local?.xid) throw mismatchError(xid, this.#local?.xid);
		if (xid === undefined) return text.kind === 'escape' && text.writes && !isOwn ? this.#requireHook() : undefined;
		if (sql === undefined)
			throw unsupported(
				'the hook cannot read the text of this query, so it cannot run in a global transaction without treaty-proxy',
			);
		let escapes = text.kind === 'escape';
		if (!escapes && this.wire.status !== 'failed' && sql.includes('\\') && classify(sql, true).kind === 'escape')
			escapes = (await this.wire.query('SHOW standard_conforming_strings')) === 'off';
		if (escapes)
			throw unsupported(
				`in ${xid}, transaction control must be sent as a statement of its own, and PREPARE TRANSACTION is not possible`,
			);
	}

	async #runInAutocommit(issued: Issued, call: Call): Promise<void> {
		const { xid, text } = issued;
		if (xid !== undefined && text.kind === 'query') return this.#runWrapped(issued, call, 'BEGIN; ');
		// Learnt inside the transaction, the setting could be the application's own SET LOCAL.
		if (text.kind === 'begin') await this.#needsMark(issued);
		const marks = text.changesRows && (await this.#needsMark(issued));
		const begin = marks ? `BEGIN; ${markOutside(issued)}; ` : 'BEGIN; ';
		const sendUnguarded = async () => {
			if (marks) await this.wire.query(begin);
			const tag = await call.send();
			if (marks) await this.wire.query('COMMIT');
			return tag;
		};
		if (xid !== undefined || !(await this.#isGuarded(issued))) return void (await sendUnguarded());
		if (await this.#isByKey(issued, call)) {
			try {
				if (!NO_ROW.test((await sendUnguarded()) ?? '')) return;
			} catch (error) {
				if (!call.repeatable || !fieldsOf(error)) throw error;
				await this.#rollback();
			}
		}
		call.forgoPreparing?.();
		try {
			await this.#runWrapped(issued, call, begin);
		} catch (error) {
			// A procedure cannot commit inside a wrapper.
			if (marks || (error as ServerError).code !== '2D000' || !call.repeatable) throw error;
			await this.#rollback();
			await this.#requireHook();
			await call.send();
		}
	}

	async #runWrapped(issued: Issued, call: Call, begin: string): Promise<void> {
		const deadline = performance.now() + REPEAT_MS.total;
		for (let pauseMs = REPEAT_MS.first; ; pauseMs = Math.min(pauseMs * 2, REPEAT_MS.max)) {
			let step = 'statement' as 'statement' | 'seal' | 'commit';
			try {
				await this.#join(issued, begin);
				await this.#withNowait(issued, async () => {
					const { tag, wait } = await this.#send(issued, call, issued.text.lock);
					step = 'seal';
					if (tag !== undefined && wait) await this.#wait(wait, call);
				});
				const registered = issued.xid !== undefined && (await this.#seal(issued.xid, issued, issued));
				if (registered) step = 'commit';
				await this.#sendCommit(issued, () => this.wire.query('COMMIT'));
				return;
			} catch (error) {
				const { hint, severity } = error as ServerError;
				if (step === 'commit' && severity !== 'ERROR')
					loseWork(issued.scope, 'the COMMIT of a write has an unknown outcome', error);
				if (step !== 'statement' && call.detached && (issued.writes || issued.text.mayWrite))
					loseWork(issued.scope, 'the write of a closed cursor or stream was not committed', error);
				if (hint !== REPEATABLE_HINT || !call.repeatable || performance.now() + pauseMs > deadline) throw error;
				// A repeat would keep the connection.
				if (issued.scope?.queues && conflictRow(error)) throw error;
			}
			await this.#rollback();
			await sleep(pauseMs);
		}
	}

	async #runInLocal(issued: Issued, call: Call): Promise<void> {
		const { xid, text } = issued;
		const local = (this.#local ??= { xid: undefined, joined: false });
		if (text.kind === 'commit' && (local.xid !== undefined || local.doomed)) return this.#commit(local, issued, call);
		const kind = text.kind === 'passive' && local.joined && CHECKS.test(issued.sql ?? '') ? 'query' : text.kind;
		const enters = (kind === 'query' || kind === 'savepoint' || kind === 'release') && this.wire.status === 'open';
		if (enters && !local.marked && (await this.#needsMark(issued))) {
			await this.wire.query(markOutside(issued));
			local.marked = true;
		}
		const savepoints = (local.savepoints ??= new Savepoints());
		if (!enters || (xid === undefined && !(await this.#isGuarded(issued)))) {
			if (text.kind === 'rollback_to') Object.assign(local, { marked: false, entry: undefined }); // it may undo both
			if (text.locksTable && xid !== undefined && !local.joined && this.wire.status === 'open')
				await nameLocker(this.wire, xid);
			if (enters && kind === 'savepoint') await this.#prepareRewind(savepoints, kind, issued);
			const tag = await (text.kind === 'commit' ? this.#sendCommit(issued, () => call.send()) : call.send());
			if (tag !== undefined) savepoints.note(text.kind, issued.sql);
			if ((text.kind === 'rollback' || text.kind === 'commit') && tag !== undefined)
				await this.#endLocal('rolled_back');
			return;
		}

		if (xid !== undefined) {
			if (!local.written) Object.assign(local, { scope: issued.scope, coordinator: issued.coordinator });
			if (!local.joined) await this.#join(issued);
			local.joined = true;
		} else {
			if (!(local.entry && this.#hooked) && (await this.#isByKey(issued, call))) {
				this.#probes ||= !local.entry; // the server then decides whether an error waits
				await this.#prepareRewind(savepoints, kind, issued);
				const tag = await this.#awaitingCauses(issued, () => call.send(), { sql: issued.sql ?? '', call });
				if (!NO_ROW.test(tag ?? '')) return;
			}
			if (local.entry !== enterOutside(issued)) await this.#join(issued);
			local.entry = enterOutside(issued);
		}
		await this.#prepareRewind(savepoints, kind, issued);
		local.cursorLock = Math.max(local.cursorLock ?? Lock.NONE, text.cursorLock);
		const lock = text.fetches ? Math.max(text.lock, local.cursorLock) : text.lock;
		const { tag, isPlain } = await this.#withNowait(issued, async () => {
			const sent = await this.#send(issued, call, lock, true);
			if (sent.tag !== undefined && sent.wait) await this.#wait(sent.wait, call);
			return sent;
		});
		if (tag !== undefined) savepoints.note(text.kind, issued.sql);
		if (tag === undefined || xid === undefined || isPlain || !(issued.writes || text.mayWrite)) return;
		try {
			await this.#noteWrite(local, issued, issued.writes && !NO_ROW.test(tag));
		} catch (error) {
			local.doomed ??= error as Error;
			issued.scope?.drop(error);
			// The statement has failed for the application, so its write and its locks must go.
			if (this.wire.status === 'open')
				await this.wire.query("DO $$BEGIN RAISE 'Treaty has refused a write'; END$$").catch(() => undefined);
			throw error;
		}
	}

	/** Makes sure that the session knows the innermost savepoint during a statement. */
	async #prepareRewind(savepoints: Savepoints, kind: Kind, { sql }: Issued): Promise<void> {
		const command = this.#probes && savepoints.prepare(kind, sql);
		try {
			if (command) await this.wire.query(command);
		} catch (error) {
			savepoints.loseTrack();
			throw error;
		}
	}

	/** Tells capture of a statement's NOWAIT, which no plan shows. A failed transaction loses the setting by its rollback. */
	async #withNowait<T>({ text }: Issued, steps: () => Promise<T>): Promise<T> {
		if (!text.nowait || this.#hooked) return steps();
		await this.wire.query('SET LOCAL treaty.nowait = on');
		try {
			return await steps();
		} finally {
			if (this.wire.status === 'open') await this.wire.query('SET LOCAL treaty.nowait = off');
		}
	}

	/** Probes and sends a statement. `wait` must then succeed before the application gets any row. */
	async #send(
		issued: Issued,
		call: Call,
		lock: number,
		isExplicit = false,
	): Promise<{ tag: string | undefined; wait?: Wait | undefined; isPlain?: boolean }> {
		const { xid, sql = '', text } = issued;
		const send = (wait?: Wait, gate?: string) =>
			this.#awaitingCauses(issued, () => call.send(wait, gate), { sql, call });
		if (this.#hooked) {
			const holds = lock !== Lock.NONE || undefined; // the server may wait for a locked row after it has sent it
			return { tag: await send(holds), wait: holds };
		}
		const lockWait = lock === Lock.NONE ? undefined : `treaty_at.wait_for_locked_rows(${lock === Lock.KEY_SHARE})`;
		// Capture finds the rows to keep locked by the plan, so under an xid a locking statement probes even if reads do not wait.
		const scans = this.#probes || (lockWait && xid !== undefined) ? scansOf(sql) : 'none';
		const compiled = scans === 'plan' && !call.leaksRows ? await this.#compiledProbe(sql, call) : undefined;
		if (compiled?.gate && !lockWait) {
			const tag = await send(`SELECT ${AFTER_READ}`, compiled.gate).catch((error: ServerError) => {
				if (error.code === '0A000') (this.target.outdatedTexts ??= new Set()).add(sql);
				throw error;
			});
			if (tag === undefined) return { tag };
			if (await compiled.hasPassed(/ [1-9]\d*$/.test(tag))) {
				await call.releaseRows?.();
				return { tag, isPlain: compiled.canFollow };
			}
		}
		if (this.target.outdatedTexts?.has(sql)) call.forgoPreparing?.();
		let readWait: string | undefined;
		if (compiled?.canFollow && !lockWait) {
			const tag = await send(`SELECT ${AFTER_READ}`); // holds the rows back
			if (tag === undefined) return { tag };
			if (await compiled.isClear('after_text')) {
				await call.releaseRows?.();
				return { tag };
			}
		} else if (await compiled?.isClear('before_text')) {
			readWait = AFTER_READ;
		}
		if (scans !== 'none') readWait ??= await this.#probe(sql, scans, call);
		if (readWait && call.leaksRows && xid !== undefined)
			throw unsupported(
				"the hook cannot make a custom submittable wait for undecided rows; use a query or pg-cursor, or SET LOCAL treaty.reads = 'undecided'",
			);
		const isPlain = isExplicit && readWait && scans === 'plan' && !lockWait && !text.writes && !CREATES.test(sql);
		const rereads = isPlain && call.bound(sql)?.canDropRows;
		for (let left = rereads ? REREADS_MAX : 0; left > 0 && readWait; left--) {
			const tag = await send(`SELECT ${AFTER_READ}`); // holds the rows back
			if (tag === undefined) return { tag };
			if ((await this.wire.query('SELECT treaty_at.after_read_or_repeat()::text')) === 'false') {
				await call.releaseRows?.();
				return { tag };
			}
			readWait = await this.#probe(sql, 'plan', call);
		}
		const waits = [lockWait, readWait].filter(Boolean);
		const wait = waits.length > 0 ? `SELECT ${waits.join(', ')}` : undefined;
		return { tag: await send(wait), wait };
	}

	/** Sends a statement, or the seal. Its error waits for the undecided changes that may have caused it. */
	async #awaitingCauses<T>(
		member: Member,
		send: () => Promise<T>,
		statement?: { sql: string; call: Call },
	): Promise<T> {
		const sent = performance.now();
		try {
			return await send();
		} catch (error) {
			const local: Partial<Local> = this.#local ?? {};
			// An error of the seal ends all savepoints.
			const { rewind } = (!local.ending && local.savepoints) || new Savepoints();
			const fields = this.#probes && fieldsOf(error);
			if (fields && this.wire.status === 'busy' && member.xid !== undefined) {
				const refusal = unsupported(
					`a custom submittable has failed in ${member.xid}, and the hook cannot check whether an undecided row has caused that; use a query, pg-cursor or pg-copy-streams`,
				);
				throw Object.assign(refusal, { cause: error });
			}
			if (!fields || !rewind || this.wire.status !== 'failed') throw error;
			const { doomed } = local;
			local.doomed = new Error('the wait after an SQL error was interrupted, so the local transaction is rolled back');
			try {
				await this.wire.query(rewind);
				await this.#join(member);
				// In postgres.js 3, only the bound text has the names that a helper inserts.
				const text = statement && (statement.call.bound(statement.sql)?.text ?? statement.sql);
				const report = JSON.stringify({
					...fields,
					statement: text?.toWellFormed().replaceAll('\0', ' '), // jsonb has no lone surrogate and no NUL
					age_ms: performance.now() - sent,
				});
				await this.wire.query('SELECT treaty_at.after_error($1)', [report]);
				const scans = statement && scansOf(statement.sql);
				if (statement && (scans === 'plan' || scans === 'code'))
					await this.#probe(statement.sql, scans, statement.call);
				await this.wire.query('SELECT treaty_at.fail_again()');
			} catch (failure) {
				if (this.wire.status === 'failed') local.doomed = doomed;
				if (replaces(failure)) throw failure;
			}
			throw error;
		}
	}

	/** Without an xid no seal has run the deferred checks, so the COMMIT's error waits for what may have caused it. */
	async #sendCommit<T>(member: Member, send: () => Promise<T>): Promise<T> {
		const sent = performance.now();
		try {
			return await send();
		} catch (error) {
			const fields = member.xid === undefined && fieldsOf(error);
			if (!fields || this.wire.status !== 'idle') throw error;
			const report = JSON.stringify({ ...fields, age_ms: performance.now() - sent });
			try {
				await this.wire.query('SELECT treaty_at.after_failed_commit($1, $2)', [ownXid(member), report]);
			} catch (failure) {
				if (replaces(failure)) throw failure;
			}
			throw error;
		}
	}

	/** Returns the statement's compiled probe with its values, or undefined on any doubt. */
	async #compiledProbe(sql: string, call: Call) {
		const bound = this.#probes && call.bound(sql);
		if (!bound || !isCompilable(bound)) return undefined;
		const { text, declared, values } = bound;
		const entry = (this.target.compiledProbes ??= new ProbeCache()).entryOf(text, declared);
		const probe = await entry.use(() =>
			this.wire.query('SELECT treaty_at.compile_text($1, $2)', [text, `{${declared.join()}}`]),
		);
		if (probe?.types.length !== values.length) return undefined;
		const texts = bound.textsAs(probe.types);
		if (texts === undefined) return undefined;
		return {
			canFollow: probe.plain && bound.canDropRows,
			gate: bound.canDropRows && entry.triesGate() ? probe.gate : undefined,
			/** Follows the gated text. After false, that has had no effect. */
			hasPassed: async (hasRows: boolean) => {
				if (hasRows && (probe.reads || (probe.byKey && call.isGateQuiet))) return entry.noteGate('clear');
				return entry.noteGate(
					await (probe.reads
						? this.wire.query("SELECT CASE WHEN treaty_at.was_shut() THEN 'shut' ELSE 'clear' END")
						: this.wire.query('SELECT treaty_at.after_gate($1, $2)', [probe.json, texts])),
				);
			},
			isClear: async (step: 'before_text' | 'after_text') =>
				entry.note(await this.wire.query(`SELECT treaty_at.${step}($1, $2)`, [probe.json, texts])),
		};
	}

	/** Explains a text with literals inside capture, and waits. After null, the hook must send the EXPLAIN. */
	async #beforeStatement(bound: BoundText): Promise<string | null> {
		const { text, values, declared } = bound;
		if (!hasLiteral(text) || !isSendable(bound)) return null;
		if (values.length === 0) return this.wire.query('SELECT treaty_at.before_statement($1)::text', [text]);
		const query = await this.wire.query('SELECT treaty_at.plan_query($1, $2)', [text, `{${declared.join()}}`]);
		const plan = query && (await bound.sendWith(query));
		return plan && this.wire.query('SELECT treaty_at.before_read($1)::text', [plan]);
	}

	/** Waits for the undecided changes that fit the statement, and returns the call that waits for later ones. */
	async #probe(sql: string, scans: 'plan' | 'code' | 'tables', call: Call): Promise<string | undefined> {
		const bound = scans === 'plan' && !call.leaksRows && call.bound(sql);
		const verdict = bound ? await this.#beforeStatement(bound) : null;
		if (verdict !== null) return verdict === 'true' ? AFTER_READ : undefined;
		let plan: string | null = null;
		try {
			if (scans === 'plan' && !call.leaksRows) plan = await call.explain(EXPLAIN, sql);
		} catch (error) {
			// The application takes the error for its statement's.
			const { position } = Object(error) as { position?: unknown };
			if (typeof position === 'string')
				Object.assign(error as Error, { position: String(Number(position) - EXPLAIN.length) });
			throw error;
		}
		// Capture finds the routines in a text without a plan.
		const code = JSON.stringify([{ Call: sql.toWellFormed().replaceAll('\0', ' ') }]);
		let isDue = false;
		for (const each of plan !== null ? [plan] : scans === 'code' ? [code] : [code, null]) {
			// The plan has the application's values, and the server logs the text of a statement that fails.
			if ((await this.wire.query('SELECT treaty_at.before_read($1)::text', [each])) !== 'false') isDue = true;
		}
		return isDue ? AFTER_READ : undefined;
	}

	async #wait(wait: Wait, call: Call): Promise<void> {
		if (wait !== true) await this.wire.query(wait);
		await call.releaseRows?.();
	}

	/** Makes the scope, and in a callee the coordinator, wait for a local transaction once it has written. */
	async #noteWrite(local: Local, { scope, coordinator }: Issued, isKnown: boolean): Promise<void> {
		if (local.written || !(isKnown || (await this.wire.query('SELECT treaty_at.has_written()')) === 't')) return;
		const refusal = scope?.refusal();
		if (refusal) throw refusal;
		if (this.#local !== local) throw new Error('the connection was lost');
		local.written = {
			finish: scope?.start('a local transaction that has written is still open'),
			// An execution opens its key at the seal, and refuses the seal once it has responded.
			work: scope?.kind === 'block' || scope?.execution ? undefined : coordinator?.openWork(this.wire.database),
		};
		await local.written.work?.announced;
	}

	async #commit(local: Local, issued: Issued, call: Call): Promise<void> {
		local.ending = true;
		if (local.doomed) throw local.doomed;
		const stores = this.wire.status === 'open';
		const registered = stores && local.joined && (await this.#seal(local.xid!, local, issued));
		try {
			if ((await call.send()) === undefined) throw new Error('the COMMIT was closed before it was sent');
		} catch (error) {
			if (registered && !local.written)
				loseWork(local.scope, 'a local COMMIT failed, or has an unknown outcome', error);
			if (this.wire.status !== 'open') await this.#endLocal(registered ? 'failed' : 'rolled_back', error);
			throw error;
		}
		// PostgreSQL accepts the COMMIT of a transaction that has failed.
		if (!stores && local.written) loseWork(local.scope, 'a local COMMIT stored nothing after an SQL error was ignored');
		await this.#endLocal(stores ? 'committed' : 'failed');
	}

	/** Joins the global transaction, or calls enter_outside() if there is none. */
	async #join(member: Member, before = ''): Promise<void> {
		const { xid, scope } = member;
		const queue = scope?.queues ? ", pg_catalog.set_config('treaty.queue', 'on', true)" : '';
		const join =
			"SELECT pg_catalog.set_config('treaty.probes', 'on', true), pg_catalog.set_config('treaty.inherits', 'on', true)," +
			` pg_catalog.set_config('treaty.deadlocks', 'full', true), treaty_at.join('${xid}', seal => true)${queue},` +
			" pg_catalog.set_config('treaty.keeps', 'on', true)";
		const quiet = this.wire.hidesNotices ? " FROM pg_catalog.set_config('treaty.gate_notice', 'off', true)" : '';
		const probes = await this.#askCapture(
			before +
				(xid === undefined
					? enterOutside(member) + quiet
					: `SELECT ${confirmProbes(xid)} FROM (${join}${quiet}) joined`),
		);
		this.#probes = probes !== 'off';
		this.#hooked = probes === 'on, hooked' || probes === 'off, hooked';
	}

	/** Sends a query that may be the first to find capture's schema or functions gone. */
	async #askCapture(sql: string): Promise<string | null> {
		try {
			return await this.wire.query(sql);
		} catch (error) {
			if (!['3F000', '42883'].includes((Object(error) as ServerError).code ?? '')) throw error;
			this.onUninstalled();
			throw lacksCapture(error as Error);
		}
	}

	/** Seals the local transaction, and registers its branch, if any. Returns whether it has written. */
	async #seal(
		xid: string,
		{ scope, coordinator }: Pick<Local, 'scope' | 'coordinator'>,
		issued: Issued,
	): Promise<boolean> {
		const seal = `SELECT coalesce(treaty_at.seal('${xid}'), '${UNWRITTEN}')`;
		const body = await this.#awaitingCauses({ xid, scope }, () => this.wire.query(seal));
		if (body === UNWRITTEN) return false;
		// The response to a stray Sync of a cursor must not pass for "nothing to register".
		if (body === null) {
			this.wire.destroy();
			throw new Error(
				'the driver is out of step with the server, so the connection is closed and its local transaction rolled back',
			);
		}
		if (ONLY_LOCKS.test(body)) {
			// Such a branch is no work. After the decision, nobody needs its locks.
			await (coordinator ?? new Coordinator(xid)).register(body).catch((error: unknown) => {
				if (isDecided(error)) return this.wire.query('SELECT treaty_at.drop_kept_locks()');
				scope?.drop(error);
				throw error;
			});
			return false;
		}
		const refusal = scope?.refusal();
		if (refusal) throw refusal;
		issued.countAsWrite(scope);
		const claim = scope?.execution?.claim();
		try {
			await claim?.opened;
			await (coordinator ?? new Coordinator(xid)).register(body);
		} catch (error) {
			claim?.release();
			scope?.drop(error);
			throw error;
		}
		return true;
	}

	/** Tells whether the caller is outside on purpose, and the role is strict. */
	async #needsMark({ xid, unbound }: Issued): Promise<boolean> {
		if (xid !== undefined || unbound) return false;
		this.role.strict ??= /^\s*(?:on|t|y|1)/i.test((await this.#askCapture(STRICT_SETTING)) ?? '');
		return this.role.strict;
	}

	/** A transaction that stayed open without the application's knowledge would swallow its later writes. */
	async #rollback(): Promise<void> {
		await this.wire.ready();
		if (this.#inTransaction) await this.wire.query('ROLLBACK').catch(() => this.wire.destroy());
	}

	async #endLocal(end: WorkEnd, error?: unknown): Promise<void> {
		const local = this.#local;
		this.#local = undefined;
		if (!local?.written) return;
		// A callee's report has this effect at the coordinator.
		if (end === 'failed' && !local.written.work)
			loseWork(local.scope, 'a local transaction that had written has failed', error);
		await local.written.work?.end(end);
		local.written.finish?.(
			end === 'committed' ? undefined : (error ?? new Error('a local transaction was rolled back')),
		);
	}
}

/** Keeps the scope from reporting success, even if the application ignores the error. */
function loseWork(scope: Scope | undefined, why: string, error?: unknown): void {
	// Any cause but a conflict would blur the block's own outcome.
	if (scope) scope.lost ??= new Error(why, isConflict(error) ? { cause: error } : {});
}
