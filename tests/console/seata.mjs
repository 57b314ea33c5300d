#!/usr/bin/env node
/*
 * A Seata client's dirty row, in both languages: the page says so, gives the commands,
 * and shows no password. seata.mjs CONSOLE_OUT TREATYD SHOTS
 */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { Browser, login } from './browser.mjs';
import { folderOf, freePort, until, World } from './world.mjs';

const [out, treatyd, shots] = process.argv.slice(2).map((p) => resolve(p));
const PASSWORD = 'a quiet harbour at dawn';
/* Registers one branch, and refuses to roll it back. */
const CLIENT = `
import sys
from seata_peer import UNRETRYABLE, Peer
name = "shop:Zq7x@tcp(db:3306)/shop"
peer = Peer(int(sys.argv[1]), "shop", [name], lambda *_: UNRETRYABLE)
xid = peer.begin()
print(xid, peer.register(xid, name, "acc:1"), flush=True)
peer.closed.wait()`;
const world = new World(treatyd);
let web;

try {
	const port = await freePort();
	writeFileSync(join(world.folder, 'password'), PASSWORD, { mode: 0o600 });
	await world.begin(`--seata-listen=tcp://127.0.0.1:${port}`, '--admin-password-file', join(world.folder, 'password'));
	const client = spawn('python3', ['-B', '-c', CLIENT, String(port)], {
		cwd: new URL('../live/script', import.meta.url), stdio: ['ignore', 'pipe', 'inherit'],
	});
	const [xid, branch] = (await once(createInterface(client.stdout), 'line'))[0].split(' ');
	await world.api(`transactions/${xid}/rollback`, {});
	await until('it hangs', async () => (await world.api(`transactions/${xid}`)).hung);

	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	for (const [lang, dirty] of [['en', /A row is dirty/], ['zh', /存在脏数据/]]) {
		const page = await web.open(lang);
		await page.goto(`${world.base}/`);
		await login(page, 'admin', PASSWORD);
		await page.locator('.incident a').first().click();
		await page.locator('.trouble code').first().waitFor();
		assert.match(await page.locator('.trouble').innerText(), dirty);
		assert.deepEqual(await page.locator('.trouble code').allInnerTexts(), [
			`treaty tx show ${xid} --undo DSN`,
			`treaty tx resolve ${xid} ${branch} --give-back --undo DSN --reason TEXT`,
		]);
		assert.doesNotMatch(await page.content(), /Zq7x/);
		await web.picture(page, `seata-dirty-${lang}`);
		await web.audit(page, 'the dirty row of a Seata client');
	}
	assert.deepEqual(web.problems, []);
} finally {
	await web?.close();
	await world.end();
}
