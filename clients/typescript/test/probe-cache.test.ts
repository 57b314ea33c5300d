// The cache of compiled probes, against the rules in clients/README.md.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProbeCache, ProbeEntry } from '../src/probes/cache.js';

void test('the cache keeps the 1,000 most recently used texts, apart by their types', () => {
	const cache = new ProbeCache();
	const [hot, cold] = [cache.entryOf('text', [20]), cache.entryOf('text', [23])];
	for (let n = 0; n < 998; n++) cache.entryOf(`text ${n}`, []);
	assert.equal(cache.entryOf('text', [20]), hot);
	cache.entryOf('one more', []);
	assert.notEqual(cache.entryOf('text', [23]), cold);
	assert.equal(cache.entryOf('text', [20]), hot);
});

void test('a text is compiled at its third use, after a minute, and after a pause', async () => {
	const entry = new ProbeEntry();
	/** Returns when the probe was compiled. */
	const use = async (ms: number) => (await entry.use(() => Promise.resolve(`{"types": [${ms}]}`), ms))?.types[0];
	assert.deepEqual([await use(1), await use(2), await use(3), await use(60_002)], [undefined, undefined, 3, 3]);
	assert.equal(await use(70_000), 70_000);
	for (const answer of ['found', 'found', 'clear', 'found', 'found'])
		assert.equal(entry.note(answer, 70_000), answer === 'clear');
	assert.equal(await use(70_001), 70_000);
	entry.note('found', 71_000);
	assert.deepEqual([await use(75_999), await use(76_000)], [undefined, 76_000]);
	entry.note('outdated', 80_000);
	assert.equal(await use(84_999), undefined);
	await entry.use(() => Promise.resolve(null), 85_000);
	assert.deepEqual([await use(89_999), await use(90_000)], [undefined, 90_000]);
});
