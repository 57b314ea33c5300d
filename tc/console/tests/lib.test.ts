import assert from 'node:assert/strict';
import { test } from 'node:test';
import { path, Problem, problemOf } from '../src/lib/api';
import { Exact, parseJson, pretty, printJson, writeJson } from '../src/lib/json';
import { nextDelay, Poller } from '../src/lib/live';
import { countOf, histogramsOf, quantile, since } from '../src/lib/latency';
import { placeOf, urlOf } from '../src/lib/router';
import { lineOf, niceTop, perSecond, slowest, windowOf, type Trend } from '../src/lib/trend';
import { ageParam } from '../src/pages/overview';
import { bodyOf } from '../src/pages/saga-acts';
import { cleanQuery, filterOf } from '../src/pages/tx-list';

test('no digit of a number is lost', () => {
	const text = '{"id":2718281828000000017,"n":1.5,"s":"9007199254740993 \\" 1","d":0.12345678901234567891}';
	const value = parseJson(text) as Record<string, unknown>;
	assert.ok(value.id instanceof Exact);
	assert.equal((value.id as Exact).text, '2718281828000000017');
	assert.equal(value.n, 1.5);
	assert.equal(value.s, '9007199254740993 " 1');
	assert.match(printJson(value as never), /"d": 0\.12345678901234567891/);
	assert.equal(pretty('[-9007199254740993]'), '[\n  -9007199254740993\n]');
	assert.equal(pretty('no json'), 'no json');
	assert.equal(printJson({}), '{}');
});

test('no digit is lost of what a person gives a step', () => {
	const given = '{"account":1234567890123456789,"sum":0.12345678901234567891,"n":[1,null],"s":"{\\"1\\"}"}';
	const body = bodyOf({ what: 'input', task: 3 }, given);
	assert.equal(writeJson(body), `{"task":3,"input":${given}}`);
	assert.equal(writeJson(parseJson(writeJson(body))), writeJson(body));
	assert.equal(writeJson({ a: undefined, b: 'x' }), '{"b":"x"}');
});

test('a path is escaped, and what is not asked is left out', () => {
	assert.equal(path(['a/b', 'c?']), 'a%2Fb/c%3F');
	assert.equal(path(['t'], { text: 'a&b', after: undefined, hung: '' }), 't?text=a%26b');
});

test('links lead where they say', () => {
	const url = urlOf(['transactions', '127.0.0.1:7090:42'], { state: 'finished', text: 'ü &' });
	assert.equal(url, '/console/transactions/127.0.0.1:7090:42?state=finished&text=%C3%BC+%26');
	assert.deepEqual(placeOf(url), {
		parts: ['transactions', '127.0.0.1:7090:42'],
		query: { state: 'finished', text: 'ü &' },
	});
	assert.deepEqual(placeOf(urlOf(['machines', 'a/b'])).parts, ['machines', 'a/b']);
	assert.deepEqual(placeOf('/').parts, []);
	assert.deepEqual(placeOf('/console/%E4').parts, ['%E4']);
});

test('of the archive only what it knows is asked', () => {
	const all = { state: 'finished', hung: 'true', resource: 'r', min_age: '1s', text: 'x', kind: 'saga', other: '1' };
	assert.deepEqual(cleanQuery(all, 'transactions'), {
		state: 'finished', resource: 'r', text: 'x', kind: 'saga', min_age: '1s',
	});
	assert.deepEqual(cleanQuery({ ...all, state: '' }, 'sagas'), {
		hung: '1', resource: 'r', min_age: '1s', text: 'x',
	});
	assert.deepEqual(cleanQuery({ state: 'all', since: '1h', incident: '7' }, 'sagas'), { state: 'all', since: '1h' });
	assert.deepEqual(filterOf({ text: 'x', after: '7', sort: '-number' }), { text: 'x' });
});

test('an age is asked with its largest unit', () => {
	assert.deepEqual([1000, 10_000, 900_000, 3_600_000, 86_400_000].map(ageParam), ['1s', '10s', '15m', '1h', '1d']);
});

test('an error is a problem with its code, whoever answered', () => {
	const p = problemOf(409, '{"code":"wrong_state","detail":"it has finished"}');
	assert.deepEqual([p.status, p.code, p.detail], [409, 'wrong_state', 'it has finished']);
	assert.equal(problemOf(502, '<html>').code, 'http');
});

test('failures are asked again later and later, but within half a minute', () => {
	assert.equal(nextDelay(2000, 0, 0.5), 2000);
	assert.equal(nextDelay(500, 1, 0.5), 1000);
	assert.equal(nextDelay(500, 4, 0.5), 8000);
	assert.equal(nextDelay(500, 60, 0.5), 30_000);
	assert.equal(nextDelay(500, 60, 1), 36_000);
});

test('a poller says what came, what failed, and nothing after its end', async () => {
	const said: string[] = [];
	let n = 0;
	const poller = new Poller(
		async () => {
			if (++n === 2) throw new Problem(503, 'closing', '');
			return `text ${n}`;
		},
		() => 60_000,
		(text) => said.push(text),
		(error) => said.push(error.code),
		() => false,
	);
	await poller.run();
	await poller.run();
	await poller.run();
	poller.close();
	await poller.run();
	poller.close();
	assert.deepEqual(said, ['text 1', 'closing', 'text 3']);
});

const trend = (n: number, until = 5000 * n): Trend => ({
	step_ms: 5000,
	until: new Date(until).toISOString(),
	counts: { begun: Array.from({ length: n }, (_, i) => 5 * i) },
	p95_us: { begin: Array.from({ length: n }, (_, i) => (i % 2 ? null : 1000 * i)) },
});

test('a chart shows two minutes, ten, or the hour', () => {
	assert.deepEqual([0, 24, 25, 120, 121, 720].map((n) => windowOf(trend(n))), [
		{ points: 24, steps: 1 }, { points: 24, steps: 1 }, { points: 120, steps: 1 },
		{ points: 120, steps: 1 }, { points: 120, steps: 6 }, { points: 120, steps: 6 },
	]);
	const few = perSecond(trend(3), 'begun');
	assert.deepEqual([few.length, few.slice(-4)], [24, [null, 0, 1, 2]]);
	assert.deepEqual(slowest(trend(3), 'begin').slice(-3), [0, null, 2]);
	assert.deepEqual(perSecond({ ...trend(0), until: null }, 'begun')[23], null);
});

test('a point of several steps stays what it was when the next step comes', () => {
	const whole = perSecond(trend(132), 'begun');
	const later = perSecond(trend(133), 'begun');
	assert.equal(whole[119], (126 + 127 + 128 + 129 + 130 + 131) / 6);
	assert.deepEqual(later.slice(100, 119), whole.slice(101));
	assert.equal(later[119], 132);
	assert.equal(slowest(trend(132), 'begin')[119], 130);
});

test('a line has gaps where nothing is known, and a dot for one alone', () => {
	assert.equal(lineOf([null, 1, null, 0, 2], 2, 40, 10), 'M5.0,5.0L10.0,5.0M30.0,10.0L40.0,0.0');
	assert.deepEqual([0, 0.3, 1, 1.1, 42, 51, NaN].map(niceTop), [1, 0.5, 1, 2, 50, 100, 1]);
});

const METRICS = `# HELP x_seconds how long
x_seconds_bucket{request="begin",le="0.001"} 10
x_seconds_bucket{request="begin",le="0.01"} 90
x_seconds_bucket{request="begin",le="+Inf"} 100
x_seconds_sum{request="begin"} 1
y_seconds_bucket{le="1"} 1
y_seconds_bucket{le="+Inf"} 1
z_seconds_bucket{le="1"} 1
`;

test('quantiles come from the buckets, by a line through them', () => {
	const all = histogramsOf(METRICS, ['x_seconds', 'y_seconds']);
	assert.deepEqual([...all.keys()], ['x_seconds{request="begin"}', 'y_seconds']);
	const x = all.get('x_seconds{request="begin"}')!;
	assert.equal(countOf(x), 100);
	assert.equal(quantile(x, 0.1), 1);
	assert.ok(Math.abs(quantile(x, 0.5)! - 5.5) < 1e-9);
	assert.equal(quantile(x, 0.99), 10); // more than its last bound is not known
	assert.equal(quantile({ bounds: [1, Infinity], counts: [0, 0] }, 0.5), null);
	const later = { bounds: x.bounds, counts: [11, 91, 101] };
	assert.deepEqual(since(x, later).counts, [1, 1, 1]);
	assert.deepEqual(since(later, x).counts, x.counts); // it was restarted
	assert.deepEqual(since(undefined, x).counts, x.counts);
});
