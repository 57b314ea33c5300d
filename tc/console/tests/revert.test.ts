import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canGiveBack, revertColumns, revertDocument } from '../src/lib/revert';
import type { Difference, DirtyRow } from '../src/lib/types';

const columns = ['balance', 'version', 'note', 'constructor'].map((name) => ({
	name,
	before: '1',
	after: '2',
	now: '3',
}));
const differenceOf = (...rows: Partial<DirtyRow>[]): Difference => ({
	dirty: rows.length,
	rows: rows.map((row) => ({ table: 't', key: {}, seen: '9f', columns, ...row })),
});

/* The values for each row, after the operator has clicked these columns. */
function written(difference: Difference, ...clicked: string[]): unknown[] | undefined {
	const picks = revertColumns(difference)
		.filter((c) => clicked.includes(c.name))
		.map((c): [string, boolean] => [c.id, !c.selected]);
	const document = revertDocument(difference, Object.fromEntries(picks)) as { rows: { values: unknown }[] } | null;
	return document?.rows.map((row) => row.values);
}

test('every proposed column is selected at first, and only selected columns are written', () => {
	const numeric = { balance: '137', version: '2' };
	const difference = differenceOf({ back: { ...numeric, note: null }, back_numeric: numeric });
	assert.deepEqual(written(difference), [{ ...numeric, note: null }]);
	assert.deepEqual(written(difference, 'version'), [{ balance: '137', note: null }]);
	assert.equal(written(difference, 'balance', 'version', 'note'), undefined);
	assert.deepEqual(written(differenceOf({ back: numeric }), 'version'), [{ balance: '137' }]);
});

test('a text is restored where only the branch wrote it, and kept where it was written again', () => {
	const difference = differenceOf(
		{ back: { balance: '1', note: 'open' }, back_numeric: { balance: '1' } },
		{ back: { balance: '5' } },
	);
	assert.deepEqual(written(difference), [{ balance: '1', note: 'open' }, { balance: '5' }]);
});

test('a column that one row cannot compute blocks the revert until it is deselected', () => {
	const difference = differenceOf(
		{ back: { balance: '1', version: '2' } },
		{ back: null, back_numeric: { balance: '5', version: false } },
	);
	assert.equal(written(difference), undefined);
	assert.deepEqual(written(difference, 'version'), [{ balance: '1' }, { balance: '5' }]);
});

test('one deleted row rules out the revert', () => {
	assert.equal(canGiveBack(differenceOf({ back: { balance: '1' } }, { back: null, columns: [] })), false);
});
