// The stock of the checkout, on Express, node-pg and PostgreSQL. DATABASE_URL points to treaty-proxy.
import { parseArgs } from 'node:util';
import express from 'express';
import pg from 'pg';
import { hookPg, outside, publicMiddleware, xidMiddleware } from 'treaty';
import { breakpoint, demoRoutes } from './demo.js';
import { pickStep } from './saga.js';

const pool = hookPg(new pg.Pool({ connectionString: process.env.DATABASE_URL, max: 48 }));
// Without these listeners, a lost connection would end the process. The pool replaces it.
pool.on('error', () => {});
pool.on('connect', (client) => client.on('error', (error) => console.error(error.message)));

await outside(() =>
	pool.query('CREATE TABLE IF NOT EXISTS stock (item text PRIMARY KEY, quantity integer NOT NULL, price integer NOT NULL)'));

const refusal = (status, message) => Object.assign(new Error(message), { status });

// An ordinary local transaction. The request's xid makes it a branch, which Treaty undoes if the checkout fails.
async function pick(db, { item, quantity }) {
	await db.query('BEGIN');
	// FOR UPDATE waits until other checkouts of this item are decided, so the quantity is final.
	const [stock] = (await db.query('SELECT quantity FROM stock WHERE item = $1 FOR UPDATE', [item])).rows;
	if (!stock) throw refusal(404, 'no such item');
	if (stock.quantity < quantity) throw refusal(409, 'out of stock');
	await db.query('UPDATE stock SET quantity = quantity - $1 WHERE item = $2', [quantity, item]);
	await breakpoint('phase one');
	await db.query('COMMIT');
	await breakpoint('phase one done');
}

const app = express().use(publicMiddleware(), express.json({ type: () => true }));

// Prices never change, so a plain read will do.
app.get('/price', async ({ query }, response) => {
	const [stock] = (await pool.query('SELECT price FROM stock WHERE item = $1', [query.item])).rows;
	if (!stock) throw refusal(404, 'no such item');
	response.json(stock);
});

app.post('/pick', xidMiddleware({ required: true }), async ({ body }, response) => {
	if (!Number.isInteger(body?.quantity) || body.quantity < 1) throw refusal(400, 'a positive quantity is required');
	const db = await pool.connect();
	try {
		await pick(db, body);
		response.json({});
	} catch (error) {
		await db.query('ROLLBACK').catch(() => {}); // fails only if the connection is lost
		throw error;
	} finally {
		db.release();
	}
});

app.post('/saga/pick', await pickStep(pool));
app.use(demoRoutes(pool));
app.use((error, _request, response, _next) => {
	const conflict = ['40001', '25000'].includes(error.code); // a lock conflict, or the checkout is already decided
	response.status(conflict ? 409 : (error.status ?? 500)).json({ error: error.message });
});

const { port } = parseArgs({ options: { port: { type: 'string' } } }).values;
app.listen(Number(port), '127.0.0.1');
process.on('SIGTERM', () => process.exit());
