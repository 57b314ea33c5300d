#!/usr/bin/env node
/*
 * "Which statement made this branch?", "repair this row" and "who waits?", for a service behind treaty-proxy,
 * in both languages: behind_proxy.mjs CONSOLE_OUT TREATYD PROXY CLI SHOTS SERVERS
 *
 * psql is the service. A direct connection to PostgreSQL is the other writer, and the oracle.
 */
import { strict as assert } from 'node:assert';
import { execFile, spawn } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { Browser, login, text } from './browser.mjs';
import { Repairs } from './repairs.mjs';
import { folderOf, freePort, stop, until, World } from './world.mjs';

const [out, treatyd, proxy, cli, shots, servers] = process.argv.slice(2).map((p) => resolve(p));
const PASSWORD = 'seven green umbrellas';
const WORDS = {
	en: { update: /UPDATE \S*accounts · 2 rows/, insert: /INSERT \S*ledger · 1 row/, kept: 'kept', unknown: /^Unknown/,
		force: 'Force complete', orphans: 'stay changed and locked, as orphans' },
	zh: { update: /UPDATE \S*accounts · 2 行/, insert: /INSERT \S*ledger · 1 行/, kept: '保留', unknown: /^未知/,
		force: '强制结束', orphans: '继续被锁定，成为' },
};
const LATER = '2030-01-03 09:30:00';
const run = promisify(execFile);
const world = new World(treatyd);
let web, postgres, direct, proxied, proxyProcess;

async function sql(url, ...statements) {
	const { stdout } = await run('psql', [url.href, '-XqAt', '-vON_ERROR_STOP=1', ...statements.map((s) => `--command=${s}`)]);
	return stdout.trim();
}

async function startDatabaseAndProxy() {
	chmodSync(world.folder, 0o711); // PostgreSQL may run as another user
	postgres = spawn(servers, ['run', join(world.folder, 'db'), String(process.pid), 'postgresql'], { stdio: ['ignore', 'pipe', 'inherit'] });
	for await (const line of createInterface({ input: postgres.stdout })) {
		if (!line.startsWith('postgresql ')) continue;
		direct = new URL(line.split(' ')[1]);
		break;
	}
	assert.ok(direct, 'PostgreSQL did not start');
	await sql(direct, 'CREATE TABLE ledger (id serial PRIMARY KEY, memo text)',
		'CREATE TABLE accounts (id int PRIMARY KEY, balance numeric(12,2), version int, note text, updated_at timestamp, rate float8, fee money, credit text)');
	proxied = new URL(`${direct.href}?application_name=invoicer`);
	proxied.port = String(await freePort());
	const child = spawn(proxy, ['--listen', `postgresql://${proxied.host}`, '--database', direct.href,
		'--coordinator', world.agents, '--application', 'billing', '--lock-wait=200ms', '--data-columns=accounts.version'], { stdio: ['ignore', 'inherit', 'pipe'] });
	world.children.push(child);
	proxyProcess = child;
	let log = '';
	child.stderr.on('data', (more) => (log += more));
	await until('the proxy', () => {
		assert.equal(child.exitCode, null, log);
		return log.includes('proxy ready');
	});
}

const begin = async (key) => (await world.api('transactions', { name: 'charge', business_key: key, timeout_ms: 600000 })).xid;

/* Takes 60 from two accounts. Both this and the other writer also make the assignments in `more`. */
async function charge(key, more = '') {
	await sql(direct, 'DELETE FROM accounts',
		"INSERT INTO accounts SELECT i, 1000 * i, 1, 'open', '2030-01-01', 1, 1, '1' FROM generate_series(1, 2) i");
	const xid = await begin(key);
	await sql(proxied, `SET treaty_xid = '${xid}'`, 'BEGIN',
		`UPDATE accounts SET balance = balance - 60, version = version + 1, note = 'charged', updated_at = '2030-01-02' ${more} WHERE id < 3`,
		"INSERT INTO ledger (memo) VALUES ('card-Zq7x')", 'COMMIT');
	return xid;
}

/* Another writer adds 5, so the rollback finds dirty rows. */
async function failRollback(xid, more = '') {
	await sql(direct, 'SET treaty.bypass = on', `UPDATE accounts SET balance = balance + 5, version = version + 1, updated_at = '${LATER}' ${more}`);
	await world.api(`transactions/${xid}/rollback`, {});
	await until('the dirty rows', async () => (await world.api(`transactions/${xid}`)).hung);
}

async function expectRepaired(xid, version, note) {
	await until('the archive', async () => (await world.api('transactions?state=finished')).transactions.some((tx) => tx.xid === xid));
	assert.equal(await sql(direct, 'SELECT balance, version, note, updated_at FROM accounts ORDER BY id', 'SELECT count(*) FROM ledger'),
		`1005.00|${version}|${note}|${LATER}\n2005.00|${version}|${note}|${LATER}\n0`);
}

async function show(page, name) {
	await page.screenshot({ path: join(shots, `proxy-${name}.png`) });
	await web.audit(page, name);
}

async function seeStatements(page, lang, xid) {
	await web.go(page, `/transactions/${xid}`, '.statements');
	const shown = await text(page, '.statements');
	for (const part of [WORDS[lang].update, WORDS[lang].insert, new RegExp(`${direct.username} · .*invoicer`)]) assert.match(shown, part);
	assert.equal(await text(page, 'td.resource span'), direct.host + direct.pathname);
	assert.doesNotMatch(await page.locator('main').innerText(), /Zq7x|Phase(One|Two)_/);
}

async function seeLockHolder(page, lang, holder) {
	const xid = await begin(`refund-${lang}`);
	await assert.rejects(sql(proxied, `SET treaty_xid = '${xid}'`, 'UPDATE accounts SET balance = 0 WHERE id = 2'), new RegExp(holder));
	await world.api(`transactions/${xid}/rollback`, { wait_ms: 60000 });
	await until('the archive', async () => (await world.api(`transactions?state=finished&business_key=refund-${lang}`)).transactions.length);
	await web.go(page, `/transactions/${xid}`, `.notice a[href$="${holder}"]`);
	assert.match(await text(page, '.notice:has(a)'), /accounts\(2\)/);
	await show(page, `lock-failure-${lang}`);
	await web.go(page, '/locks', 'tbody tr', `proxy-locks-${lang}`);
	assert.equal(await text(page, 'section:has(#held) tbody a'), `invoice-${lang}`);
	assert.ok((await text(page, 'section:has(#held) tbody tr')).includes(direct.host));
}

/* A dirty row's heading and a Resource cell find their lock. */
async function pasteShownText(page, xid) {
	const treaty = async (...words) => (await run(cli, ['--data-dir', world.data, ...words])).stdout;
	await web.go(page, `/transactions/${xid}`, '.dirty-row h4');
	const heading = await text(page, '.dirty-row h4:has-text("id = 2")');
	await page.locator('form.search input').fill(heading);
	await page.keyboard.press('Enter');
	await page.locator('section:has(#held) tbody').waitFor();
	assert.match(await text(page, 'section:has(#held) tbody'), /^[^(]*accounts\(2\)[^(]*$/);
	const cell = await text(page, 'section:has(#held) td.wrap:has(small.mono) >> nth=-1');
	for (const resource of [cell, cell.replace('\n', ' ')])
		assert.ok((await treaty('lock', 'list', '--key', heading, '--resource', resource)).includes(xid), resource);
	assert.ok(!(await treaty('lock', 'list', '--resource', `${cell}x`)).includes(xid));
	assert.match(await treaty('find', heading), new RegExp(`^${xid} .* lock \\S*accounts\\(2\\)$`, 'm'));
	await assert.rejects(treaty('find', heading.replace('2', '22')), { code: 3 });
	await assert.rejects(treaty('find', '--quiet', 'accounts(2)'), { code: 3 });
	assert.ok(!(await treaty('tx', 'list', '--min-age', '59m 16s')).includes(xid));
	await assert.rejects(treaty('tx', 'list', '--since', '15:25:54 UTC'), { code: 2, stderr: /a zone needs a date/ });
}

async function repairInConsole(page, lang, xid) {
	await web.go(page, `/transactions/${xid}`, '.trouble');
	await page.locator('.trouble .next button').click();
	const lastChoice = await page.locator('dialog .choice').last().boundingBox();
	assert.ok(lastChoice.y + lastChoice.height < (await page.locator('dialog .foot').boundingBox()).y, 'a choice is out of sight');
	await page.locator('dialog .choice input').first().check();
	await page.locator('.revert-columns').waitFor();
	assert.deepEqual(await page.locator('.revert-columns label:has(:checked)').allInnerTexts(), ['balance', 'version', 'note']);
	await page.getByRole('checkbox', { name: 'version' }).uncheck();
	await page.locator('dialog textarea').fill('refund');
	await page.locator('dialog button[type=submit]:enabled').waitFor();
	assert.deepEqual(await page.locator('dialog .dirty-row', { hasText: 'id = 1' }).locator('td:last-child').allInnerTexts(),
		['1005.00 +60.00', `3 ${WORDS[lang].kept}`, 'open ', `${LATER} ${WORDS[lang].kept}`]);
	await show(page, `repair-${lang}`);
	await page.locator('dialog button[type=submit]').click();
	await expectRepaired(xid, 3, 'open');
}

async function repairByCli() {
	const resolveWith = async (xid, ...flags) => {
		const [branch] = (await world.api(`transactions/${xid}`)).branches;
		return run(cli, ['--data-dir', world.data, 'tx', 'resolve', xid, branch.id, ...flags, '--reason', 'refund', '--yes']);
	};
	let xid = await charge('no list');
	await failRollback(xid);
	for (const [list, code] of [['', 2], ['balance,', 5], ['balanse', 5], ['ledger.balance', 5], ['balance,updated_at', 5]])
		await assert.rejects(resolveWith(xid, `--give-back=${list}`), { code });
	assert.match((await resolveWith(xid, '--give-back')).stdout, /updated_at .*\(kept\)/);
	await expectRepaired(xid, 2, 'open');

	xid = await charge('repeated flag');
	await failRollback(xid);
	await resolveWith(xid, '--give-back=accounts.balance', '--give-back=note');
	await expectRepaired(xid, 3, 'open');

	// An amount without exact arithmetic is kept only if the operator leaves it out.
	for (const [column, value] of [['rate', 'rate * 2'], ['fee', 'fee * 2'], ['credit', "credit || '0'"]]) {
		xid = await charge(column, `, ${column} = ${value}`);
		await failRollback(xid, `, ${column} = ${value}`);
		for (const flag of ['--give-back', `--give-back=balance,${column}`])
			await assert.rejects(resolveWith(xid, flag), { code: 5, stderr: new RegExp(column) });
		await resolveWith(xid, '--give-back=balance');
		await expectRepaired(xid, 3, 'charged');
	}
}

/* Money is read back as -1234.50, and under capture as -$1,234.50. */
async function typeMoney() {
	const xid = await charge('money');
	await failRollback(xid);
	const resolveTo = async (fee) => {
		const [branch] = (await world.api(`transactions/${xid}`)).branches;
		const rows = branch.detail.rows.map(({ table, key }) => ({ table, key, choice: 'values', values: { fee } }));
		await world.api(`transactions/${xid}/branches/${branch.id}/resolve`, { resolution: 'values', values: { rows }, reason: 'fee' });
	};
	await resolveTo('12.345');
	await until('the refusal', async () => {
		const { hung, branches } = await world.api(`transactions/${xid}`);
		return hung && /would store .*12.35/.test(branches[0].last_error);
	});
	await resolveTo('-1234.5');
	await until('the rollback', async () => (await world.api(`transactions/${xid}`)).finished);
	assert.equal(await sql(direct, 'SELECT DISTINCT fee::numeric FROM accounts'), '-1234.50');
}

/* Under capture, a job outside Treaty waits in the database. Then the only agent stops. */
async function seeWaitersUnderCapture(pages) {
	await run(cli, ['at', 'install', direct.href, '--data-columns=accounts.version']);
	const repairs = new Repairs(world, web, sql.bind(null, direct, 'SET treaty.bypass = on'), sql.bind(null, proxied));
	await repairs.keepOnPhone(pages.get('en'), 'capture');
	await repairs.deletedRow(pages.get('en'));
	await typeMoney();
	const holder = await begin('forgotten');
	await sql(proxied, `SET treaty_xid = '${holder}'`, 'UPDATE accounts SET balance = 0 WHERE id = 1');
	const job = sql(direct, 'SET application_name = cron', "SET treaty.lock_wait = '5min'", 'UPDATE accounts SET balance = 1 WHERE id = 1');
	const ended = assert.rejects(job, /terminat/);
	for (const [lang, page] of pages) {
		await web.go(page, '/locks', 'tr.session');
		await page.locator(`.blocker a[href$="${holder}"]`).waitFor();
		const pid = await sql(direct, "SELECT pid FROM pg_stat_activity WHERE application_name = 'cron'");
		assert.match(await text(page, 'tr.session'), new RegExp(`cron.*pid ${pid}.*forgotten.*public.accounts\\(1\\)`, 's'));
		assert.equal((await text(page, 'tr:has(td.waits) td.mono.wrap')).trim(), 'public.accounts(1)');
		assert.equal(await page.locator('.empty.good').count(), 0);
		await show(page, `waiters-${lang}`);
	}
	await sql(direct, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'cron'");
	await ended;
	await world.api(`transactions/${holder}/rollback`, { wait_ms: 60000 });

	const drain = run(cli, ['at', 'drain', direct.href, '--', 'cat']);
	const dirty = await begin('dirty');
	for (const [lang, page] of pages) {
		await web.go(page, '/', '.drain');
		assert.match(await text(page, '.drain'), new RegExp(` ${drain.child.pid}@`));
		await show(page, `drain-${lang}`);
	}
	drain.child.stdin.end();
	await drain;

	await sql(proxied, `SET treaty_xid = '${dirty}'`, 'UPDATE accounts SET balance = 0 WHERE id = 1');
	await sql(direct, 'SET treaty.bypass = on', 'UPDATE accounts SET balance = 5 WHERE id = 1');
	await world.api(`transactions/${dirty}/rollback`, {});
	await until('it hangs', async () => (await world.api(`transactions/${dirty}`)).hung);
	const english = pages.get('en');
	for (const [place, locks] of [['/locks', 'section:has(#held) tbody'], [`/transactions/${dirty}`, 'details:has(.keys-held)']]) {
		await web.go(english, place, locks);
		assert.equal(await english.locator(`${locks} button`, { hasText: 'Release' }).count(), 0);
		assert.equal(await english.getByText('cannot be released here').count(), 1);
	}
	for (const [lang, page] of pages) {
		await web.go(page, `/transactions/${dirty}`, '.trouble');
		await page.locator('button', { hasText: WORDS[lang].force }).first().dispatchEvent('click');
		await page.locator('dialog .plan', { hasText: WORDS[lang].orphans }).waitFor();
		await show(page, `force-dirty-${lang}`);
		await page.keyboard.press('Escape');
	}
	await world.api(`transactions/${dirty}/give-up`, { reason: 'test' });
	await english.locator('.orphaned', { hasText: 'Not undone' }).waitFor();
	await show(english, 'orphaned-en');
	await run(cli, ['at', 'resolve', direct.href, dirty, '--keep']);

	const committed = await begin('committed');
	await sql(proxied, `SET treaty_xid = '${committed}'`, 'UPDATE accounts SET balance = 0 WHERE id = 1');
	await until('the next report', async () => (await world.api('waits')).sessions.length === 0);
	await stop(proxyProcess, 'SIGKILL');
	await world.api(`transactions/${committed}/commit`, {});
	for (const [lang, page] of pages) {
		await web.go(page, '/locks', '.unwatched');
		assert.match(await text(page, '.unwatched'), /treaty agent/);
		assert.match(await text(page, 'section:has(#waits) .empty'), WORDS[lang].unknown);
		assert.equal(await text(page, 'section:has(#held) tbody a'), 'committed');
		assert.equal(await page.locator('.empty.good').count(), 0);
		await show(page, `no-agent-${lang}`);
		await web.go(page, '/agents', 'section:has(#gone) time', `proxy-gone-${lang}`);
		for (const section of ['gone', 'missing'])
			for (const part of ['billing', direct.host]) assert.ok((await text(page, `section:has(#${section}) tbody`)).includes(part));
	}
}

world.endOnSignals(() => web?.close());
try {
	await world.begin();
	await world.api('users', { name: 'ann', role: 'operator', password: PASSWORD });
	await startDatabaseAndProxy();
	await repairByCli();
	await typeMoney();
	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	const pages = new Map();
	const repairs = new Repairs(world, web, sql.bind(null, direct), sql.bind(null, proxied));
	for (const lang of ['en', 'zh']) {
		const page = await web.open(lang, 'light', { viewport: { width: 1280, height: 800 } });
		await page.goto(`${world.base}/console/account`);
		await login(page, 'ann', PASSWORD);
		await page.locator('.facts').waitFor();
		const xid = await charge(`invoice-${lang}`);
		await seeStatements(page, lang, xid);
		await show(page, `statements-${lang}`);
		await seeLockHolder(page, lang, xid);
		await failRollback(xid);
		await pasteShownText(page, xid);
		await repairInConsole(page, lang, xid);
		await seeStatements(page, lang, xid);
		await web.picture(page, `proxy-archived-${lang}`);
		await repairs.run(page, lang);
		pages.set(lang, page);
	}
	await seeWaitersUnderCapture(pages);
	assert.deepEqual(web.problems, []);
} finally {
	await web?.close();
	await stop(postgres, 'SIGTERM');
	await world.end();
}
