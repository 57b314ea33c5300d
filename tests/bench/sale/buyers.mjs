// The buyers of sale.py, on pg or Prisma. Prints seconds, attempts and errors.
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { hookPg, Treaty } from 'treaty';

const [buyers, products, size, timeout] = ['BUYERS', 'PRODUCTS', 'POOL', 'TIMEOUT'].map((name) => Number(process.env[name]));
const connectionString = process.env.DATABASE_URL;
const treaty = new Treaty({ application: 'sale' });
class Pool extends pg.Pool {
	constructor(options) {
		super(size ? { ...options, max: size } : options);
	}
}

function onPg() {
	const pool = hookPg(new Pool({ connectionString }));
	return {
		take: (id) => pool.query('UPDATE items SET n = n - 1 WHERE id = $1', [id]),
		record: (buyer) => pool.query('INSERT INTO sale VALUES ($1)', [buyer]),
	};
}

// The client is the guide's recipe.
async function onPrisma() {
	const recipe = /^```js\n(const prisma.*?)^```/ms.exec(readFileSync(process.env.GUIDE, 'utf8'))[1];
	const [{ PrismaClient }, { PrismaPg }] = await Promise.all([import('@prisma/client'), import('@prisma/adapter-pg')]);
	const scope = { PrismaClient, PrismaPg, hookPg, pg: { Pool }, connectionString };
	const prisma = new Function(...Object.keys(scope), `${recipe}; return prisma;`)(...Object.values(scope));
	await prisma.$connect();
	return {
		take: (id) => prisma.$transaction((tx) => tx.items.update({ where: { id }, data: { n: { decrement: 1 } } })),
		record: (buyer) => prisma.$executeRaw`INSERT INTO sale VALUES (${buyer})`,
	};
}

const shop = process.argv[2] === 'pg' ? onPg() : await onPrisma();
let attempts = 0;
const started = performance.now();
const results = await Promise.allSettled(Array.from({ length: buyers }, (_, buyer) => treaty.retry('buy', async () => {
	attempts++;
	await shop.take(String(buyer % products));
	await sleep(50);
	await shop.record(buyer);
}, { timeoutMs: timeout * 1000 })));
const errors = results.filter((result) => result.status === 'rejected');
for (const { reason } of errors) console.error(reason.message);
console.log(`${(performance.now() - started) / 1000} ${attempts} ${errors.length}`);
process.exit(0);
