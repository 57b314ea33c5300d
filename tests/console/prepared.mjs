#!/usr/bin/env node
/*
 * An operator who follows the console and the CLI does no work twice:
 * prepared.mjs CONSOLE_OUT TREATYD TREATY PAYOUT SHOTS SERVERS
 *
 * An application prepares XA branches on PostgreSQL and MariaDB, and dies. The databases are the
 * oracle: they must know the names and accept the statements that are shown, and book each payout once.
 */
import { strict as assert } from 'node:assert';
import { execFile, spawn } from 'node:child_process';
import { chmodSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { Browser, login, text } from './browser.mjs';
import { folderOf, stop, until, World } from './world.mjs';

const [out, treatyd, cli, payout, shots, servers] = process.argv.slice(2).map((p) => resolve(p));
const PASSWORD = 'a quiet harbour at dawn';
const run = promisify(execFile);
const world = new World(treatyd);
let web, page, databases;

async function startDatabases() {
	chmodSync(world.folder, 0o711); // their users must get through
	databases = spawn(servers, ['run', join(world.folder, 'db'), String(process.pid), 'postgresql', 'mariadb'], {
		stdio: ['ignore', 'pipe', 'inherit'],
	});
	const urls = [];
	for await (const line of createInterface({ input: databases.stdout }))
		if (urls.push(line.split(' ')[1]) === 2) return urls.map((url) => new URL(url));
	throw new Error('the databases did not start');
}

async function sql(url, statement) {
	const { stdout } = await (url.protocol === 'postgresql:'
		? run('psql', [url.href, '-XqAt', '-vON_ERROR_STOP=1', '-c', statement])
		: run('mariadb', ['-NB', '-h127.0.0.1', `-P${url.port}`, '-utreaty', '-ptreaty', 'test', '-e', statement]));
	return stdout.trim();
}

const booked = (url) => sql(url, 'SELECT amount FROM journal ORDER BY amount');
const listed = (url) => sql(url, url.protocol === 'postgresql:' ? 'SELECT gid FROM pg_prepared_xacts' : 'XA RECOVER');
const prepare = async (url, amount) => (await run(payout, [world.agents, url.href, String(amount)])).stdout.trim();
const treaty = async (...args) => (await run(cli, ['--server', world.base, '--data-dir', world.data, ...args])).stdout;
const act = (xid, action) => world.api(`transactions/${xid}/${action}`, { reason: 'test' });

/* The application returns, until the database lists no prepared branch. */
async function serve(url) {
	const agent = spawn(payout, [world.agents, url.href], { stdio: 'ignore' });
	world.children.push(agent);
	await until('recovery', async () => (await listed(url)) === '');
	return agent;
}

/* Opens a dialog, and returns its text once it has its preview. */
async function preview(button, picture) {
	await page.getByRole('button', { name: button, exact: true }).first().click();
	await page.locator('dialog .plan[aria-busy=false] :is(li, strong)').first().waitFor();
	await web.picture(page, `prepared-${picture}`);
	await web.audit(page, picture);
	return text(page, 'dialog');
}

async function confirm() {
	await page.locator('dialog textarea').last().fill('test');
	await page.locator('dialog [type=submit]').click();
	await page.locator('dialog').waitFor({ state: 'detached' });
}

async function aForcedCommitIsBookedOnceByTheReturningAgent(pg) {
	const xid = await prepare(pg, 40);
	const name = `'${await listed(pg)}'`;
	await web.go(page, '/', '.incident', 'prepared-overview');
	assert.match(await text(page, '.incident'), /XA branches stay prepared and block other writers/);
	assert.equal(await page.locator('.incident button').count(), 0, 'no retry is offered');
	assert.doesNotMatch(await treaty('incidents'), /tx retry/);
	await page.getByRole('link', { name: '1 incident · 1 stuck' }).waitFor();
	await web.go(page, '/locks', '.prepared', 'prepared-locks');
	assert.doesNotMatch(await text(page, 'main'), /No transaction is blocking|No transactions are waiting/);
	assert.match(await treaty('lock', 'blockers'), /prepared XA branch \d+ holds locks/);

	await web.go(page, `/transactions/${xid}`, '.prepared', 'prepared-undecided');
	assert.equal(await page.locator('.statement').count(), 0, 'no statement before the decision');
	const commit = await preview('Commit', 'commit');
	assert.match(commit, /only part of its work, such as a debit/);
	assert.doesNotMatch(commit, /will be committed|\(user admin\)|xa:postgresql/);
	await confirm();

	await web.go(page, `/transactions/${xid}`, '.statement', 'prepared-committing');
	assert.match(await text(page, '.prepared h2'), /^Start the application payout/);
	assert.equal(await text(page, '.statement'), `COMMIT PREPARED ${name}`);
	assert.doesNotMatch(await treaty('tx', 'show', xid), /retry now/);
	const retry = await preview('Retry', 'retry');
	assert.ok(retry.includes(`XA on ${pg.host}/postgres, waits for an agent of payout to commit it: none is connected`));
	await page.keyboard.press('Escape');
	await web.go(page, '/agents', '#missing', 'prepared-agents');
	assert.equal(await text(page, 'tr.hung a'), `${pg.host}/postgres`);

	await web.go(page, `/transactions/${xid}`, '.statement');
	assert.match(await preview('Pause', 'pause'), /keeps its locks in the database/);
	await confirm();
	for (const action of ['force-complete', 'delete']) {
		assert.ok((await treaty('tx', action, xid, '--dry-run')).includes(`COMMIT PREPARED ${name}`));
		assert.match(await treaty('tx', action, '--all-matching', '--paused', '--dry-run'), /1 of them stay prepared/);
	}
	const forced = await preview('Force complete', 'force-complete');
	assert.ok(forced.includes(`stays prepared in ${pg.host}/postgres as ${name}`));
	assert.match(forced, /Do not redo or undo the work of branch/);
	assert.doesNotMatch(forced, /repair|was retries stopped/);
	await confirm();
	await page.getByText('This notice stays').waitFor();
	await web.picture(page, 'prepared-forced');
	assert.equal(await text(page, '.statement'), `COMMIT PREPARED ${name}`);

	const chinese = await web.open('zh', 'dark');
	await chinese.goto(`${world.base}/console/transactions/${xid}`);
	await login(chinese, 'admin', PASSWORD);
	assert.match(await text(chinese, '.prepared'), /切勿手工补做/);
	await web.picture(chinese, 'prepared-forced-zh');
	await chinese.close();

	assert.equal(await booked(pg), '');
	await stop(await serve(pg));
	assert.equal(await booked(pg), '40');
}

/* Each way out, after each action. The amounts that end in 1 are rolled back. */
async function theShownStatementsEndBranchesAsDecided(url) {
	const before = await booked(url);
	const byHand = async (xid) => sql(url, /^ {4}((?:XA|COMMIT|ROLLBACK) .*)$/m.exec(await treaty('tx', 'show', xid))[1]);
	const cases = [
		[50, ['commit'], byHand],
		[51, ['rollback'], byHand],
		[60, ['commit', 'stop', 'give-up'], byHand],
		[61, ['rollback', 'stop', 'delete'], byHand],
		[70, ['commit', 'stop', 'delete']],
		[71, ['rollback', 'stop', 'give-up']],
	];
	const xids = [];
	// Each run of the application is an agent, so nothing is decided before the last one has died.
	for (const [amount] of cases) xids.push(await prepare(url, amount));
	await until('its end', async () => (await world.api('agents')).agents.every((a) => a.url));
	for (const [i, [, actions, end]] of cases.entries()) {
		for (const action of actions) await act(xids[i], action);
		await end?.(xids[i]);
	}
	assert.equal(await booked(url), `${before}\n50\n60`.trim());
	const agent = await serve(url);
	for (const xid of xids) await until(xid, async () => (await world.api(`transactions/${xid}`)).finished);
	await stop(agent);
	assert.equal(await booked(url), `${before}\n50\n60\n70`.trim());
}

async function aJobShowsThatItsTransactionsFailedAgain() {
	for (let i = 0; i < 3; i++) {
		const { xid } = await world.api('transactions', { name: 'transfer' });
		await world.api(`transactions/${xid}/branches`, { mode: 'TCC', confirm: world.at('/fickle'), cancel: world.at('/ok') });
		await world.api(`transactions/${xid}/commit`, { wait_ms: 2000 });
	}
	await web.go(page, '/', 'text=Retry all');
	await preview('Retry all', 'retry-all');
	await confirm();
	await page.getByText('3 have failed again').waitFor();
	await until('their rows', async () => (await page.locator('tr.hung', { hasText: 'answered 409' }).count()) === 3);
	await web.picture(page, 'prepared-job');
	await web.audit(page, 'a job');
	const id = page.url().split('/').pop();
	assert.equal((await treaty('job', 'results', id)).match(/CommitRetrying, now CommitFailed/g).length, 3);
	world.refusing = false;
	await treaty('tx', 'retry', '--all-matching', '--hung', '--reason', 'test', '--yes');
	await page.getByText('completed since: 3 of 3').waitFor();
}

async function aSagaShowsItsInputsAndWhatCompensationLeaves() {
	const { xid } = await world.api('sagas', {
		definition: {
			name: 'order',
			steps: [
				{ name: 'pay', action: world.at('/ok'), compensation: world.at('/ok') },
				{ name: 'ship', action: world.at('/ok'), point_of_no_return: true, after: ['pay'] },
				{ name: 'bill', action: world.at('/refuse'), compensation: world.at('/ok'), after: ['ship'] },
			],
		},
		input: { customer: 'Ann' },
	});
	await web.go(page, `/sagas/${xid}`, '.trouble', 'prepared-saga');
	assert.match(await text(page, '.trouble'), /Compensating does not undo “ship”/);
	assert.match(await text(page, '.sent[open]'), /"customer": "Ann"/);
	assert.match(await treaty('saga', 'show', xid), /input of task 2\n.*"customer":"Ann"/);
	assert.match(await preview('Compensate', 'compensate'), /“ship” is a point of no return and is not compensated/);
	await page.keyboard.press('Escape');
	await preview('Change input', 'input');
	assert.deepEqual(JSON.parse(await page.locator('dialog textarea').first().inputValue()), JSON.parse(world.refused));
}

try {
	world.endOnSignals(() => stop(databases, 'SIGTERM'));
	const [pg, maria] = await startDatabases();
	for (const url of [pg, maria]) await sql(url, 'CREATE TABLE journal (amount int)');
	writeFileSync(join(world.folder, 'password'), PASSWORD, { mode: 0o600 });
	await world.begin('--late-after=1s', '--admin-password-file', join(world.folder, 'password'));
	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	page = await web.open();
	await page.goto(`${world.base}/`);
	await login(page, 'admin', PASSWORD);
	await page.locator('#incidents').waitFor();

	await aForcedCommitIsBookedOnceByTheReturningAgent(pg);
	for (const url of [pg, maria]) await theShownStatementsEndBranchesAsDecided(url);
	await aJobShowsThatItsTransactionsFailedAgain();
	await aSagaShowsItsInputsAndWhatCompensationLeaves();
	assert.deepEqual(web.problems, []);
} finally {
	await web?.close();
	await stop(databases, 'SIGTERM');
	await world.end();
}
