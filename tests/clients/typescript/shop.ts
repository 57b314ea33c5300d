// The shop of the shared cases. Each function returns a status and a body, for any framework.
import { randomUUID } from 'node:crypto';
import axios from 'axios';
import pg from 'pg';
import { afterCommit, ConflictError, hookPg, isConflict, Once, Treaty, xidFetch } from 'treaty';

export interface Purchase {
	order: string;
	buyer: string;
	item: string;
	price: number;
	decline?: boolean;
}

class Declined extends Error {}

const treaty = new Treaty();
const pool = hookPg(new pg.Pool({ connectionString: process.env.POSTGRESQL_PROXY_URL, max: 30 }));
const baseURL = `http://127.0.0.1:${process.env.PORT}`;
const wallet = axios.create({ baseURL, adapter: 'fetch', env: { fetch: xidFetch([baseURL]) }, validateStatus: null });
const INSERT = 'INSERT INTO items (id, n) VALUES ($1, $2)';

export const once = Once.postgresql(pool);

async function update(db: pg.Pool | pg.PoolClient, sql: string, values: unknown[]): Promise<void> {
	if (!(await db.query(sql, values)).rowCount) throw new Declined();
}

async function answer(declined: number, work: Promise<void>): Promise<[number, object]> {
	try {
		await work;
		return [200, { receipt: randomUUID() }];
	} catch (error) {
		if (error instanceof Declined) return [declined, {}];
		if (isConflict(error)) return [423, {}];
		throw error;
	}
}

async function checkout({ order, buyer, item, price, decline }: Purchase): Promise<void> {
	afterCommit(() => pool.query(INSERT, [`${order}-mail`, 0]));
	// The second call is a retry, as after a lost response.
	for (let i = 0; i < 2; i++) {
		const { status } = await wallet.post('/shop/pay', { buyer, price }, { headers: { 'Idempotency-Key': 'pay' } });
		if (status === 402) throw new Declined();
		if (status === 423) throw new ConflictError('the wallet is locked');
		if (status !== 200) throw new Error(`the wallet answered ${status}`);
	}
	const db = await pool.connect();
	try {
		await db.query('BEGIN');
		await db.query(INSERT, [order, price]);
		await update(db, 'UPDATE items SET n = n - 1 WHERE id = $1 AND n > 0', [item]);
		await db.query('COMMIT');
	} catch (error) {
		await db.query('ROLLBACK');
		throw error;
	} finally {
		db.release();
	}
	if (decline) throw new Declined();
}

/** Handles no error, so the framework answers a conflict with 500. */
export async function reserve({ order, item }: Purchase): Promise<[number, object]> {
	const db = await pool.connect();
	try {
		await db.query('BEGIN');
		await db.query(INSERT, [order, 0]);
		const { rowCount } = await db.query('UPDATE items SET n = n - 1 WHERE id = $1 AND n > 0', [item]);
		await db.query('COMMIT');
		return [rowCount ? 200 : 402, {}];
	} finally {
		await db.query('ROLLBACK');
		db.release();
	}
}

async function callReserve(purchase: Purchase): Promise<void> {
	if ((await wallet.post('/shop/reserve', purchase)).status !== 200) throw new Declined();
}

export const order = (purchase: Purchase) =>
	answer(
		409,
		treaty.retry(purchase.order, () => callReserve(purchase), { attempts: 50 }),
	);
export const buy = (purchase: Purchase) =>
	answer(
		409,
		treaty.retry('buy', () => checkout(purchase), { attempts: 50 }),
	);
export const pay = ({ buyer, price }: Purchase) =>
	answer(402, update(pool, 'UPDATE items SET n = n - $1 WHERE id = $2 AND n >= $1', [price, buyer]));
export const topUp = ({ buyer, price }: Purchase) =>
	answer(404, update(pool, 'UPDATE items SET n = n + $1 WHERE id = $2', [price, buyer]));
