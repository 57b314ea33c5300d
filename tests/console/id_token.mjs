#!/usr/bin/env node
/*
 * Single sign-on against a provider that the test scripts: id_token.mjs TREATYD
 *
 * Covers each signature algorithm, each rule for an ID token, the mapping of claims, a provider
 * that fails or hangs, the settings, and OIDC sessions across restarts. node:crypto signs the tokens.
 */
import { strict as assert } from 'node:assert';
import { spawnSync } from 'node:child_process';
import { constants, createHash, createHmac, generateKeyPairSync, sign } from 'node:crypto';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { stop, until, World } from './world.mjs';

const treatyd = resolve(process.argv[2]);
const world = new World(treatyd);
const SECRET = 'a secret: with+odd&characters%';
const secretFile = join(world.folder, 'client-secret');
const rsa = (modulusLength) => generateKeyPairSync('rsa', { modulusLength });
const ec = (namedCurve) => generateKeyPairSync('ec', { namedCurve });
const keys = {
	rsa: rsa(2048), short: rsa(1024), encrypting: rsa(2048), ed: generateKeyPairSync('ed25519'),
	p256: ec('P-256'), p384: ec('P-384'), p521: ec('P-521'),
};
const unpublished = rsa(2048);
const now = () => Math.floor(Date.now() / 1000);
const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');

function signed(header, claims, key = keys[header.kid ?? 'rsa'].privateKey) {
	const input = `${encode(header)}.${encode(claims)}`;
	const bits = header.alg.startsWith('Ed') ? 0 : Number(header.alg.slice(2));
	const pss = header.alg.startsWith('PS') ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: bits / 8 } : {};
	const signature = sign(bits ? `sha${bits}` : null, Buffer.from(input), { key, dsaEncoding: 'ieee-p1363', ...pss });
	return `${input}.${signature.toString('base64url')}`;
}

/* `script` says how the provider deviates in the current login. */
let issuer, script, authorization, tokenRequest;
const held = [];
const provider = createServer(async (request, response) => {
	const reply = (body, status = 200) => response.writeHead(status).end(JSON.stringify(body));
	if (script.hang) return held.push(response);
	if (request.url === '/.well-known/openid-configuration')
		return reply({
			issuer, authorization_endpoint: `${issuer}/auth?tenant=1`, token_endpoint: `${issuer}/token`,
			jwks_uri: `${issuer}/keys`, userinfo_endpoint: `${issuer}/me`, ...script.metadata,
		});
	if (request.url === '/keys')
		return reply({ keys: Object.entries(keys).map(([kid, pair]) =>
			({ ...pair.publicKey.export({ format: 'jwk' }), kid, use: kid === 'encrypting' ? 'enc' : 'sig' })) });
	if (request.url === '/me')
		return request.headers.authorization === 'Bearer access' ? reply({ sub: 'u1', ...script.info }) : reply({}, 401);
	tokenRequest = { form: new URLSearchParams(await text(request)), basic: request.headers.authorization };
	if (script.error) return reply({ error: script.error, error_description: SECRET }, 400);
	const claims = {
		iss: issuer, aud: 'treaty', sub: 'u1', iat: now(), exp: now() + 300, nonce: authorization.get('nonce'),
		preferred_username: 'ann', groups: ['ops'], ...script.claims,
	};
	reply({ access_token: 'access', id_token: (script.token ?? ((c) => signed({ alg: 'RS256', kid: 'rsa' }, c)))(claims) });
});

const shown = [];
async function ask(path, body, cookie = '', headers = {}) {
	const response = await fetch(`${world.base}/api/v1/${path}`, {
		method: body ? 'POST' : 'GET', body: body && JSON.stringify(body),
		headers: { 'Content-Type': 'application/json', Cookie: cookie, ...headers },
	});
	const answer = await response.json();
	shown.push(JSON.stringify(answer));
	return { ...answer, status: response.status, cookie: /treaty_\w+=[\w-]+/.exec(response.headers.get('set-cookie'))?.[0] };
}

async function logIn(deviation = {}) {
	script = deviation;
	const begun = await ask('login/oidc', {});
	if (begun.status !== 200) return begun;
	authorization = new URL(begun.url).searchParams;
	return ask('login/oidc/callback', { code: 'a code&more', state: authorization.get('state'), ...script.callback },
		script.cookie ?? begun.cookie);
}

async function accepted(deviation, user = 'oidc:ann', role = 'operator') {
	const answer = await logIn(deviation);
	assert.deepEqual([answer.status, answer.user, answer.role], [200, user, role], JSON.stringify([deviation, answer]));
	return answer;
}

async function refused(deviation, detail, code = 'oidc_failed') {
	const answer = await logIn(deviation);
	assert.deepEqual([answer.code, answer.cookie], [code, undefined], JSON.stringify([deviation, answer]));
	assert.match(answer.detail, detail);
}

const isOpen = async ({ cookie }) => (await ask('me', null, cookie)).status === 200;

async function requests() {
	await accepted();
	const first = authorization;
	const { form, basic } = tokenRequest;
	assert.equal(first.get('tenant'), '1');
	assert.equal(first.get('scope'), 'openid profile');
	assert.equal(first.get('redirect_uri'), 'https://treaty.example/console/login');
	assert.equal(form.get('redirect_uri'), first.get('redirect_uri'));
	assert.equal(form.get('code'), 'a code&more');
	assert.equal(createHash('sha256').update(form.get('code_verifier')).digest('base64url'), first.get('code_challenge'));
	assert.equal(new Set([first.get('state'), first.get('nonce'), form.get('code_verifier')]).size, 3);
	assert.deepEqual(atob(basic.replace('Basic ', '')).split(':').map(decodeURIComponent), ['treaty', SECRET]);
	await accepted({ metadata: { token_endpoint_auth_methods_supported: ['client_secret_post'] } });
	assert.deepEqual([tokenRequest.form.get('client_secret'), tokenRequest.basic], [SECRET, undefined]);

	tokenRequest = null;
	await refused({ callback: { state: first.get('state') } }, /start it again/);
	await refused({ cookie: '' }, /start it again/);
	await refused({ callback: { iss: 'https://other.example' } }, /\(iss\)/);
	await refused({ metadata: { authorization_response_iss_parameter_supported: true } }, /\(iss\)/);
	assert.equal(tokenRequest, null);
	await refused({ claims: { nonce: first.get('nonce') } }, /\(nonce\)/);
}

async function signatures() {
	const algorithms = { RS256: 'rsa', RS384: 'rsa', RS512: 'rsa', PS256: 'rsa', PS384: 'rsa', PS512: 'rsa',
		ES256: 'p256', ES384: 'p384', ES512: 'p521', EdDSA: 'ed', Ed25519: 'ed' };
	for (const [alg, kid] of Object.entries(algorithms)) {
		await accepted({ token: (c) => signed({ alg, kid }, c) });
		await refused({ token: (c) => signed({ alg, kid }, c).replace(/\..*\./, `.${encode({ ...c, groups: ['root'] })}.`) },
			/not signed by a key/);
	}
	await accepted({ token: (c) => signed({ alg: 'RS256' }, c) });
	const jwk = unpublished.publicKey.export({ format: 'jwk' });
	await refused({ token: (c) => signed({ alg: 'RS256', kid: 'rsa', jwk }, c, unpublished.privateKey) }, /not signed by a key/);
	for (const kid of ['short', 'encrypting'])
		await refused({ token: (c) => signed({ alg: 'RS256', kid }, c) }, /not signed by a key/);
	await refused({ token: (c) => signed({ alg: 'RS256', crit: ['x'], x: 1 }, c) }, /\(crit\)/);
	await refused({ token: (c) => `${encode({ alg: 'none' })}.${encode(c)}.` }, /not signed with/);
	await refused({ token: (c) => {
		const input = `${encode({ alg: 'HS256' })}.${encode(c)}`;
		return `${input}.${createHmac('sha256', SECRET).update(input).digest('base64url')}`;
	} }, /not signed with/);
	await refused({ token: (c) => signed({ alg: 'RS256' }, c).replace(/[^.]*$/, '') }, /not signed by a key/);
	await refused({ token: () => signed({ alg: 'RS256' }, [1]) }, /no JSON object/);
	for (const token of ['x', '..', 'a.b.c', 'a.b.c.d.e']) await refused({ token: () => token }, /malformed/);
	await refused({ token: () => undefined }, /is missing/);
}

async function claims() {
	for (const [claims, detail] of [
		[{ iss: `${issuer}/` }, /\(iss\)/], [{ iss: undefined }, /\(iss\)/],
		[{ aud: 'other' }, /another client/], [{ aud: [] }, /another client/], [{ aud: undefined }, /another client/],
		[{ aud: ['treaty', 'other'], azp: 'treaty' }, /oidc_audiences/], [{ azp: 'other' }, /\(azp\)/],
		[{ exp: now() - 120 }, /expired/], [{ exp: undefined }, /lacks/], [{ exp: '9999999999' }, /lacks/],
		[{ iat: undefined }, /lacks/], [{ iat: now() + 3600 }, /not valid yet/], [{ nbf: now() + 3600 }, /not valid yet/],
		[{ nonce: undefined }, /\(nonce\)/], [{ sub: '' }, /\(sub\)/], [{ sub: 7 }, /\(sub\)/],
		[{ preferred_username: 'a\nb' }, /oidc_user_claim/], [{ preferred_username: 'a\0b' }, /oidc_user_claim/],
		[{ preferred_username: 'a'.repeat(256) }, /oidc_user_claim/],
	])
		await refused({ claims }, detail);
	await accepted({ claims: { aud: ['project', 'treaty'], azp: 'treaty', exp: now() + 300.5 } });
	await accepted({ claims: { groups: ['staff', 'Domain Admins', 'ops'] } }, 'oidc:ann', 'admin');
	await accepted({ claims: { groups: 'staff', preferred_username: undefined } }, 'oidc:u1', 'viewer');
	await accepted({ claims: { groups: undefined }, info: { groups: ['ops'] } });
	await refused({ claims: { groups: undefined }, info: { sub: 'u2', groups: ['root'] } }, /another subject/);
	await refused({ claims: { groups: undefined } }, /named no group of oidc:ann/, 'oidc_no_role');
	await refused({ claims: { groups: ['Ops', 'op', 'opss', 'Domain', '', 7, ['ops']] } }, /in no group that has a role/, 'oidc_no_role');
}

async function failures() {
	await refused({ error: 'invalid_grant' }, /invalid_grant/);
	await refused({ error: 'invalid_client' }, /check oidc_client_id/, 'oidc_unavailable');
	await refused({ metadata: { issuer: `${issuer}/x` } }, /calls itself/, 'oidc_unavailable');
	for (const url of ['javascript:alert(1)', 'http://login.invalid/auth', undefined])
		await refused({ metadata: { authorization_endpoint: url } }, /authorization_endpoint is unusable/, 'oidc_unavailable');
	await refused({ metadata: { padding: 'x'.repeat(1 << 20) } }, /exceeds 1 MiB/, 'oidc_unavailable');

	// While the provider hangs, transactions go on, and the queue of logins is bounded.
	script = { hang: true };
	const waiting = Array.from({ length: 40 }, () => ask('login/oidc', {}));
	assert.equal((await Promise.race(waiting)).code, 'too_many');
	await until('the request', () => held.length);
	const { xid } = await world.api('transactions', { name: 'meanwhile' });
	await world.api(`transactions/${xid}/commit`, {});
	script = {};
	for (const response of held) response.writeHead(502).end('<html>');
	assert.match((await waiting[0]).detail, /HTTP 502/);
	await Promise.all(waiting);
}

async function restart(...more) {
	await stop(world.coordinator);
	world.options.push(...more);
	await world.start();
}

async function sessions() {
	const named = (name, groups = ['ops']) => ({ claims: { preferred_username: name, groups } });
	const admin = await accepted(named('admin', ['staff']), 'oidc:admin', 'viewer');
	assert.equal((await ask('users', null, admin.cookie)).code, 'forbidden');
	const change = await ask('me/password', { old: 'x', new: 'a long new password' }, admin.cookie, { 'X-Treaty-CSRF': admin.csrf });
	assert.match(change.detail, /no local user/);
	assert.equal((await world.ask('users', { name: 'oidc:admin', role: 'admin' })).status, 400);

	const demoted = await accepted(named('bob', ['root']), 'oidc:bob', 'admin');
	const bob = await accepted(named('bob'), 'oidc:bob');
	const removed = await accepted(named('eve@example.com'), 'oidc:eve@example.com');
	const token = readFileSync(join(world.data, 'token'), 'utf8').trim();
	const remove = () => fetch(`${world.base}/api/v1/users/oidc:eve@example.com`,
		{ method: 'DELETE', headers: { Authorization: `Bearer ${token}` } });
	assert.deepEqual([(await remove()).status, (await remove()).status], [200, 404]);
	await restart();
	assert.deepEqual(await Promise.all([admin, bob, demoted, removed].map(isOpen)), [true, true, false, false]);
	assert.equal((await ask('me', null, bob.cookie)).role, 'operator');

	const stored = readdirSync(world.data).map((name) => readFileSync(join(world.data, name), 'latin1')).join();
	assert.ok(stored.includes('oidc:bob'));
	const cookie = bob.cookie.split('=')[1];
	for (const secret of [SECRET, cookie, Buffer.from(cookie, 'base64url').toString('latin1'), bob.csrf])
		assert.ok(!stored.includes(secret) && !world.said.includes(secret));
	assert.ok(!shown.join().includes(SECRET));

	await restart('--oidc-groups-claim=realm.roles', '--oidc-client-secret-file=');
	assert.equal(await isOpen(bob), false);
	await accepted({ claims: { realm: { roles: ['root'] } } }, 'oidc:ann', 'admin');
	assert.deepEqual([tokenRequest.form.get('client_id'), tokenRequest.basic], ['treaty', undefined]);
}

async function emailAddresses() {
	const email = 'ann@example.com';
	await restart('--oidc-groups-claim=groups');
	await accepted({ claims: { email, email_verified: false } });
	await refused({ claims: { groups: undefined, _claim_names: { groups: 'src1' } } }, /over 200 groups/);
	for (const [user, ...flags] of [
		[`oidc:${email}`, '--oidc-user-claim=email'],
		['oidc:ann', '--oidc-user-claim=preferred_username', '--oidc-groups-claim=email', `--oidc-operator-groups=${email}`],
	]) {
		await restart(...flags);
		for (const flag of [true, 'true', undefined]) await accepted({ claims: { email, email_verified: flag } }, user);
		for (const flag of [false, 'false']) await refused({ claims: { email, email_verified: flag } }, /email_verified/);
		await refused({ info: { email, email_verified: false } }, /email_verified/);
	}
}

function settings(good) {
	writeFileSync(`${secretFile}.empty`, '\n', { mode: 0o600 });
	for (const [flag, message] of [
		['--oidc-issuer=http://login.invalid', /must use https/], ['--oidc-issuer=', /needs the provider's URL/],
		['--oidc-client-id=', /needs oidc_client_id/], ['--console-url=', /needs console_url/],
		[`--oidc-client-secret-file=${secretFile}.none`, /No such file/], [`--oidc-client-secret-file=${secretFile}.empty`, /is empty/],
		['--http-base-path=treaty', /begin with a slash/], ['--http-base-path=/a"b', /only letters/],
		['--http-base-path=/a/../b', /begins with a dot/], ['--http-base-path=/api/x', /own paths/],
		['--http-base-path=/a --console-url=https://treaty.example/b', /must be http_base_path/],
	]) {
		const run = spawnSync(treatyd, ['--check-config', '--data-dir', world.data, ...good, ...flag.split(' ')], { encoding: 'utf8' });
		assert.notEqual(run.status, 0, flag);
		assert.match(run.stderr, message);
	}
}

world.endOnSignals();
process.on('exit', () => world.coordinator?.kill('SIGKILL')); // after an exception in the provider
try {
	await new Promise((done) => provider.listen(0, '127.0.0.1', done));
	issuer = `http://127.0.0.1:${provider.address().port}`;
	writeFileSync(secretFile, `${SECRET}\n`, { mode: 0o600 });
	const options = [`--oidc-issuer=${issuer}`, '--oidc-client-id=treaty', `--oidc-client-secret-file=${secretFile}`,
		'--oidc-admin-groups=root Domain%20Admins', '--oidc-operator-groups=ops', '--oidc-viewer-groups=staff',
		'--oidc-audiences=project', '--console-url=https://treaty.example/', '--log-level=debug'];
	settings(options);
	await world.begin(...options);
	for (const part of [requests, signatures, claims, failures, sessions, emailAddresses]) await part();
} finally {
	provider.closeAllConnections();
	provider.close();
	await world.end();
}
