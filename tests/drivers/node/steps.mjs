// What the Node programs share: the output format, values, and the plain SQL.
export const url = new URL(process.argv[2]);
export const isPg = url.protocol === 'postgresql:';
export const initSql = process.env.INIT_SQL;
export const sample = {
	big: '9223372036854775807', amount: '-0.000001', ratio: 1e-30, flag: false, note: "a'b\\ 🙂",
	born: new Date('2024-02-29'), raw: Buffer.from([0, 255, 39]), moment: new Date('2024-01-02T03:04:05.678Z'),
};

export async function step(name, work) {
	try {
		console.log(`${name}\t${JSON.stringify(await work(), (_, v) => typeof v === 'bigint' ? `${v}n` : v)}`);
	} catch (error) {
		console.log(`${name}\tERROR ${JSON.stringify(error.message)}`);
	}
}

export const errorOf = (promise) => promise.then(
	() => { throw new Error('no error'); },
	(error) => [error.name, error.code, error.message, error.detail, error.constraint]);

// The work of a driver. Each round leaves rows for the next one to change.
export async function plainSql(round, run) {
	const add = 'INSERT INTO author (name, balance) VALUES (?, ?)';
	const pay = 'UPDATE author SET balance = balance + ? WHERE id = ?';
	const returning = isPg ? ' RETURNING *' : '';
	const upsert = isPg ? 'ON CONFLICT (name) DO UPDATE SET balance = author.balance + excluded.balance'
		: 'ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)';
	const [columns, values] = [Object.keys(sample), Object.values(sample)];
	const one = (name, sql, ...values) => step(`${round}: ${name}`, () => run(sql, values));

	await one('insert', add + returning, `new ${round}`, 1);
	await step(`${round}: queued updates`, () => Promise.all([1, 2, 3, 99].map((id) => run(pay, [3, id]))));
	await one('upsert', `${add}, (?, ?) ${upsert}`, 'bob', 7, `upserted ${round}`, 8);
	await one('cascading delete', 'DELETE FROM book WHERE author_id = ?', 2);
	await one('insert batch', `INSERT INTO book (author_id, title, price) VALUES ${Array(3).fill('(2, ?, ?)')}`,
		'a', 1, 'b', 2.5, 'c', '3.25');
	await one('insert types', `INSERT INTO sample (id, doc, ${columns}) VALUES (3, '[1]', ${columns.map(() => '?')})`, ...values);
	await one('update types', `UPDATE sample SET ${columns.map((c) => `${c} = ?`)} WHERE id = 1${returning}`, ...values);
	await one('read types', 'SELECT * FROM sample WHERE id > ? ORDER BY id FOR UPDATE', 0);
	await one('delete types', `DELETE FROM sample WHERE id > ?${returning}`, 1);
	await one('begin', 'BEGIN');
	await one('update in transaction', pay, 5, 2);
	await one('savepoint', 'SAVEPOINT s');
	await one('update after savepoint', pay, 6, 3);
	await step(`${round}: duplicate`, () => errorOf(run(add, ['ann', 0])));
	await one('rollback to', 'ROLLBACK TO SAVEPOINT s');
	await one('commit', 'COMMIT');
	await step(`${round}: bad value`, () => errorOf(run(add, ['x'.repeat(65), 0])));
	await step(`${round}: unknown column`, () => errorOf(run('UPDATE author SET nothing = ? WHERE id = 1', [0])));
	await one('join', 'SELECT a.name, a.balance, b.price FROM author a JOIN book b ON b.author_id = a.id ORDER BY b.id');
}
