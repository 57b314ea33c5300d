// Runs clients/receipt_cases.txt against xidFetch() and the middleware.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { basename } from 'node:path';
import { json, text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { publicMiddleware, Treaty, TreatyError, withXid, xidFetch, xidMiddleware } from '../src/index.js';
import { givesReceipts, listNoReceipts } from '../src/receipts/wire.js';

const XID = 'tc:1:5';

type Case = Record<'name' | 'kind' | 'expected' | 'no_receipts' | 'method' | 'request' | 'read_only' | 'to', string> &
	Record<'calls' | 'status' | 'keys' | 'responds', number> &
	Record<'receipts' | 'tokens', string[]> & { headers: Record<string, string> };

/** Counts the events of the current case. */
const events = new Map<string, number>();
const note = (event: string) => events.set(event, (events.get(event) ?? 0) + 1);

function readCases(): Case[] {
	const cases: Case[] = [];
	let defaults = {};
	const file = readFileSync('../receipt_cases.txt', 'utf8');
	for (const [, first = '', rest = ''] of file.matchAll(/^([^#\s]+) ?(.*)/gm)) {
		const [inputs = '', expected = ''] = rest.split(' |');
		if (first === 'defaults') defaults = JSON.parse(rest) as object;
		else if (first.includes('typescript')) cases.at(-1)!.expected = rest;
		else if (!first.endsWith(':'))
			cases.push({ ...defaults, ...(JSON.parse(inputs) as Case), name: `${first} ${inputs}`, kind: first, expected });
	}
	assert.ok(cases.length > 0);
	return cases;
}

async function listen(t: TestContext, listener: RequestListener): Promise<string> {
	const server = createServer(listener).listen(0, '127.0.0.1');
	await once(server, 'listening');
	t.after(() => server.close().closeAllConnections());
	return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function coordinate(incoming: IncomingMessage): Promise<string> {
	const body = (await json(incoming)) as { status: string; receipts?: string[] };
	const route = basename(incoming.url!);
	if (route !== 'transactions') note(route === 'work' ? body.status : route);
	body.receipts?.forEach(() => note('presented'));
	return JSON.stringify({ xid: XID, status: { commit: 'Committed', rollback: 'Rollbacked' }[route] ?? 'Begin' });
}

async function makeCalls(c: Case): Promise<void> {
	const call = xidFetch(['http://stock'], (_url, init) => {
		const token = new Headers(init?.headers).get('TX-Call') ?? '';
		note(token[0] ?? 'unasked');
		const keys = Array.from({ length: c.keys }, () => ` tx-call.${randomBytes(8).toString('hex')}`).join('');
		if (new Headers(init?.headers).get('TX-Read-Only') === token) note('read_only');
		const headers = new Headers();
		for (const [name, value] of Object.entries(c.headers)) headers.set(name, value.replace('TOKEN', token));
		for (const receipt of c.receipts) headers.append('TX-Receipt', receipt.replace('TOKEN', token) + keys);
		return Promise.resolve(new Response(null, { status: c.status, headers }));
	});
	for (let i = 0; i < c.calls; i++) {
		try {
			await (await call('http://stock/take', { method: c.method, redirect: 'manual' })).text();
		} catch (error) {
			note(error instanceof TreatyError ? 'raises' : String(error));
		}
	}
}

async function serve(t: TestContext, c: Case): Promise<void> {
	const middleware = c.kind === 'joined' ? xidMiddleware() : publicMiddleware();
	const url = await listen(t, (incoming, outgoing) =>
		middleware(incoming, outgoing, () => void makeCalls(c).then(() => outgoing.writeHead(c.responds).end())),
	);
	const caller = c.read_only ? { 'TX-Read-Only': c.read_only } : { 'TX-XID': XID };
	const sent = request(url, { method: c.request, headers: { ...caller, 'TX-Call': c.tokens } }).end();
	const [response] = (await once(sent, 'response')) as [IncomingMessage];
	await text(response);
	const [token, ...keys] = response.headers['tx-receipt']?.toString().split(' ') ?? [];
	if (token !== undefined) {
		assert.equal(token, c.tokens[0]);
		note('receipt');
		keys.forEach(() => note('passed'));
	}
	if (response.headers['tx-conflict']) note('conflict');
	for (const mark of ['thrown', 'refused']) if (c.tokens.includes(String(response.headers[`tx-${mark}`]))) note(mark);
}

function lookUpTarget(to: string): string {
	try {
		listNoReceipts();
	} catch {
		return 'malformed';
	}
	return givesReceipts(to.startsWith('/') ? to : new URL(to).origin + new URL(to).pathname) ? 'asked' : 'exempt';
}

void test('receipts agree with the shared cases', async (all) => {
	for (const name of Object.keys(process.env)) if (name.startsWith('TREATY_')) delete process.env[name];
	const server = await listen(
		all,
		(incoming, outgoing) => void coordinate(incoming).then((body) => outgoing.end(body)),
	);
	Object.assign(process.env, { TREATY_COORDINATOR_URL: server, TREATY_TOKEN: 'tty_test' });
	for (const c of readCases()) {
		await all.test(c.name, async (t) => {
			events.clear();
			// The process's list of targets only grows.
			(Reflect.get(globalThis, Symbol.for('treaty.noReceipts')) as Set<string>).clear();
			process.env['TREATY_NO_RECEIPTS'] = c.no_receipts;
			if (c.kind === 'target') note(lookUpTarget(c.to));
			else if (c.kind === 'binding') await withXid(XID, () => makeCalls(c));
			// The coordinator's events show the outcome.
			else if (c.kind === 'block') await Promise.allSettled([new Treaty().transaction('case', () => makeCalls(c))]);
			else await serve(t, c);
			const got = [...events].map(([event, times]) => (times > 1 ? `${event}*${times}` : event));
			assert.deepEqual(got.sort(), c.expected.split(' ').filter(Boolean).sort());
		});
	}
});
