// What the tests of Next.js and of the ORMs share. `admin` is a direct connection without a hook.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Treaty } from 'treaty';

export const treaty = new Treaty();
export const admin = new pg.Pool({ connectionString: process.env.POSTGRESQL_ADMIN_URL, allowExitOnIdle: true });

/** Returns the n of the rows whose id has the prefix, by the rest of the id. */
export async function stored(prefix) {
	const { rows } = await admin.query('SELECT id, n FROM items WHERE starts_with(id, $1)', [prefix]);
	return Object.fromEntries(rows.map(({ id, n }) => [id.slice(prefix.length), n]));
}

export async function newItem() {
	const id = randomUUID();
	await admin.query('INSERT INTO items (id, n) VALUES ($1, 10)', [id]);
	return id;
}

export async function finished(xid) {
	while (!(await treaty.status(xid)).finished) await sleep(10);
}
