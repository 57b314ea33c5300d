import { DataTypes as T, Sequelize } from 'sequelize';
import { errorOf, initSql, isPg, sample, step, url } from './steps.mjs';

const db = new Sequelize(url.href, { logging: false, define: { timestamps: false, freezeTableName: true } });
if (initSql) db.afterConnect((connection) => (isPg ? connection : connection.promise()).query(initSql));
const Author = db.define('author', { name: { type: T.STRING, unique: true }, balance: T.INTEGER });
const Book = db.define('book', { title: T.STRING, price: T.DECIMAL(8, 2) });
const Tag = db.define('tag', { name: T.STRING });
const Sample = db.define('sample', {
	big: T.BIGINT, amount: T.DECIMAL(20, 6), ratio: T.DOUBLE, flag: T.BOOLEAN, note: T.TEXT,
	born: T.DATEONLY, raw: T.BLOB, moment: T.DATE(6), doc: T.JSON,
});
Author.hasMany(Book, { foreignKey: 'author_id' });
Book.belongsToMany(Tag, { through: 'book_tag', foreignKey: 'book_id', otherKey: 'tag_id' });

await step('create with children', () => Author.create(
	{ name: 'dan', balance: 1, books: [{ title: 'new', price: 1.25, tags: [{ name: 'new' }] }] },
	{ include: { model: Book, include: Tag } }));
await step('set association', async () => (await Book.findByPk(1)).setTags([2, 3]));
await step('increment', () => Author.increment('balance', { by: 3, where: { id: 1 } }));
await step('delete', () => Book.destroy({ where: { author_id: 2 } }));
await step('upsert', async () => [
	await Author.upsert({ name: 'bob', balance: 7 }), await Author.upsert({ name: 'eve', balance: 8 })]);
await step('batch', () => Tag.bulkCreate(Array.from({ length: 20 }, (_, n) => ({ name: `${n}` }))));
await step('batch upsert', () => Tag.bulkCreate(
	[{ id: 1, name: 'renamed' }, { id: 100, name: 'far' }], { updateOnDuplicate: ['name'] }));
await step('types', async () => [
	await Sample.create({ id: 3, doc: { b: ['雪'] }, ...sample }), await Sample.update(sample, { where: { id: 1 } }),
	await Sample.findAll({ order: ['id'] }), await Sample.destroy({ where: { id: 2 } })]);
await step('savepoint', () => db.transaction(async (transaction) => {
	const author = await Author.findByPk(1, { transaction, lock: true });
	await author.update({ balance: 5 }, { transaction });
	return errorOf(db.transaction({ transaction }, async (transaction) => {
		await Tag.destroy({ where: { id: 1 }, transaction });
		await Author.create({ name: 'ann', balance: 0 }, { transaction });
	}));
}));
await step('findCreateFind()', () => Author.findCreateFind({ where: { name: 'fay' }, defaults: { balance: 0 } }));
await step('join', () => Author.findAll({ include: Book, order: ['id', [Book, 'id']] }));
await step('findOrCreate()', async () => {
	const [tag, created] = await Tag.findOrCreate({ where: { id: 200, name: 'found' } });
	await tag.destroy();
	return created;
});
await db.close();
