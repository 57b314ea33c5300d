// The guide's recipes for ORMs and Apollo, read from the guide itself.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { ApolloClient, ApolloLink, gql, HttpLink, InMemoryCache } from '@apollo/client';
import { BatchHttpLink } from '@apollo/client/link/batch-http';
import * as mikro7 from '@mikro-orm/postgresql';
import { eq, sql } from 'drizzle-orm';
import { int, mysqlTable, text as mysqlText } from 'drizzle-orm/mysql-core';
import { drizzle as onMysql } from 'drizzle-orm/mysql2';
import { drizzle as onPg } from 'drizzle-orm/node-postgres';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';
import { drizzle as onPostgres } from 'drizzle-orm/postgres-js';
import { Kysely, PostgresDialect } from 'kysely';
import * as mikro6 from 'mikro6';
import mysql from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import { afterRollback, currentXid, hookPg, hookPostgres, isConflict, outside, withXid, xidFetch, xidMiddleware } from 'treaty';
import { Barrier, ConflictError, participant, RefusedError, RolledBackError } from 'treaty';
import { DataSource, EntitySchema } from 'typeorm';
import { newItem, stored, treaty } from './support.mjs';

const guide = readFileSync(process.env.GUIDE, 'utf8');
const examples = [...guide.matchAll(/^```js\n(.*?)^```/gms)].map(([, code]) => code);

/** Runs the example that contains the word, and returns its last constant. */
function fromGuide(word, more, edit = (code) => code) {
	const scope = { pg, postgres, hookPg, hookPostgres, connectionString: process.env.POSTGRESQL_PROXY_URL, ...more };
	return new Function(...Object.keys(scope), edit(examples.find((code) => code.includes(word))).replace(/^const \w+ =(?: await)?(?!.*^const )/ms, 'return'))(...Object.values(scope));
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

/** `hook` is the option that the guide gives this version in place of its example's. */
function mikroVersion({ EntitySchema, LockMode, MikroORM, raw, RequestContext }, hook) {
	const MikroItem = new EntitySchema({ name: 'Items', properties: { id: { type: 'string', primary: true }, n: { type: 'number' } } });
	const MikroOrder = new EntitySchema({ name: 'Orders', properties: { id: { type: 'string', primary: true }, buyer: { kind: 'm:1', entity: () => MikroItem } } });
	const scope = { MikroORM, RequestContext, currentXid, outside, entities: [MikroItem, MikroOrder] };
	const open = (edit) => fromGuide('MikroORM.init', scope, (code) => edit(hook ? code.replace(/driverOptions: .*/, `${hook},`) : code));
	const openMikro = () => open((code) => code);
	const openWithHookAlone = () => open((code) => code.replace(/^ {2}context\(.*/ms, '});'));
	return { LockMode, MikroItem, MikroOrder, openMikro, openWithHookAlone, raw, RequestContext };
}
const MIKRO = {
	'MikroORM 6': mikroVersion(mikro6, /On version 6, replace `driverOptions` with `(.*?)`/.exec(guide)[1]),
	'MikroORM 7': mikroVersion(mikro7),
};

async function mikroCalls({ MikroItem, openMikro, raw, RequestContext }) {
	const orm = await openMikro();
	return {
		db: orm.em,
		transaction: (on, work) => RequestContext.create(orm.em, () => on.transactional(work)),
		insert: (on, id) => on.insert(MikroItem, { id, n: 1 }),
		take: (on, id) => on.nativeUpdate(MikroItem, { id }, { n: raw('n - 1') }),
		remove: (on, id) => on.nativeDelete(MikroItem, { id }),
		end: () => orm.close(),
	};
}

const ORMS = {
	Kysely() {
		const db = fromGuide('new Kysely', { Kysely, PostgresDialect });
		return {
			db,
			async transaction(on, work) {
				if (on === db) {
					const tx = await db.startTransaction().execute();
					return work(tx).then(() => tx.commit().execute()).catch((error) => tx.rollback().execute().then(() => Promise.reject(error)));
				}
				const inner = await on.savepoint('nested').execute();
				return work(inner).catch((error) => inner.rollbackToSavepoint('nested').execute().then(() => Promise.reject(error)));
			},
			insert: (on, id) => on.insertInto('items').values({ id, n: 1 }).execute(),
			take: (on, id) => on.updateTable('items').set((e) => ({ n: e('n', '-', 1) })).where('id', '=', id).execute(),
			remove: (on, id) => on.deleteFrom('items').where('id', '=', id).execute(),
			end: () => db.destroy(),
		};
	},
	'MikroORM 6': () => mikroCalls(MIKRO['MikroORM 6']),
	'MikroORM 7': () => mikroCalls(MIKRO['MikroORM 7']),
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
	const { db, insert, take, remove, end, transaction = (on, work) => on.transaction(work) } = await open();
	const change = async (on, id) => {
		await insert(on, `${id}-new`);
		await insert(on, `${id}-gone`);
		await take(on, id);
		await remove(on, `${id}-gone`);
	};
	const forms = {
		autocommit: (id) => change(db, id),
		transaction: (id) => transaction(db, (tx) => change(tx, id)),
		savepoints: (id) =>
			transaction(db, async (tx) => {
				await assert.rejects(transaction(tx, async (inner) => (await take(inner, id), assert.fail('undo'))), /undo/);
				await transaction(tx, (inner) => change(inner, id));
			}),
	};
	for (const [form, write] of Object.entries(forms))
		await test(`${name}, ${form}: each of 30 requests at once stays in its own transaction`, async () => {
			const ids = await Promise.all(Array.from({ length: 30 }, newItem));
			const xids = await Promise.all(ids.map((_, i) => (i % 3 ? treaty.begin('orm', { timeoutMs: 600_000 }) : undefined)));
			await Promise.all(ids.map((id, i) => (xids[i] ? withXid(xids[i], () => write(id)) : outside(() => write(id)))));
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
		await assert.rejects(withXid(waiter, () => transaction(db, (tx) => take(tx, id))), isConflict);
		for (const xid of [waiter, holder]) await treaty.rollback(xid, { waitMs: 60_000 });
		assert.deepEqual(await stored(id), { '': 10 });
	});

	await test(`${name}: a block ends with the documented errors`, async () => {
		const [id, holder] = [await newItem(), await treaty.begin('holder')];
		const late = async (xid) => (await treaty.rollback(xid), transaction(db, (tx) => take(tx, id)));
		await assert.rejects(treaty.transaction('late', late), RolledBackError);
		await withXid(holder, () => take(db, id));
		const busy = treaty.retry('busy', () => transaction(db, (tx) => take(tx, id)), { timeoutMs: 500 });
		await assert.rejects(busy, (error) => error instanceof ConflictError && isConflict(error.cause));
		await treaty.rollback(holder, { waitMs: 60_000 });
	});
	await end();
}

for (const [name, { LockMode, MikroItem, MikroOrder, openMikro, openWithHookAlone, RequestContext }] of Object.entries(MIKRO)) {
	const orm = await openMikro();
	const flushes = { flush: (work) => work().then(() => orm.em.flush()), transactional: (work) => orm.em.transactional(work) };
	for (const [form, flushed] of Object.entries(flushes)) {
		await test(`${name}, ${form}: retry forgets the failed attempt`, async () => {
			const id = await newItem();
			let attempts = 0;
			const sell = async () => {
				const item = await orm.em.findOneOrFail(MikroItem, id);
				if (++attempts === 1) {
					const holder = await outside(() => treaty.begin('holder'));
					await withXid(holder, () => orm.em.nativeUpdate(MikroItem, id, { n: 5 }));
					afterRollback(() => treaty.commit(holder, { waitMs: 60_000 }));
				}
				await flushed(async () => {
					item.n--;
					orm.em.create(MikroItem, { id: `${id}-${attempts}`, n: 1 });
				});
			};
			await RequestContext.create(orm.em, () => treaty.retry('sell', sell).then(() => orm.em.flush()));
			assert.deepEqual(await stored(id), { '': 4, '-2': 1 });
		});

		await test(`${name}, ${form}: an entity from before the block may be read, but not changed`, () =>
			RequestContext.create(orm.em, async () => {
				const id = await newItem();
				const item = await orm.em.findOneOrFail(MikroItem, id);
				await treaty.retry('copy', () => flushed(async () => orm.em.create(MikroItem, { id: `${id}-new`, n: item.n })));
				await assert.rejects(treaty.retry('sell', () => flushed(async () => item.n--)), /load it inside the block/);
				assert.deepEqual(await stored(id), { '': 10, '-new': 10 });
			}));
	}
	for (const [form, use] of Object.entries({
		'reads it again': () => {},
		'refers to it first': (buyer) => orm.em.create(MikroOrder, { id: randomUUID(), buyer }, { persist: false }),
		'persists a reference first': (buyer) => orm.em.create(MikroOrder, { id: randomUUID(), buyer }),
	}))
		await test(`${name}: a block that ${form} gets no value of the login's that was rolled back`, () =>
			RequestContext.create(orm.em, async () => {
				const [id, holder] = [await newItem(), await treaty.begin('promotion')];
				await withXid(holder, () => orm.em.nativeUpdate(MikroItem, id, { n: 50 }));
				const buyer = await orm.em.findOneOrFail(MikroItem, id);
				await treaty.rollback(holder, { waitMs: 60_000 });
				const seen = await treaty.retry('buy', async () => (use(buyer), (await orm.em.findOneOrFail(MikroItem, id)).n));
				assert.equal(seen, 10);
			}));

	await test(`${name}: the hook alone is refused in a request`, async (t) => {
		const bare = await openWithHookAlone();
		t.after(() => bare.close());
		const id = await newItem();
		const read = (em) => treaty.retry('read', async () => (await em.findOneOrFail(MikroItem, id)).n);
		await assert.rejects(RequestContext.create(bare.em, () => read(bare.em)), /options context and subscribers/);
		assert.equal(await read(bare.em.fork()), 10);
	});

	await test(`${name}: 40 checkouts of one item behind a login, more than the pool has connections`, async () => {
		const id = await newItem();
		const checkout = async () => {
			const buyer = await orm.em.findOneOrFail(MikroItem, await newItem());
			const buy = async (em) => {
				for (const each of [id, buyer.id]) (await em.findOneOrFail(MikroItem, each, { lockMode: LockMode.PESSIMISTIC_WRITE })).n--;
			};
			await treaty.retry('checkout', () => orm.em.transactional(buy));
			return stored(buyer.id);
		};
		const buyers = await Promise.all(Array.from({ length: 40 }, () => RequestContext.create(orm.em, checkout)));
		assert.deepEqual([buyers, await stored(id)], [Array(40).fill({ '': 9 }), { '': -30 }]);
	});
	await orm.close();
}

for (const [dialect, drizzle, pool, items] of [
	['postgresql', onPg, new pg.Pool({ connectionString: process.env.POSTGRESQL_ADMIN_URL }), pgTable('items', { id: text(), n: integer() })],
	['mysql', onMysql, mysql.createPool(process.env.MYSQL_URL), mysqlTable('items', { id: mysqlText(), n: int() })],
])
	await test(`a participant with Drizzle applies each call once, and rolls back with its barrier: ${dialect}`, async (t) => {
		const [barrier, db, id] = [Barrier[dialect](pool, { table: 'drizzle_barrier' }), drizzle({ client: pool }), randomUUID()];
		await barrier.createTable();
		await db.insert(items).values({ id, n: 1 });
		const failing = (own, { action, compensate }) =>
			participant(own, { compensate, action: (client, data) => action(client, data).then(() => assert.ok(!data.fails)) }, { onError() {} });
		const server = createServer(fromGuide('const reserve', { participant: failing, barrier, drizzle, items, eq, sql, RefusedError })).listen(0, '127.0.0.1');
		t.after(() => (server.close().closeAllConnections(), pool.end()));
		await once(server, 'listening');
		for (const [op, branch, fails, ...expected] of [
			['action', 1, true, 500, 1],
			['action', 1, false, 200, 0],
			['action', 1, false, 200, 0],
			['action', 2, false, 409, 0],
			['compensate', 1, false, 200, 1],
		]) {
			const url = `http://127.0.0.1:${server.address().port}/?gid=${id}&branch_id=${branch}&op=${op}&trans_type=saga`;
			const { status } = await fetch(url, { method: 'POST', body: JSON.stringify({ id, fails }) });
			assert.deepEqual([status, (await db.select().from(items).where(eq(items.id, id)))[0].n], expected);
		}
	});

await test('Apollo: each operation arrives with its own xid, and a batch under an xid is refused', async (t) => {
	const join = xidMiddleware();
	const server = createServer((request, response) =>
		join(request, response, async () => {
			const [body, result] = [await json(request), { data: { xid: currentXid() ?? 'none' } }];
			response.setHeader('content-type', 'application/json').end(JSON.stringify(Array.isArray(body) ? body.map(() => result) : result));
		}),
	).listen(0, '127.0.0.1');
	t.after(() => server.close().closeAllConnections());
	await once(server, 'listening');
	const uri = `http://127.0.0.1:${server.address().port}/graphql`;
	const apollo = fromGuide('new ApolloClient', { ApolloClient, ApolloLink, BatchHttpLink, HttpLink, InMemoryCache, currentXid, xidFetch, uri });
	const mutate = () => apollo.mutate({ mutation: gql('mutation { xid }') });
	const xids = Array.from({ length: 12 }, (_, i) => (i % 3 ? `tc:1:${i}` : 'none'));
	for (const call of [mutate, () => apollo.query({ query: gql('{ xid }'), fetchPolicy: 'no-cache' })]) {
		const results = await Promise.all(xids.map((xid) => (xid === 'none' ? outside(call) : withXid(xid, call))));
		assert.deepEqual(results.map(({ data }) => data.xid), xids);
	}
	apollo.setLink(new BatchHttpLink({ uri, fetch: xidFetch([uri]) }));
	await assert.rejects(treaty.transaction('pay', mutate), /refused: a batched GraphQL request/);
});
