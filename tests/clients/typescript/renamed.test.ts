// Each hook against a copy of its driver in which one private name is renamed, as a later release might do.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type mysql from 'mysql2/promise';
import pg from 'pg';
import type Cursor from 'pg-cursor';
import type postgres from 'postgres';
import { hookMysql2, hookPg, hookPostgres, Treaty } from 'treaty';

const env = (name: string) => process.env[name]!;
const treaty = new Treaty();
process.chdir(fileURLToPath(new URL('..', import.meta.url)));

/** The copy is in this application's folder, so it finds the driver's dependencies. */
async function renamed(driver: string, entry: string, name: string): Promise<unknown> {
	const copy = mkdtempSync('renamed-');
	const rename = (folder: string) => {
		for (const file of readdirSync(folder, { withFileTypes: true })) {
			const path = `${folder}/${file.name}`;
			if (file.isDirectory()) rename(path);
			else if (path.endsWith('.js'))
				writeFileSync(path, readFileSync(path, 'utf8').replace(new RegExp(`(?<![\\w/'])${name}\\b`, 'g'), `${name}2`));
		}
	};
	try {
		cpSync(`node_modules/${driver}`, copy, { recursive: true });
		rename(copy);
		return ((await import(`../${copy}/${entry}`)) as { default: unknown }).default;
	} finally {
		rmSync(copy, { recursive: true });
	}
}

async function withClient(
	driver: typeof pg,
	url: string,
	work: (client: pg.Client) => Promise<unknown>,
): Promise<void> {
	const client = hookPg(new driver.Client(env(url))).on('error', () => {});
	await client.connect();
	try {
		await work(client);
	} finally {
		await client.end();
	}
}

const DRIVERS: Record<
	string,
	{ entry: string; names: string[]; write(driver: unknown, insert: string): Promise<unknown> }
> = {
	pg: {
		entry: 'lib/index.js',
		names: ['readyForQuery', 'handleReadyForQuery', 'handleCommandComplete'],
		write: (driver, insert) =>
			withClient(driver as typeof pg, 'POSTGRESQL_DIRECT_URL', (client) => client.query(insert)),
	},
	'pg-cursor': {
		entry: 'index.js',
		names: ['state'],
		write: (driver, insert) =>
			withClient(pg, 'POSTGRESQL_DIRECT_URL', (client) => client.query(new (driver as typeof Cursor)(insert)).read(1)),
	},
	postgres: {
		entry: 'src/index.js',
		names: ['handle', 'handler', 'cursorFn', 'onlyDescribe'],
		write: async (driver, insert) =>
			await hookPostgres((driver as typeof postgres)(env('POSTGRESQL_DIRECT_URL'))).unsafe(insert),
	},
	mysql2: {
		entry: 'promise.js',
		names: ['addCommand', 'start'],
		write: async (driver, insert) => {
			const pool = hookMysql2((driver as typeof mysql).createPool(env('MYSQL_PROXY_URL')));
			try {
				await pool.query(insert);
			} finally {
				await pool.end();
			}
		},
	},
};

for (const [driver, { entry, names, write }] of Object.entries(DRIVERS)) {
	const { version } = JSON.parse(readFileSync(`node_modules/${driver}/package.json`, 'utf8')) as { version: string };
	for (const name of names) {
		await test(`the hook refuses ${driver} without ${name}`, { timeout: 60_000 }, async () => {
			const changed = await renamed(driver, entry, name);
			await assert.rejects(
				treaty.transaction('renamed', () => write(changed, `INSERT INTO items (id) VALUES ('${randomUUID()}')`)),
				(error: Error) => error.message.startsWith(`treaty does not support ${driver} ${version}: `),
			);
		});
	}
}
