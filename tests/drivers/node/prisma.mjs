import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { initSql, isPg, sample, step, url } from './steps.mjs';

const { PrismaClient } = await import(`./prisma-${url.protocol.slice(0, -1)}/index.js`);
const adapter = isPg
	? new PrismaPg({ connectionString: url.href, onConnect: (client) => initSql && client.query(initSql) })
	: new PrismaMariaDb({
		host: url.hostname, port: Number(url.port), user: url.username, password: url.password,
		database: url.pathname.slice(1), initSql: initSql || undefined, allowPublicKeyRetrieval: true,
		connectionLimit: 2, connectTimeout: 60000, acquireTimeout: 90000,
	});
const db = new PrismaClient({ adapter, transactionOptions: { maxWait: 90000, timeout: 90000 } });
const books = { orderBy: { id: 'asc' }, include: { tags: { orderBy: { tag_id: 'asc' } } } };
const codeOf = (promise) => promise.then(() => { throw new Error('no error'); }, (error) => [error.code, error.meta]);

await step('create with children', () => db.author.create({
	data: { name: 'dan', books: { create: [
		{ title: 'one', price: 1.25, tags: { create: [{ tag: { connect: { id: 1 } } }, { tag: { create: { name: 'new' } } }] } },
		{ title: 'two', price: 2 }] } },
	include: { books },
}));
await step('update', () => db.author.update({ where: { name: 'ann' }, data: { balance: { increment: 3 } } }));
await step('update over a relation', () => db.book.updateMany(
	{ where: { author: { name: 'ann' } }, data: { price: { multiply: 2 } } }));
await step('delete with children', () => db.$transaction([
	db.book.deleteMany({ where: { author: { name: 'bob' } } }), db.author.delete({ where: { id: 2 } })]));
for (const name of ['cid', 'eve']) {
	await step(`upsert ${name}`, () => db.author.upsert({ where: { name }, create: { name }, update: { balance: 7 } }));
}
await step('batch', () => db.tag.createMany({ data: Array.from({ length: 20 }, (_, n) => ({ name: `${n}` })) }));
await step('batch without duplicates', () => db.author.createMany(
	{ data: [{ name: 'ann' }, { name: 'fay' }], skipDuplicates: true }));
await step('types', async () => {
	const data = { ...sample, big: BigInt(sample.big), doc: { b: ['雪'] } };
	return [await db.sample.create({ data: { id: 3, ...data } }), await db.sample.update({ where: { id: 1 }, data }),
		await db.sample.delete({ where: { id: 2 } })];
});
await step('savepoint', () => db.$transaction(async (tx) => {
	await tx.$executeRaw`UPDATE author SET balance = ${5} WHERE id = ${1}`;
	return codeOf(tx.$transaction(async (nested) => {
		await nested.tag.delete({ where: { id: 1 } });
		await nested.author.create({ data: { name: 'ann' } });
	}));
}, { isolationLevel: 'ReadCommitted' }));
await step('join', () => db.author.findMany({ orderBy: { id: 'asc' }, include: { books } }));
await db.$disconnect();
