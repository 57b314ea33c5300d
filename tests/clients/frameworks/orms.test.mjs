// The guide's recipes for Drizzle and TypeORM, read from the guide itself.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { eq, sql } from 'drizzle-orm';
import { drizzle as onPg } from 'drizzle-orm/node-postgres';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';
import { drizzle as onPostgres } from 'drizzle-orm/postgres-js';
import pg from 'pg';
import postgres from 'postgres';
import { hookPg, hookPostgres, isConflict, withXid } from 'treaty';
import { DataSource, EntitySchema } from 'typeorm';
import { newItem, stored, treaty } from './support.mjs';

const examples = [...readFileSync(process.env.GUIDE, 'utf8').matchAll(/^```js\n(.*?)^```/gms)].map(([, code]) => code);

/** Runs the example that contains the word, and returns its constant. */
function fromGuide(word, more) {
	const scope = { pg, postgres, hookPg, hookPostgres, connectionString: process.env.POSTGRESQL_PROXY_URL, ...more };
	return new Function(...Object.keys(scope), examples.find((code) => code.includes(word)).replace(/^const \w+ =/, 'return'))(...Object.values(scope));
}

function drizzleCalls(db) {
	const items = pgTable('items', { id: text().primaryKey(), n: integer() });
	return {
		db,
		insert: (on, id) => on.insert(items).values({ id, n: 1 }).returning(),
		take: (on, id) => on.update(items).set({ n: sql`${items.n} - 1` }).where(eq(items.id, id)),
		remove: (on, id) => on.delete(items).where(eq(items.id, id)),
		end: () => db.$client.end(),
	};
}

const Item = new EntitySchema({ name: 'items', columns: { id: { type: 'varchar', primary: true }, n: { type: 'int' } } });
const ORMS = {
	'Drizzle on postgres.js': () => drizzleCalls(fromGuide('drizzle-orm/postgres-js', { drizzle: onPostgres })),
	'Drizzle on node-pg': () => drizzleCalls(fromGuide('drizzle-orm/node-postgres', { drizzle: onPg })),
	async TypeORM() {
		const source = await fromGuide('new DataSource', { DataSource, entities: [Item] }).initialize();
		return {
			db: source.manager,
			insert: (on, id) => on.save(Item, { id, n: 1 }),
			take: (on, id) => on.decrement(Item, { id }, 'n', 1),
			remove: (on, id) => on.delete(Item, { id }),
			end: () => source.destroy(),
		};
	},
};

for (const [name, open] of Object.entries(ORMS)) {
	const { db, insert, take, remove, end } = await open();
	const change = async (on, id) => {
		await insert(on, `${id}-new`);
		await insert(on, `${id}-gone`);
		await take(on, id);
		await remove(on, `${id}-gone`);
	};
	const forms = {
		autocommit: (id) => change(db, id),
		transaction: (id) => db.transaction((tx) => change(tx, id)),
		savepoints: (id) =>
			db.transaction(async (tx) => {
				await assert.rejects(tx.transaction(async (inner) => (await take(inner, id), assert.fail('undo'))), /undo/);
				await tx.transaction((inner) => change(inner, id));
			}),
	};
	for (const [form, write] of Object.entries(forms))
		await test(`${name}, ${form}: each of 30 requests at once stays in its own transaction`, async () => {
			const ids = await Promise.all(Array.from({ length: 30 }, newItem));
			const xids = await Promise.all(ids.map((_, i) => (i % 3 ? treaty.begin('orm', { timeoutMs: 600_000 }) : undefined)));
			await Promise.all(ids.map((id, i) => withXid(xids[i], () => write(id))));
			for (const [i, id] of ids.entries()) {
				assert.deepEqual(await stored(id), { '': 9, '-new': 1 });
				if (xids[i]) await treaty[i % 3 === 1 ? 'rollback' : 'commit'](xids[i], { waitMs: 60_000 });
				assert.deepEqual(await stored(id), i % 3 === 1 ? { '': 10 } : { '': 9, '-new': 1 });
			}
		});

	await test(`${name}: a lock conflict is recognised`, async () => {
		// The older transaction waits only briefly.
		const [id, waiter, holder] = [await newItem(), await treaty.begin('waiter'), await treaty.begin('holder')];
		await withXid(holder, () => take(db, id));
		await assert.rejects(withXid(waiter, () => db.transaction((tx) => take(tx, id))), isConflict);
		for (const xid of [waiter, holder]) await treaty.rollback(xid, { waitMs: 60_000 });
		assert.deepEqual(await stored(id), { '': 10 });
	});
	await end();
}
