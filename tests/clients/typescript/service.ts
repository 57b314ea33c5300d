// The test service of ../README.md, on Express and the installed package.
import express from 'express';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { Barrier, type Call, checkBack, currentXid, type Delivery, participant } from 'treaty';
import { RefusedError, Treaty, TreatyError, xidFetch, xidMiddleware } from 'treaty';
import { type Local, type Style, styles } from './styles.js';

/** A step has the members that its `do` needs. */
interface Step {
	do: string;
	steps: Step[];
	name: string;
	timeout_ms?: number;
	new?: boolean;
	xid: string;
	url: string;
	body: unknown;
	data: unknown;
	hook: string;
	statements: string[];
	local: Local;
	lock_keys?: { table: string; key: string[] }[];
	definition: object;
	input: object;
	business_key?: string;
	wait_ms?: number;
	deliveries: Delivery[];
	delivery: Delivery;
	idempotency_key?: string;
	db: string;
	check: string;
	note: string;
	deadlock?: boolean;
}

interface Order {
	note?: string;
	refuse?: string[];
	fail?: string[];
	call?: string;
	deadlock?: boolean;
}

interface Queryable {
	query(sql: string, values: string[]): Promise<unknown>;
}

class ApplicationError extends Error {}

const env = (name: string) => process.env[name]!;
const peerFetch = xidFetch(env('PEERS').split(','));
const openers = styles(env('POSTGRESQL_PROXY_URL'), env('MYSQL_PROXY_URL'));
const hooks: Record<string, Style | Promise<Style>> = {};
const barriers: Record<string, Barrier<Queryable>> = {
	postgresql: Barrier.postgresql(new pg.Pool({ connectionString: env('POSTGRESQL_URL') })),
	mysql: Barrier.mysql(mysql.createPool(env('MYSQL_URL'))),
};

function recordEffect(db: string, connection: Queryable, gid: string, op: string, note = '') {
	const values = db === 'mysql' ? '?, ?, ?, ?' : '$1, $2, $3, $4';
	return connection.query(`INSERT INTO effects (gid, op, note, bound) VALUES (${values})`, [gid, op, note, currentXid() ?? '']);
}

async function post(send: typeof fetch, url: string, body: unknown): Promise<unknown> {
	const response = await send(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
	return response.json();
}

async function runSteps(treaty: Treaty, steps: Step[], results: unknown[]): Promise<void> {
	for (const step of steps) await runStep(treaty, step, results);
}

async function runStep(treaty: Treaty, step: Step, results: unknown[]): Promise<unknown> {
	const enter = (xid: string) => {
		results.push(xid);
		return runSteps(treaty, step.steps, results);
	};
	switch (step.do) {
		case 'xid':
			return results.push(currentXid() ?? null);
		case 'transaction':
			return treaty.transaction(step.name, enter, { timeoutMs: step.timeout_ms, independent: step.new, businessKey: step.business_key });
		case 'commit':
			return treaty.commit(step.xid);
		case 'fail':
			throw new ApplicationError('the application failed');
		case 'catch':
			return runSteps(treaty, step.steps, results).catch(() => undefined);
		case 'call':
			return results.push(await post(peerFetch, step.url, step.body));
		case 'sql':
			return (await (hooks[step.hook] ??= openers[step.hook]())).run(step.statements, step.local);
		case 'tcc':
			return results.push(await treaty.tcc(step.url, step.data, { lockKeys: step.lock_keys }));
		case 'saga': {
			const { definition, input, business_key: businessKey, wait_ms: waitMs } = step;
			const { xid, status } = await treaty.startSaga({ definition, input, businessKey, waitMs });
			return results.push({ xid, status });
		}
		case 'publish':
			return results.push(await treaty.publish(step.name, step.deliveries, { idempotencyKey: step.idempotency_key, businessKey: step.business_key }));
		case 'send':
			return treaty.send(step.delivery);
		case 'message': {
			const { name, check, deliveries, timeout_ms: timeoutMs, business_key: businessKey } = step;
			return treaty.sendOnCommit(barriers[step.db], { name, check, deliveries, timeoutMs, businessKey }, async (connection, { xid }) => {
				await recordEffect(step.db, connection, xid, 'sent', step.note);
				if (step.deadlock) await connection.query('ROLLBACK', []);
				await enter(xid);
			});
		}
		default:
			throw new Error(`no such step: ${step.do}`);
	}
}

function describe(error: Error) {
	const text = error.stack;
	if (error instanceof TreatyError) return { kind: error.kind, code: error.code ?? null, xid: error.xid ?? null, text };
	if (error instanceof pg.DatabaseError) return { kind: 'database', code: error.code, xid: null, text };
	if ('sqlState' in error && 'errno' in error) return { kind: 'database', code: String(error.errno), xid: null, text };
	return { kind: error instanceof ApplicationError ? 'application' : 'other', code: null, xid: null, text };
}

const app = express();
app.use(xidMiddleware());
app.get('/info', (_request, response) => {
	const offered = env('LONG') ? Object.keys(openers) : ['pg-promise', 'pg-callback', 'mysql2-promise-execute', 'mysql2-callback-query'];
	const names = offered.map((name) => [name, name.startsWith('pg') ? 'postgresql' : 'mysql']);
	response.json({ hooks: Object.fromEntries(names), barriers: Object.keys(barriers), callers: ['fetch'] });
});
app.post('/required', xidMiddleware({ required: true }), (_request, response) => response.json({ xid: currentXid() }));
app.post('/run', express.json(), async (request, response) => {
	const { client, steps } = request.body as { client?: { servers?: string[]; token?: string; retry_ms?: number }; steps: Step[] };
	const treaty = new Treaty({ servers: client?.servers, token: client?.token, retryMs: client?.retry_ms });
	const results: unknown[] = [];
	const error = await runSteps(treaty, steps, results).then(() => null, describe);
	response.json({ results, error });
});
for (const [db, barrier] of Object.entries(barriers)) {
	const handle = async (connection: Queryable, order: Order | undefined, { gid, op }: Call) => {
		await recordEffect(db, connection, gid, op, order?.note);
		if (order?.deadlock) await connection.query('ROLLBACK', []);
		if (order?.call) await post(fetch, order.call, {});
		if (order?.refuse?.includes(op)) throw new RefusedError('NoMoney', 'too little');
		if (order?.fail?.includes(op)) throw new Error('secret');
		return { did: op };
	};
	await barrier.createTable();
	app.post(`/participant/${db}`, participant(barrier, { try: handle, confirm: handle, cancel: handle, action: handle, compensate: handle }));
	app.get(`/check/${db}`, checkBack(barrier));
}
app.listen(Number(env('PORT')), '127.0.0.1');
