import mysql from 'mysql2/promise';
import { initSql, plainSql, url } from './steps.mjs';

// NO_GOOD_INDEX_USED and NO_INDEX_USED depend on InnoDB's statistics, which vary between runs.
const PLAN_FLAGS = 0x30;

const db = await mysql.createConnection({ uri: url.href, supportBigNumbers: true });
if (initSql) await db.query(initSql);
for (const method of ['query', 'execute']) {
	await plainSql(method, async (sql, values) => {
		const [result] = await db[values.length ? method : 'query'](sql, values);
		return Array.isArray(result) ? result : { ...result, serverStatus: result.serverStatus & ~PLAN_FLAGS };
	});
}
await db.end();
