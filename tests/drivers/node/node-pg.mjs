import { createHash } from 'node:crypto';
import pg from 'pg';
import { initSql, plainSql, url } from './steps.mjs';

const db = new pg.Client(url.href);
await db.connect();
if (initSql) await db.query(initSql);
for (const round of ['unnamed', 'named']) {
	await plainSql(round, async (sql, values) => {
		let n = 0;
		const name = round === 'named' ? createHash('sha1').update(sql).digest('hex') : undefined;
		const result = await db.query({ name, text: sql.replace(/\?/g, () => `$${++n}`), values });
		return [result.command, result.rowCount, result.fields.map((f) => [f.name, f.dataTypeID]), result.rows];
	});
}
await db.end();
