import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fill, language, languageOf, translate } from '../src/i18n';
import { en } from '../src/i18n/en';
import { zh } from '../src/i18n/zh';
import { eventText, said } from '../src/i18n/said';
import { escapeBidi } from '../src/lib/bidi';
import { duration, number, shortXid } from '../src/lib/format';
import { statusText } from '../src/ui';

/* Plural choices do not count, because Chinese has none. */
const places = (text: string) => [...text.matchAll(/\{(\w+)\}/g)].map((m) => m[1]);

test('both languages have the same keys, and none is empty', () => {
	assert.deepEqual(Object.keys(zh).sort(), Object.keys(en).sort());
	assert.ok(Object.keys(en).length > 200);
	for (const [key, text] of [...Object.entries(en), ...Object.entries(zh)])
		assert.ok(text.trim(), `${key} is empty`);
});

test('a translation fills in the same names', () => {
	for (const key of Object.keys(en) as (keyof typeof en)[])
		assert.deepEqual(
			[...new Set(places(zh[key]))].sort(),
			[...new Set(places(en[key]))].sort(),
			key,
		);
});

test('the Chinese texts are Chinese', () => {
	const names = /^(menu\.sagas|kind\.saga|act\.of)$/; // Saga is called Saga
	for (const [key, text] of Object.entries(zh))
		if (!names.test(key)) assert.match(text, /[\u4e00-\u9fff]/, key);
});

test('names are filled in, and the plural follows the number', () => {
	assert.equal(fill('{n} lock {n|key|keys}', { n: 1 }), '1 lock key');
	assert.equal(fill('{n} lock {n|key|keys}', { n: 2 }), '2 lock keys');
	assert.equal(fill('{who} is unknown', {}), '{who} is unknown');
	assert.equal(translate('zh', 'branch.n', { id: '7' }), '分支 7');
});

test('only a message that waits for its delay is shown as scheduled', () => {
	language.set('en');
	assert.equal(statusText('status', 'AsyncCommitting', 'delivery'), 'Scheduled');
	assert.equal(statusText('status', 'AsyncCommitting', 'answer'), 'Committing (async)');
	assert.equal(statusText('status', 'CommitRetrying', 'delivery'), 'Retrying commit');
});

test('the language is the first that we know', () => {
	assert.equal(languageOf(['de-DE', 'zh-TW', 'en']), 'zh');
	assert.equal(languageOf(['de-DE', 'en-US', 'zh']), 'en');
	assert.equal(languageOf([]), 'en');
});

test('spans show their two largest units', () => {
	assert.equal(duration(0, 'en'), '0ms');
	assert.equal(duration(0.34, 'en'), '0.3ms');
	assert.equal(duration(999, 'en'), '999ms');
	assert.equal(duration(1239, 'en'), '1.23s');
	assert.equal(duration(59_999, 'en'), '59s');
	assert.equal(duration(61_000, 'en'), '1m 1s');
	assert.equal(duration(3_600_000, 'en'), '1h');
	assert.equal(duration(90_000_000, 'en'), '1d 1h');
	assert.match(duration(61_000, 'zh'), /1分钟? 1秒/);
});

test('numbers are grouped, an xid is short by its number', () => {
	assert.equal(number(1234567, 'en'), '1,234,567');
	assert.equal(shortXid('127.0.0.1:7090:2718281828000000017'), '2718281828000000017');
});

test('every direction control is escaped, and right-to-left letters are kept', () => {
	assert.equal(escapeBidi('pay\u202eecila'), 'pay\\u202eecila');
	for (const code of ['061c', '200e', '200f', '202a', '202b', '202c', '202d', '202e', '2066', '2067', '2068', '2069'])
		assert.equal(escapeBidi(String.fromCharCode(parseInt(code, 16))), `\\u${code}`);
	assert.equal(escapeBidi('שלום 订单'), 'שלום 订单');
});

test('what the coordinator says is Chinese in Chinese', () => {
	for (const [text, chinese] of [
		['POST http://a/b answered 409: short: not enough', 'POST http://a/b 返回 409：short: not enough'],
		['POST http://a/b answered 502', 'POST http://a/b 返回 502'],
		['waiting for commit or rollback', '等待提交或回滚'],
		['branch 7: Registered -> PhaseTwo_Committed', '分支 7：已注册 → 二阶段已提交'],
		['branch 7 attempt 2 failed: PhaseTwo_CommitFailed_Retryable: no response within 50 ms',
			'分支 7 第 2 次尝试失败：二阶段提交失败，将重试：50 毫秒内没有响应'],
		['branch 7 paused by user ann: wait: for Bob', '分支 7 已暂停，操作者 user ann：wait: for Bob'],
		['task 2 "pay" (compensates task 1) attempt 3: refused: short: no money',
			'任务 2“pay”（补偿任务 1）第 3 次：被拒绝：short: no money'],
		['saga begun: machine buy version 1.0, business key a b', 'Saga 开始：状态机 buy 版本 1.0，业务键 a b'],
		['the saga engine could not proceed: asking seata:shop#group to compensate the saga',
			'Saga 引擎无法继续：通知 seata:shop#group 补偿该 Saga'],
		['timeout: nobody answered in time', 'timeout：未及时得到答复'],
		['short: not enough', 'short: not enough'],
		['what a participant says', 'what a participant says'],
	]) {
		assert.equal(said(text, 'zh'), chinese);
		if (!text.includes('PhaseTwo')) assert.equal(said(text, 'en'), text);
	}
});

test('a timeline has plain statuses and no second branch id, and keeps what people wrote', () => {
	const branches = [{ id: '7', resource: 'postgresql:1/shop', database: 'db1:5432/shop' }] as never;
	for (const [text, english] of [
		['branch 7: Registered -> PhaseTwo_Committed', 'registered → committed'],
		['branch 7 attempt 2 failed: PhaseTwo_CommitFailed_Retryable: STOP_RETRY', 'attempt 2 failed: retrying commit: STOP_RETRY'],
		['branch 7 paused by user ann: branch 7: PhaseOne_Done', 'paused by user ann: branch 7: PhaseOne_Done'],
		['register branch 7 AT on postgresql:1/shop, 1 lock key', 'AT branch on db1:5432/shop, 1 lock key'],
	])
		assert.equal(eventText({ branch: '7', text } as never, branches, 'en'), english);
	assert.equal(said('unknown: POST http://a/b answered 502', 'zh'), '结果未知：POST http://a/b 返回 502');
});

test('a forced end reads as a sentence, and its warnings keep their names and SQL in Chinese', () => {
	for (const text of ['was STOP_RETRY: left unconfirmed', 'is left unconfirmed (last status: STOP_RETRY)'])
		assert.equal(
			said(`branch 7, XA on db, ${text}`, 'en'),
			'branch 7, XA on db, is left unconfirmed (last status: retries stopped)',
		);
	for (const [text, chinese] of [
		[
			"do not redo or undo the work of branch 7 by hand: unless it has already ended, it stays prepared in db as 'g', and its locks block other writers",
			"切勿手工补做或撤销分支 7 的变更：除非已经结束，它在 db 中保持已准备状态，名称为 'g'，其锁会阻塞其他写入",
		],
		[
			"either let an agent of payout connect, which rolls back branch 7, or run this in that database: ROLLBACK PREPARED 'g'",
			"让 payout 的客户端连接并回滚分支 7，或在该数据库中执行：ROLLBACK PREPARED 'g'",
		],
		['branch 7, AT on db, waits for an agent to commit it: none is connected', '分支 7（AT，db）等待客户端提交：目前没有客户端连接'],
	])
		assert.equal(said(text, 'zh'), chinese);
});

test('sentences stored by 0.1.0 and 0.2.0 translate like their present wording', () => {
	for (const [stored, present] of [
		['no answer within 50 ms', 'no response within 50 ms'],
		['rollback after time-out decided, 2 branches', 'rollback decided after timeout, 2 branches'],
		['branch 7 stopped by user ann: wait', 'branch 7 paused by user ann: wait'],
		['given up by local: ticket 9', 'force-completed by local: ticket 9'],
		['retry asked: ticket 7', 'retry requested: ticket 7'],
		['branch 7 resolved: keep the rows as they are: why', 'branch 7 resolved: keep the current rows: why'],
		['branch 7, AT on db, was Registered: nobody confirms it any more', 'branch 7, AT on db, was Registered: left unconfirmed'],
		['undecided after 9 ms: msg:a is asked whether it was committed', 'undecided after 9 ms: checking back with msg:a'],
		['check 2: not known yet, to be asked again: no answer that says yes or no',
			'check-back 2: outcome not known yet, will retry: the response gave no outcome'],
		['no end after 9 ms: shop is told to undo the saga', 'timed out after 9 ms: asking shop to compensate the saga'],
		['attempt 2 to end the saga failed, forward next: x', 'attempt 2 to end the saga failed, will continue next: x'],
		['task 2 "pay" (undoes task 1) attempt 3: not known whether it is done', 'task 2 "pay" (compensates task 1) attempt 3: outcome unknown'],
		['the input that the operator gives: {}', 'input supplied by the operator: {}'],
	]) {
		assert.notEqual(said(present, 'zh'), present);
		assert.doesNotMatch(said(present, 'zh'), /undefined/);
		assert.equal(said(stored, 'zh'), said(present, 'zh'));
	}
});
