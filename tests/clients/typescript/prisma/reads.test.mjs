// Which of Prisma's reads wait for a holder, who has changed the customer Ann and added an order of hers.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { PrismaPg } from '@prisma/adapter-pg';
import { PrismaClient } from '@prisma/client';
import pg from 'pg';
import { hookPg, isConflict, Treaty, withXid } from 'treaty';

const treaty = new Treaty();
const admin = new pg.Pool({ connectionString: process.env.POSTGRESQL_ADMIN_URL });
const pool = hookPg(new pg.Pool({ connectionString: process.env.POSTGRESQL_DIRECT_URL, options: '-c treaty.lock_wait=0', max: 1, idleTimeoutMillis: 0 }));
const prisma = new PrismaClient({ adapter: new PrismaPg(pool) });
const recipe = /_count.*`(prisma\..*?)`/.exec(readFileSync(process.env.CAPTURE_GUIDE, 'utf8'))[1];
const [ann, bob] = [{ id: 1, email: 'ann' }, { id: 2, email: 'bob' }];

await admin.query(`SET ROLE shop;
	CREATE TABLE "Customer" (id int PRIMARY KEY, email text NOT NULL UNIQUE, profile jsonb NOT NULL);
	CREATE TABLE "Order" (id int PRIMARY KEY, "customerId" int NOT NULL REFERENCES "Customer");
	RESET ROLE;
	INSERT INTO "Customer" VALUES (1, 'ann', '{"card": {"owner": "ann"}}'), (2, 'bob', '{"card": {"owner": "bob"}}');
	INSERT INTO "Order" VALUES (1, 2)`);
await admin.query('SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()');
const holder = await treaty.begin('holder', { timeoutMs: 600_000 });
await withXid(holder, () => pool.query(`UPDATE "Customer" SET profile = '{}' WHERE id = 1; INSERT INTO "Order" VALUES (2, 1)`));

const run = (read, customer) => treaty.transaction('reader', async () => await read(customer));
const includedCount = async (where) => (await prisma.customer.findUnique({ where, include: { _count: true } }))._count.orders;
const found = async (where) => (await prisma.customer.findMany({ where })).length;
const probeRuns = async () => (await pool.query("SELECT sum(generic_plans)::int AS n FROM pg_prepared_statements WHERE name ~ '^treaty_at_probe'")).rows[0].n;

await test('_count makes a stranger wait, and the conflict says why', () =>
	assert.rejects(run(({ email }) => includedCount({ email }), bob), (error) => isConflict(error) && /widened/.test(inspect(error, { depth: 9 }))));

const narrow = {
	"the guide's recipe for _count": ({ id }) => new Function('prisma', 'customerId', `return ${recipe}`)(prisma, id),
	"_count by the parent's id": ({ id }) => includedCount({ id }),
	insensitive: ({ email }) => found({ email: { equals: email.toUpperCase(), mode: 'insensitive' } }),
	'a JSON path': ({ email }) => found({ profile: { path: ['card', 'owner'], equals: email } }),
};
for (const [name, read] of Object.entries(narrow))
	await test(`only a rival waits, by a plan and by a compiled probe: ${name}`, async () => {
		for (const compiled of [false, true]) {
			const before = await probeRuns(); // the pool replaces its connection after an error
			assert.equal(await run(read, bob), 1);
			assert.equal((await probeRuns()) > before, compiled);
			await assert.rejects(run(read, ann), isConflict);
		}
	});

await treaty.rollback(holder, { waitMs: 60_000 });
await Promise.all([admin.end(), pool.end()]);
