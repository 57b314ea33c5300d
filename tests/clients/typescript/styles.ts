// Every way to run statements with node-pg, postgres.js and mysql2. The callback styles issue each statement from the
// previous one's callback, because a promise in between would restore the context and hide a fault.
import mysql from 'mysql2';
import mysqlPromise from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { hookMysql2, hookPg, hookPostgres } from 'treaty';

export type Local = 'auto' | 'commit' | 'rollback';
/** Only the styles for PostgreSQL take values and report rows. */
type Statement = string | { text: string; values: (string | number | boolean | Date)[]; onRows(rows: object[]): void };
export interface Style {
	db: 'postgresql' | 'mysql';
	run(statements: Statement[], local: Local): Promise<void>;
	end(): Promise<unknown>;
}
type Done = (error?: Error | null) => void;
type Send = (sql: Statement, done: Done) => void;

const textOf = (sql: Statement) => (typeof sql === 'string' ? sql : sql.text);
const valuesOf = (sql: Statement) => (typeof sql === 'string' ? [] : sql.values);
const report = (sql: Statement, rows: object[]) => (typeof sql === 'string' ? undefined : sql.onRows(rows));
const sendPg = async (target: pg.Pool | pg.ClientBase, sql: Statement) =>
	report(sql, (await target.query<object>(textOf(sql), valuesOf(sql))).rows);
const sendPostgres = async (target: Pick<postgres.Sql, 'unsafe'>, sql: Statement) =>
	report(sql, await target.unsafe(textOf(sql), valuesOf(sql)));

const mayFail = (sql: Statement | undefined) => typeof sql === 'string' && sql.startsWith('/* may fail */');
const allowing = (sql: Statement, sent: Promise<unknown>) => (mayFail(sql) ? sent.catch(() => undefined) : sent);

function wrap(statements: Statement[], local: Local): Statement[] {
	return local === 'auto' ? statements : ['BEGIN', ...statements, local.toUpperCase()];
}

async function awaitEach(
	send: (sql: Statement) => Promise<unknown>,
	statements: Statement[],
	local: Local,
): Promise<void> {
	try {
		for (const sql of wrap(statements, local)) await allowing(sql, send(sql));
	} catch (error) {
		if (local !== 'auto') await send('ROLLBACK');
		throw error;
	}
}

function chain(send: Send, statements: Statement[], local: Local, done: Done): void {
	const queue = [...wrap(statements, local)];
	const next: Done = (error) => {
		const sql = queue.shift();
		if (error && local !== 'auto') send('ROLLBACK', () => done(error));
		else if (error || sql === undefined) done(error);
		else send(sql, mayFail(sql) ? () => next() : next);
	};
	next();
}

function promised(start: (done: Done) => void): Promise<void> {
	return new Promise((resolve, reject) => start((error) => (error ? reject(error) : resolve())));
}

/** Callers share one connection: autocommit statements at any time, a local transaction by itself. */
function sharing(send: (sql: Statement) => Promise<unknown>): Style['run'] {
	let transaction: Promise<unknown> = Promise.resolve();
	let all: Promise<unknown> = transaction;
	return (statements, local) => {
		const run = (local === 'auto' ? transaction : all).then(() => awaitEach(send, statements, local));
		all = Promise.allSettled([all, run]);
		if (local !== 'auto') transaction = all;
		return run;
	};
}

function pgStyles(connectionString: string): Record<string, () => Style | Promise<Style>> {
	// Without these listeners a lost connection would end the process.
	const ignore = () => {};
	const newPool = () =>
		hookPg(new pg.Pool({ connectionString, max: 2 }))
			.on('error', ignore)
			.on('connect', (client) => client.on('error', ignore));
	const withCallbacks = (direct: boolean, sender: (client: pg.PoolClient | pg.Pool) => Send) => (): Style => {
		const pool = newPool();
		const run: Style['run'] = (statements, local) =>
			promised((done) => {
				if (direct && local === 'auto') return chain(sender(pool), statements, local, done);
				pool.connect((error, client, release) => {
					if (!client) return done(error);
					chain(sender(client), statements, local, (failure) => {
						release();
						done(failure);
					});
				});
			});
		return { db: 'postgresql', run, end: () => pool.end() };
	};
	return {
		'pg-promise': () => {
			const pool = newPool();
			const run: Style['run'] = async (statements, local) => {
				if (local === 'auto') return awaitEach((sql) => sendPg(pool, sql), statements, local);
				const client = await pool.connect();
				await awaitEach((sql) => sendPg(client, sql), statements, local).finally(() => client.release());
			};
			return { db: 'postgresql', run, end: () => pool.end() };
		},
		'pg-callback': withCallbacks(
			true,
			(client) => (sql, done) =>
				client.query<object>(textOf(sql), valuesOf(sql), (error, result) => {
					if (!error) report(sql, result.rows);
					done(error);
				}),
		),
		'pg-submittable': withCallbacks(false, (client) => (sql, done) => {
			client
				.query(new pg.Query<object>(textOf(sql), valuesOf(sql)))
				.on('error', done)
				.on('end', ({ rows }) => {
					report(sql, rows);
					done();
				});
		}),
		'pg-shared-client': async () => {
			let client: pg.Client;
			const connect = () => {
				client = hookPg(new pg.Client({ connectionString }))
					.on('error', ignore)
					.once('error', () => void connect().catch(ignore));
				return client.connect();
			};
			await connect();
			return { db: 'postgresql', run: sharing((sql) => sendPg(client, sql)), end: () => client.end() };
		},
	};
}

function mysqlStyles(uri: string): Record<string, () => Style | Promise<Style>> {
	const withCallbacks = (direct: boolean, sender: (connection: mysql.Pool | mysql.Connection) => Send) => (): Style => {
		const pool = hookMysql2(mysql.createPool({ uri, connectionLimit: 2 }));
		const run: Style['run'] = (statements, local) =>
			promised((done) => {
				if (direct && local === 'auto') return chain(sender(pool), statements, local, done);
				pool.getConnection((error, connection) => {
					if (error) return done(error);
					const send: Send = (sql, next) =>
						/^(BEGIN|COMMIT|ROLLBACK)$/.test(textOf(sql))
							? connection.query(textOf(sql), next)
							: sender(connection)(sql, next);
					chain(send, statements, local, (failure) => {
						connection.release();
						done(failure);
					});
				});
			});
		return { db: 'mysql', run, end: () => promised((done) => pool.end(done)) };
	};
	const withPromises = (method: 'query' | 'execute') => (): Style => {
		const pool = hookMysql2(mysqlPromise.createPool({ uri, connectionLimit: 2 }));
		const send = (target: mysqlPromise.Connection, sql: Statement) =>
			method === 'query' || sql === 'BEGIN' ? target.query(textOf(sql)) : target.execute(textOf(sql));
		const run: Style['run'] = async (statements, local) => {
			if (local === 'auto') return awaitEach((sql) => send(pool, sql), statements, local);
			const connection = await pool.getConnection();
			await awaitEach((sql) => send(connection, sql), statements, local).finally(() => connection.release());
		};
		return { db: 'mysql', run, end: () => pool.end() };
	};
	return {
		'mysql2-promise-query': withPromises('query'),
		'mysql2-promise-execute': withPromises('execute'),
		'mysql2-callback-query': withCallbacks(true, (connection) => (sql, done) => connection.query(textOf(sql), done)),
		'mysql2-callback-execute': withCallbacks(
			true,
			(connection) => (sql, done) => connection.execute(textOf(sql), done),
		),
		'mysql2-prepared': withCallbacks(false, (connection) => (sql, done) => {
			(connection as mysql.Connection).prepare(textOf(sql), (error, statement) =>
				error ? done(error) : statement.execute([], done),
			);
		}),
		'mysql2-events': withCallbacks(true, (connection) => (sql, done) => {
			let failure: Error | undefined;
			connection
				.query(textOf(sql))
				.on('error', (error) => (failure = error))
				.on('end', () => done(failure));
		}),
		'mysql2-shared-connection': async () => {
			const connection = hookMysql2(await mysqlPromise.createConnection(uri));
			return { db: 'mysql', run: sharing((sql) => connection.query(textOf(sql))), end: () => connection.end() };
		},
	};
}

function postgresStyles(name: string, connect: typeof postgres, url: string): Record<string, () => Style> {
	const style = (inLocal: (sql: postgres.Sql, statements: Statement[], local: Local) => Promise<void>) => (): Style => {
		const sql = hookPostgres(connect(url, { max: 2, prepare: !process.env.POOLER, onnotice() {} }));
		const run: Style['run'] = (statements, local) =>
			local === 'auto'
				? awaitEach((text) => sendPostgres(sql, text), statements, local)
				: inLocal(sql, statements, local);
		return { db: 'postgresql', run, end: () => sql.end() };
	};
	const inReserved = async (sql: postgres.Sql, statements: Statement[], local: Local) => {
		const reserved = await sql.reserve();
		await awaitEach((text) => sendPostgres(reserved, text), statements, local).finally(() => reserved.release());
	};
	return {
		[name]: style(async (sql, statements, local) => {
			if (statements.some(mayFail)) return inReserved(sql, statements, local); // begin() fails after a caught error too
			const wanted = new Error('roll back');
			const work = async (tx: postgres.TransactionSql) => {
				for (const text of statements) await sendPostgres(tx, text);
				if (local === 'rollback') throw wanted;
			};
			await sql.begin(work).catch((error: Error) => (error === wanted ? undefined : Promise.reject(error)));
		}),
		[`${name}-reserved`]: style(inReserved),
	};
}

/** Returns, by name, the functions that open each style. */
export function styles(postgresqlUrl: string, mysqlUrl: string) {
	return {
		...pgStyles(postgresqlUrl),
		...postgresStyles('postgres', postgres, postgresqlUrl),
		...postgresStyles('postgres3', postgres3 as unknown as typeof postgres, postgresqlUrl),
		...mysqlStyles(mysqlUrl),
	};
}
