// Large integers in JSON.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseJson, stringifyJson } from '../src/json.js';

void test('an integer beyond 2^53 keeps its digits in both directions', () => {
	const value = { safe: 9007199254740991, large: [9007199254740992n, -(10n ** 400n)], text: '"9007199254740993' };
	const text = `{"safe":9007199254740991,"large":[9007199254740992,-1${'0'.repeat(400)}],"text":"\\"9007199254740993"}`;
	assert.equal(stringifyJson(value), text);
	assert.deepEqual(parseJson(text), value);
	assert.equal(parseJson('9007199254740993'), 9007199254740993n);
});

void test('a number with a fraction or an exponent stays a number', () => {
	assert.deepEqual(parseJson('[9007199254740992.0,1e30,0.1234567890123456]'), [2 ** 53, 1e30, 0.1234567890123456]);
});

void test('a value that has no JSON text is refused', () => {
	for (const value of [undefined, () => 1, Symbol(), { toJSON() {} }])
		assert.throws(() => stringifyJson(value), TypeError);
});
