import pg from 'pg';
import postgres from 'postgres';
import { Barrier, hookPostgres, Once, Treaty } from 'treaty';

export const treaty = new Treaty({ application: 'next' });
export const sql = hookPostgres(postgres(process.env.POSTGRESQL_PROXY_URL));
export const once = Once.postgresql(sql);
export const barrier = Barrier.postgresql(new pg.Pool({ connectionString: process.env.POSTGRESQL_URL }));
export const record = (db, gid, op) => db.query('INSERT INTO effects (gid, op) VALUES ($1, $2)', [gid, op]);
