/*
 * What the pages are shown: a treatyd of our own, a participant whose answers
 * are in its paths, and the services of the checkout sample.
 */
import { strict as assert } from 'node:assert';
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

export async function until(what, check, ms = 120000) {
	const end = Date.now() + ms;
	for (;;) {
		const got = await check();
		if (got) return got;
		if (Date.now() > end) throw new Error(`waited ${ms} ms for ${what}`);
		await sleep(30);
	}
}

function listen(server, port = 0) {
	return new Promise((done, fail) => {
		server.on('error', fail);
		server.listen(port, '127.0.0.1', () => done(server.address().port));
	});
}

/* For what is killed and comes back: one that the system gives to no client, as
 * in samples/checkout/demo_lib/ports.py. */
export async function freePort() {
	for (;;) {
		const server = createServer();
		const port = 10100 + Math.floor(Math.random() * 1900); // fetch() and browsers refuse 10080
		if (!(await listen(server, port).catch(() => null))) continue;
		await new Promise((done) => server.close(done));
		return port;
	}
}

function isUp(port) {
	return new Promise((done) => {
		const socket = connect(port, '127.0.0.1');
		socket.on('connect', () => (socket.destroy(), done(true)));
		socket.on('error', () => done(false));
	});
}

/* Killed, and gone when it resolves. */
export function stop(child, signal = 'SIGKILL') {
	return new Promise((done) => {
		if (!child || child.exitCode !== null || child.signalCode !== null) return done();
		child.on('exit', done);
		child.kill(signal);
	});
}

export class World {
	constructor(treatyd) {
		this.treatyd = treatyd;
		this.folder = mkdtempSync(join(tmpdir(), 'treaty-console-'));
		this.data = join(this.folder, 'data');
		this.children = [];
		this.name = '127.0.0.1:7090'; // of the coordinator, in every xid
		this.targets = []; // URLs that treatyd may call, besides the participant
		this.said = ''; // what treatyd wrote to stderr
		this.refusing = true; // /fickle refuses until it is told not to
		this.down = false; // /fickle fails instead
		this.refused = ''; // the last body that /refuse got
		this.deaf = false; // the webhook's receiver takes nothing
		this.participant = createServer((request, response) => {
			let body = '';
			request.on('data', (part) => (body += part));
			request.on('end', () => {
				const path = new URL(request.url, 'http://x').pathname;
				if (path === '/refuse') this.refused = body;
				const no = path === '/refuse' || (path === '/fickle' && this.refusing);
				const status = path === '/fickle' && this.down ? 500 : no ? 409 : path === '/busy' || (path === '/hook' && this.deaf) ? 500 : 200;
				response.writeHead(status, { 'Content-Type': 'application/json', 'TX-Receipt': 'participant' });
				response.end(status === 200
					? '{"big":9007199254740993}' : '{"error":"short","message":"not enough"}');
			});
		});
	}

	async begin(...options) {
		this.there = await listen(this.participant);
		this.port = await freePort();
		this.agents = `tcp://127.0.0.1:${await freePort()}`;
		this.base = `http://127.0.0.1:${this.port}`;
		const secret = join(this.folder, 'webhook-secret');
		writeFileSync(secret, 'a secret of some length\n', { mode: 0o600 });
		this.options = ['--webhook-url', this.at('/hook'), '--webhook-secret-file', secret, ...options];
		await this.start();
	}

	at(path) {
		return `http://127.0.0.1:${this.there}${path}`;
	}

	async start() {
		this.coordinator = spawn(
			this.treatyd,
			['--data-dir', this.data, '--coordinator', this.name,
				'--agents-listen', this.agents, '--http-listen', `127.0.0.1:${this.port}`,
				'--http-targets', [this.at('/'), ...this.targets].join(' '), '--log-level', 'error', ...this.options],
			{ stdio: ['ignore', 'inherit', 'pipe'] },
		);
		this.coordinator.stderr.on('data', (text) => {
			this.said += text;
		});
		await until('treatyd', async () => {
			assert.equal(this.coordinator.exitCode ?? this.coordinator.signalCode, null, this.said);
			const answer = await fetch(`${this.base}/readyz`).catch(() => null);
			return answer?.ok;
		});
	}

	/* A program as whoever may read the data directory. */
	async api(path, body, headers = {}) {
		const response = await this.ask(path, body, headers);
		const answer = await response.json();
		assert.ok(response.ok, `${path}: ${JSON.stringify(answer)}`);
		return answer;
	}

	ask(path, body, headers = {}) {
		return fetch(`${this.base}/api/v1/${path}`, {
			method: body ? 'POST' : 'GET',
			headers: {
				Authorization: `Bearer ${readFileSync(join(this.data, 'token'), 'utf8').trim()}`,
				...(body ? { 'Content-Type': 'application/json' } : {}),
				...headers,
			},
			body: body ? JSON.stringify(body) : undefined,
		});
	}

	/* Told to end, it stops what it started. */
	endOnSignals(...more) {
		for (const signal of ['SIGTERM', 'SIGINT'])
			process.once(signal, async () => {
				for (const end of more) await end();
				await this.end();
				process.exit(1);
			});
	}

	async end() {
		for (const child of this.children) await stop(child);
		await stop(this.coordinator);
		this.participant.closeAllConnections?.();
		this.participant.close();
		rmSync(this.folder, { recursive: true, force: true });
	}

	/* ---- the checkout: order, user and goods on SQLite files ---- */

	async checkout(binaries) {
		const ports = {};
		for (const name of ['user', 'goods', 'order']) ports[name] = await freePort();
		this.shop = Object.fromEntries(
			Object.entries(ports).map(([name, port]) => [name, `http://127.0.0.1:${port}`]));
		for (const name of ['user', 'goods', 'order']) {
			const file = binaries.find((b) => b.endsWith(`checkout-${name}`));
			assert.ok(file && existsSync(file), `checkout-${name} is needed`);
			this.children.push(spawn(file, [
				'--port', String(ports[name]), '--db', `sqlite:${this.folder}/${name}.db`,
				'--treaty', this.agents,
				...(name === 'order'
					? ['--user', this.shop.user, '--goods', this.shop.goods, '--points', this.at('/points')]
					: []),
			], { stdio: ['ignore', 'ignore', 'inherit'] }));
			await until(name, () => isUp(ports[name]));
		}
		await this.tell('goods', '/stock', { item: 'book', quantity: 100, price: 20 });
	}

	async tell(service, path, body) {
		const answer = await fetch(this.shop[service] + path, {
			method: body ? 'POST' : 'GET',
			headers: { 'Content-Type': 'application/json' },
			body: body ? JSON.stringify(body) : undefined,
		});
		return answer.json();
	}

	async balance(user) {
		return (await this.tell('user', `/wallet?user=${user}`)).balance;
	}

	/*
	 * A checkout that cannot be undone: somebody writes the wallet by hand while
	 * it waits for its decision, and the order is refused then. Returns its xid.
	 */
	async dirtyCheckout(user, foreign) {
		await this.tell('user', '/wallet', { user, balance: 10000 });
		const token = `dirty-${user}`;
		const answer = this.tell('order', '/checkout', {
			mode: 'at', token, user, item: 'book', quantity: 3, hold_ms: 30000,
		});
		const xid = await until('the checkout to hold', async () => {
			const { holding } = await this.tell('order', '/holding');
			return holding.find((h) => h.token === token)?.xid;
		});
		execFileSync('python3', ['-c', `import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=10)
db.execute("UPDATE wallet SET balance = ? WHERE user_id = ?", (sys.argv[3], sys.argv[2]))
db.commit()`, join(this.folder, 'user.db'), user, String(foreign)]);
		await this.tell('order', '/release', { token, refuse: 1 });
		await answer;
		await until('the branch to hang', async () => (await this.api(`transactions/${xid}`)).hung);
		return xid;
	}
}

export function folderOf(path) {
	mkdirSync(path, { recursive: true });
	return path;
}
