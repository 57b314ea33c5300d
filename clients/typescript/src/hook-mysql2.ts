// Ties each statement of a mysql2 connection or pool to its caller's xid. hook.ts has the rules.
//
// query(), execute(), a prepared statement's execute() and the promise API all end in the connection's
// addCommand(), still in their caller's context. The connection runs these commands in order.
import { errorMonitor, type EventEmitter } from 'node:events';
import { bindCallback, bindEmitter } from './context.js';
import {
	bindCallbacksOf,
	hasMethod,
	markHooked,
	requireMembers,
	setStatementFor,
	trackQueuedWrites,
	transactionGuard,
	WorkTracker,
} from './hook.js';
import { findMikroOrm } from './orms/mikro-orm.js';
import { TestSession } from './testing/session.js';
import { inTestMode, isMock } from './testing/stand-in.js';

type Callback = (error?: (Error & { fatal?: boolean; errno?: number }) | null) => void;

const SERVER_STATUS_IN_TRANS = 1;
const ER_UNKNOWN_SYSTEM_VARIABLE = 1193;
const ER_SUBQUERY_NO_1_ROW = 1242;
/** Fails with ER_SUBQUERY_NO_1_ROW unless the server is read-only. A promotion leaves connections open. */
const REQUIRE_READ_ONLY =
	"SET @treaty_replica = IF(@@global.innodb_read_only OR CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')," +
	' 1, (SELECT 1 UNION ALL SELECT 2))';
const checked = new WeakSet<object>();

interface Command extends EventEmitter {
	/** Only the commands that run a statement have this member. */
	sql?: string | undefined;
	statement?: { query?: string } | undefined;
	timeout?: number | undefined;
	onResult?: Callback | undefined;
	/** Sends the command. Returning null ends it. */
	start: () => unknown;
}

interface Connection {
	constructor: { createQuery(options: object, values: undefined, callback: Callback, config: object): Command };
	stream?: EventEmitter & { writable?: boolean };
	addCommand(command: Command): Command;
}

interface Pool {
	getConnection(callback: (error: Error | null, connection?: object) => void): void;
	releaseConnection(connection: unknown): void;
}

/**
 * Makes a pool or connection of mysql2 or mysql2/promise that connects to treaty-proxy run each statement in
 * its caller's global transaction, or in none. Call it before the first query. It returns its argument.
 */
export function hookMysql2<T extends { query: unknown; execute: unknown }>(target: T): T {
	findMikroOrm();
	const wrapper = target as { pool?: object; connection?: object };
	const core = hasMethod(target, 'addCommand') ? target : (wrapper.pool ?? wrapper.connection ?? target);
	if (hasMethod(core, 'addCommand') && hasMethod(core.constructor, 'createQuery')) hookConnection(core as Connection);
	else if (hasMethod(core, 'getConnection') && hasMethod(core, 'releaseConnection')) hookPool(core as Pool);
	else if (!isMock(target.query ?? target.execute))
		throw new TypeError('hookMysql2() takes a pool or a connection of mysql2; a PoolCluster is not supported');
	return target;
}

function hookPool(pool: Pool): void {
	if (!markHooked(pool)) return;
	// The pool's query() and execute() call this too.
	const getConnection = pool.getConnection.bind(pool);
	pool.getConnection = (callback) => {
		const bound = bindCallback(callback);
		getConnection((error, connection) => {
			try {
				if (connection) hookConnection(connection as Connection);
			} catch (refusal) {
				pool.releaseConnection(connection);
				return bound(refusal as Error);
			}
			bound(error, connection);
		});
	};
	trackQueuedWrites(pool, 'getConnection', ['query', 'execute']);
}

/** Proves without any I/O that the hook can read and cancel a command. */
function checkDriver(connection: Connection): void {
	if (checked.has(connection.constructor)) return;
	requireMembers('mysql2', connection, 'addCommand');
	requireMembers('mysql2', connection.constructor, 'createQuery');
	requireMembers(
		'mysql2',
		connection.constructor.createQuery({ sql: '' }, undefined, () => undefined, {}),
		'sql',
		'start',
		'onResult',
	);
	checked.add(connection.constructor);
}

function hookConnection(connection: Connection): void {
	checkDriver(connection);
	if (!markHooked(connection)) return;
	const addCommand = connection.addCommand.bind(connection);
	const guard = transactionGuard();
	const tracker = new WorkTracker(connection);
	let inTransaction = false;
	const testSession = new TestSession();
	connection.stream?.on('close', () => (tracker.rolledBack(), testSession.end('rollback')));

	/** Reports the command to the tracker. */
	const track = (command: Command) => {
		// query() has put its values into the text.
		const valuesOf = () => ('parameters' in command ? (command.parameters ?? []) : command.statement ? undefined : []);
		const { refusal, opened, done } = tracker.issue(command.sql ?? command.statement?.query, valuesOf);
		const fail: Callback = (error) => error && done({ error, inTransaction });
		const { onResult } = command;
		if (onResult) command.onResult = (...args) => (fail(args[0]), onResult.apply(command, args));
		let changed: boolean | undefined;
		command
			.on(errorMonitor, fail)
			.prependListener('result', (result: { serverStatus: number; affectedRows: number }) => {
				if (result.constructor?.name !== 'ResultSetHeader') return;
				inTransaction = Boolean(result.serverStatus & SERVER_STATUS_IN_TRANS);
				changed ||= result.affectedRows !== 0;
			});
		command.prependListener('end', () => {
			// After a failed prepare, mysql2 cancels the execute without calling onResult.
			if (Object.hasOwn(command, 'start')) fail(new Error('a statement could not be prepared'));
			else done({ inTransaction, changed: changed ?? true });
		});
		return { refusal, opened };
	};

	/** Unknown until the first SET has an answer. */
	let hasProxy: boolean | undefined;

	/**
	 * Gives the driver the command, after the SET `sql`. A read-only server needs no proxy for a statement outside
	 * global transactions, and gets a check in place of the SET.
	 */
	const submit = (command: Command, sql: string | undefined, refusal: Error | undefined) => {
		if (sql === undefined) return addCommand(command);
		// mysql2 pipelines nothing behind a SET. It reports an error, and emits a result, before it sends the next
		// command; but it passes a result to the callback only afterwards.
		const prepend = (text: string, onError: Callback, onSuccess: () => Error | undefined) =>
			connection.constructor
				.createQuery({ sql: text, timeout: command.timeout }, undefined, onError, {})
				.on('result', ({ serverStatus }: { serverStatus: number }) => {
					inTransaction = Boolean(serverStatus & SERVER_STATUS_IN_TRANS);
					const mismatch = onSuccess() ?? guard(sql, inTransaction);
					if (mismatch) cancel(command, mismatch);
				});
		const check = hasProxy
			? undefined
			: prepend(
					REQUIRE_READ_ONLY,
					(error) => error && cancel(command, error.errno === ER_SUBQUERY_NO_1_ROW ? noProxyError() : error),
					() => refusal ?? replicaRefusal(sql),
				);
		const skipCheck = () => check && (check.start = () => null);
		if (hasProxy !== false) {
			const onError: Callback = (error) => {
				if (check && error?.errno === ER_UNKNOWN_SYSTEM_VARIABLE) hasProxy = false;
				else if (error) (skipCheck(), cancel(command, error));
			};
			addCommand(prepend(sql, onError, () => ((hasProxy = true), skipCheck(), refusal)));
		}
		if (check) addCommand(check);
		return addCommand(command);
	};

	// The last command that waits for its execution's key, or behind such a command.
	let waiting: Promise<void> | undefined;
	bindCallbacksOf(connection, 'connect');
	connection.addCommand = (command) => {
		// A command with parameters runs a statement.
		if ('values' in command) requireMembers('mysql2', command, 'sql');
		command.onResult &&= bindCallback(command.onResult);
		bindEmitter(command);
		if (inTestMode()) {
			testSession.note(command.sql ?? command.statement?.query);
			return addCommand(command);
		}
		const { refusal, opened } = 'sql' in command ? track(command) : {};
		const sql = 'sql' in command ? setStatementFor(command.sql) : undefined;
		if (!opened && !waiting) return submit(command, sql, refusal);
		const turn = Promise.all([opened?.catch((error: Error) => error), waiting]).then(([failure]) => {
			if (waiting === turn) waiting = undefined;
			if (connection.stream?.writable !== false) return void submit(command, sql, refusal ?? failure ?? undefined);
			// An exception in the application's callback must not break the chain.
			if (command.onResult || 'sql' in command)
				process.nextTick(cancel, command, new Error('the connection was closed before the statement was sent'));
		});
		waiting = turn;
		return command;
	};
}

function noProxyError(): Error {
	const message =
		'this MySQL server is writable, and has no proxy; connect through treaty-proxy, or set read_only if it is a replica';
	return Object.assign(new Error(message), { code: 'ER_UNKNOWN_SYSTEM_VARIABLE', errno: ER_UNKNOWN_SYSTEM_VARIABLE });
}

function replicaRefusal(set: string): Error | undefined {
	const xid = /'(.+)'/.exec(set)?.[1];
	if (xid === undefined) return undefined;
	const message = `refused: a statement of ${xid} must wait for undecided rows, which a read-only server cannot do; read on the primary`;
	return Object.assign(new Error(message), { code: '0A000' });
}

/** Fails a queued command without sending it, as mysql2 does with an execute whose prepare failed. */
function cancel(command: Command, error: Error & { fatal?: boolean }): void {
	if (Object.hasOwn(command, 'start')) return;
	command.start = () => null;
	// After a fatal error mysql2 fails all queued commands itself.
	if (error.fatal) return;
	const { onResult } = command;
	if (onResult) {
		command.onResult = () => undefined;
		onResult(error);
	} else {
		command.emit('error', error);
	}
}
