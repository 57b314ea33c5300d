import assert from 'node:assert/strict';
import { test } from 'node:test';
import { curve, labelAt, layout, NODE_H, NODE_W, type EdgeIn } from '../src/lib/layered';
import { graphOf, graphOfPath, taken, visits } from '../src/lib/machine';
import { canGiveBack } from '../src/lib/revert';
import { laneOf, tickStep, timeline, toneOf } from '../src/lib/timeline';
import type { Branch, Line, PathEntry, Run, TxDetail, Wait } from '../src/lib/types';
import { differenceOf, resolution } from '../src/pages/dirty';
import { branchWays, nextOf, troubleOf, waysOf } from '../src/pages/tx-acts';
import { arrowsOf } from '../src/pages/waits';
import { rowName, valueText } from '../src/rows';

const edge = (from: string, to: string): EdgeIn => ({ from, to });

function overlaps(l: ReturnType<typeof layout>): string[] {
	const out: string[] = [];
	const spots = [...l.spots.values()];
	spots.forEach((a, i) =>
		spots.slice(i + 1).forEach((b) => {
			if (Math.abs(a.x - b.x) < NODE_W && Math.abs(a.y - b.y) < NODE_H) out.push(`${a.id} ${b.id}`);
		}),
	);
	return out;
}

test('a chain goes to the right, on one line', () => {
	const l = layout(['a', 'b', 'c'].map((id) => ({ id })), [edge('a', 'b'), edge('b', 'c')]);
	const [a, b, c] = ['a', 'b', 'c'].map((id) => l.spots.get(id)!);
	assert.ok(a.x < b.x && b.x < c.x);
	assert.equal(a.y, c.y);
	assert.match(curve(l.wires[0]), /^M168,23L/);
});

test('branches that meet again stand side by side', () => {
	const l = layout(
		['a', 'b', 'c', 'd'].map((id) => ({ id })),
		[edge('a', 'b'), edge('a', 'c'), edge('b', 'd'), edge('c', 'd')],
	);
	assert.equal(l.spots.get('b')!.x, l.spots.get('c')!.x);
	assert.notEqual(l.spots.get('b')!.y, l.spots.get('c')!.y);
	assert.deepEqual(overlaps(l), []);
});

test('a label stands on its wire, between two columns', () => {
	const l = layout(['a', 'b', 'c'].map((id) => ({ id })), [edge('a', 'b'), edge('b', 'c'), edge('a', 'c')]);
	for (const wire of l.wires) {
		const [x, y] = labelAt(wire);
		const [[ax, ay], [bx, by]] = wire.points;
		assert.ok(x > ax && x < bx);
		if (ay === by) assert.ok(y < ay && y > ay - NODE_H / 2);
		else assert.ok(y > Math.min(ay, by) && y < Math.max(ay, by));
		for (const spot of l.spots.values()) assert.ok(x < spot.x || x > spot.x + NODE_W);
	}
});

test('a loop is drawn backwards and does not hang the layout', () => {
	const l = layout(
		['a', 'b', 'c'].map((id) => ({ id })),
		[edge('a', 'b'), edge('b', 'c'), edge('c', 'a'), edge('b', 'b')],
	);
	assert.deepEqual(l.wires.map((w) => w.back), [false, false, true, true]);
});

test('a compensation stands below its step', () => {
	const l = layout([{ id: 'a' }, { id: 'b' }, { id: 'undo', owner: 'a' }], [edge('a', 'b'), edge('a', 'undo')]);
	assert.equal(l.spots.get('undo')!.x, l.spots.get('a')!.x);
	assert.ok(l.spots.get('undo')!.y >= l.spots.get('a')!.y + NODE_H);
});

/* Seeded, so that a failure can be looked at again. */
function randomOf(seed: number): () => number {
	return () => {
		seed = (seed * 1103515245 + 12345) & 0x7fffffff;
		return seed / 0x7fffffff;
	};
}

test('no two nodes overlap, and everything is inside, whatever the graph', () => {
	for (let seed = 1; seed <= 60; seed++) {
		const random = randomOf(seed);
		const n = 2 + Math.floor(random() * 18);
		const nodes = Array.from({ length: n }, (_, i) => ({
			id: `n${i}`,
			owner: i > 0 && random() < 0.2 ? `n${i - 1}` : undefined,
		}));
		// An owner that has an owner is none of ours: satellites have no satellites.
		for (const node of nodes)
			if (node.owner && nodes.find((o) => o.id === node.owner)!.owner) node.owner = undefined;
		const edges = Array.from({ length: n * 2 }, () =>
			edge(`n${Math.floor(random() * n)}`, `n${Math.floor(random() * n)}`),
		);
		const l = layout(nodes, edges);
		assert.equal(l.spots.size, n, `seed ${seed}`);
		assert.deepEqual(overlaps(l), [], `seed ${seed}`);
		assert.equal(l.wires.length, edges.length);
		for (const s of l.spots.values()) {
			assert.ok(s.x >= 0 && s.x + NODE_W <= l.width + 0.001, `seed ${seed}: ${s.id}`);
			assert.ok(s.y >= -0.001 && s.y + NODE_H <= l.height + 0.001, `seed ${seed}: ${s.id}`);
		}
	}
});

const MACHINE = {
	Name: 'buy',
	StartState: 'Take',
	States: {
		Take: { Type: 'ServiceTask', ServiceName: 'stock', ServiceMethod: 'take', CompensateState: 'Back', Next: 'Ok?' },
		'Ok?': { Type: 'Choice', Choices: [{ Expression: '[n] > 1', Next: 'Pay' }], Default: 'End' },
		Pay: { Type: 'ServiceTask', ServiceName: 'bank', Catch: [{ Exceptions: ['*'], Next: 'End' }], Next: 'End' },
		Back: { Type: 'ServiceTask', ServiceName: 'stock' },
		End: { Type: 'Succeed' },
	},
};

test('a state machine is a graph', () => {
	const g = graphOf(MACHINE)!;
	assert.deepEqual(g.nodes.filter((n) => n.start).map((n) => n.id), ['Take']);
	assert.equal(g.nodes.find((n) => n.id === 'Back')!.owner, 'Take');
	assert.equal(g.nodes.find((n) => n.id === 'Take')!.note, 'stock.take');
	assert.deepEqual(g.edges.filter((e) => e.from === 'Ok?').map((e) => [e.to, e.label]), [
		['Pay', '[n] > 1'], ['End', '*'],
	]);
	assert.equal(graphOf({ anything: 1 }), null);
	assert.equal(graphOf(null), null);
});

test('steps without "after" are a chain, with it a graph', () => {
	const g = graphOf({
		steps: [
			{ name: 'a', action: 'x' }, { name: 'b', action: 'y' },
			{ name: 'c', action: 'z', after: [] }, { name: 'd', action: 'w', after: ['b', 'c'] },
		],
	})!;
	assert.deepEqual(g.edges.map((e) => `${e.from}${e.to}`), ['ab', 'bd', 'cd']);
	assert.deepEqual(g.nodes.filter((n) => n.start).map((n) => n.id), ['a', 'c']);
});

const entry = (task: number, state: string, is: string, of?: number): PathEntry => ({
	task, state, is, of, machine: 'buy', attempts: 1,
});
const run = (path: PathEntry[]): Run => ({
	status: 'running', machine: 'buy', version: null, business_key: null,
	data: {}, error: null, message: null, path, calls: [],
});

test('a run colours what it entered and undid', () => {
	const r = run([entry(0, 'Take', 'done'), entry(1, 'Ok?', 'done'), entry(2, 'Pay', 'refused'), entry(3, 'Back', 'done', 0)]);
	const v = visits(r, 'buy');
	assert.equal(v.get('Take')!.state, 'undone');
	assert.equal(v.get('Pay')!.state, 'failed');
	assert.equal(v.get('Back')!.state, 'done');
	assert.equal(v.get('End'), undefined);
	const g = graphOf(MACHINE)!;
	assert.deepEqual([...taken(r, 'buy', g)].sort(), ['Ok?\nPay', 'Take\nOk?']);
	assert.deepEqual(graphOfPath(r.path).nodes.map((n) => n.id), ['Take', 'Ok?', 'Pay']);
});

test('a compensation that hangs shows at the step it undoes', () => {
	const v = visits(run([entry(0, 'Take', 'done'), entry(1, 'Take', 'hung', 0)]), 'buy');
	assert.equal(v.get('Take')!.state, 'hung');
});

const T0 = 1_700_000_000_000;
const said = (ms: number, kind: string, more: Partial<Line> = {}): Line => ({
	at: new Date(T0 + ms).toISOString(), kind, branch: null, task: null, attempt: null, text: kind, ...more,
});

test('lines of the history find their lane', () => {
	assert.deepEqual(laneOf(said(0, 'done', { branch: '9007199254740993' })), {
		kind: 'branch', branch: '9007199254740993',
	});
	assert.deepEqual(laneOf(said(0, 'sent', { task: 0 })), { kind: 'task', branch: '0' });
	assert.deepEqual(laneOf(said(0, 'decided')), { kind: 'transaction', branch: null });
	assert.equal(toneOf(said(0, 'hung')), 'bad');
	assert.equal(toneOf(said(0, 'done')), 'good');
	assert.equal(toneOf(said(0, 'of a later version')), 'plain');
});

test('the timeline is to scale', () => {
	const t = timeline(
		[
			said(0, 'registered', { branch: '2' }),
			said(250, 'decided'),
			said(251, 'note'),
			said(1000, 'done', { branch: '2', attempt: 1 }),
		],
		T0 + 500,
	)!;
	assert.equal(t.end - t.start, 1000);
	assert.deepEqual(t.lanes.map((l) => [l.kind, l.marks.map((m) => [m.x, m.lines.length])]), [
		['transaction', [[0.25, 2]]], ['branch', [[0, 1], [1, 1]]],
	]);
	assert.equal(t.ticks[1].ms, 200);
	assert.equal(timeline([], 1), null);
	assert.equal(timeline([said(500, 'decided')], T0 + 1000, T0)!.lanes[0].marks[0].x, 0.5);
	assert.equal(tickStep(8 * 3_600_000), 3_600_000);
	assert.equal(tickStep(30 * 86_400_000), 4 * 86_400_000);
});

test('an attempt lasts from its command to its answer, or still', () => {
	const t = timeline(
		[
			said(0, 'sent', { branch: '2', attempt: 1 }),
			said(100, 'sent', { branch: '3', attempt: 1 }),
			said(400, 'failed', { branch: '2', attempt: 1 }),
			said(600, 'sent', { branch: '2', attempt: 2 }),
			said(700, 'done', { branch: '4' }),
		],
		T0 + 1000,
	)!;
	assert.deepEqual(t.lanes.map((l) => l.spans), [
		[{ from: 0, to: 0.4, tone: 'warn', attempt: 1 }, { from: 0.6, to: 1, tone: 'plain', attempt: 2 }],
		[{ from: 0.1, to: 1, tone: 'plain', attempt: 1 }],
		[],
	]);
});

test('one arrow for each pair of the wait-for graph', () => {
	const wait = (waiter: string, holder: string, ms: number): Wait => ({
		waiter, holder, held: true, resource: 'r', key: 'k', waited_ms: ms, left_ms: 1,
	});
	assert.deepEqual(
		arrowsOf([wait('a', 'b', 1), wait('a', 'b', 2), wait('b', 'a', 3)]).map((a) => [a.from, a.to, a.waits.length]),
		[['a', 'b', 2], ['b', 'a', 1]],
	);
});

const DIRTY = {
	dirty: 1,
	rows: [{
		table: 'public.wallet', key: { id: '1' }, seen: '9f', now: 'present',
		columns: [
			{ name: 'id', before: '1', after: '1', now: '1' },
			{ name: 'balance', before: '100', after: '70', now: '77' },
			{ name: 'note', before: null, after: null, now: null },
		],
	}],
};

test('a decision names the rows that were seen', () => {
	const d = differenceOf(DIRTY as never)!;
	assert.equal(rowName(d.rows[0]), 'public.wallet (id = 1)');
	const truncated = differenceOf({ ...DIRTY, dirty: '300' } as never)!;
	for (const way of ['use_undo', 'keep_current'] as const) assert.deepEqual(resolution(way, truncated, {}), { resolution: way });
	assert.deepEqual(resolution('use_undo', { ...truncated, seen: '5c' }, {}), { resolution: 'use_undo', seen: '5c' });
	assert.deepEqual(resolution('use_undo', d, {}), {
		resolution: 'use_undo',
		rows: [{ table: 'public.wallet', key: { id: '1' }, seen: '9f' }],
	});
	assert.deepEqual(
		resolution('values', d, { 'public.wallet (id = 1)': { balance: { text: '107', isNull: false }, note: { text: '', isNull: true } } }),
		{
			resolution: 'values',
			values: { rows: [{ table: 'public.wallet', key: { id: '1' }, seen: '9f', choice: 'values', values: { balance: '107' } }] },
		},
	);
	assert.match(JSON.stringify(resolution('values', d, { 'public.wallet (id = 1)': { note: { text: 'NULL', isNull: false } } })), /"note":"NULL"/);
	assert.equal(canGiveBack(d), false); // of an older agent
	const back = { dirty: 1, rows: [{ ...DIRTY.rows[0], back: { balance: '107' } }] } as never;
	assert.equal(canGiveBack(back), true);
	assert.deepEqual(resolution('give_back', back, {}), {
		resolution: 'values',
		values: { rows: [{ table: 'public.wallet', key: { id: '1' }, seen: '9f', choice: 'values', values: { balance: '107' }, recompute: true }] },
	});
	assert.equal(canGiveBack({ dirty: 2, rows: (back as { rows: never[] }).rows }), false); // one is not shown
	assert.equal(differenceOf({ rows: [] } as never), null);
	assert.equal(differenceOf('text'), null);
	assert.equal(valueText({ type: 'time', text: '12:00' } as never), '(time) 12:00');
	assert.equal(valueText(null), 'NULL');
});

const tx = (more: object) =>
	({ status: 'CommitRetrying', kind: 'plain', finished: false, hung: false, stopped: false, check: null, ...more }) as TxDetail;
const branch = (more: object) => ({ id: '2', mode: 'TCC', status: 'PhaseTwo_CommitFailed_Retryable', ...more }) as Branch;

test('what can be done depends on where it is', () => {
	assert.deepEqual(waysOf(tx({ finished: true })), []);
	assert.deepEqual(waysOf(tx({})), ['retry', 'stop', 'give-up']);
	assert.deepEqual(waysOf(tx({ status: 'Committing' })), ['retry', 'stop']);
	assert.deepEqual(waysOf(tx({ status: 'CommitFailed', hung: true })), ['retry', 'stop', 'give-up', 'delete']);
	assert.deepEqual(waysOf(tx({ status: 'Begin' })), ['commit', 'rollback']);
	assert.deepEqual(waysOf(tx({ status: 'StopCommitOrCommitRetry', stopped: true })), ['resume', 'give-up', 'delete']);
	assert.equal(waysOf(tx({ status: 'Begin', kind: 'message', check: 'http://x' }))[0], 'retry');
	assert.equal(waysOf(tx({ kind: 'saga', hung: true }))[0], 'forward');
	assert.equal(waysOf(tx({ kind: 'saga' }))[0], 'compensate');
	assert.deepEqual(waysOf(tx({ kind: 'saga', hung: true, status: 'RollbackFailed', can_skip: 'compensation' })).slice(0, 2), ['undo', 'skip-undo']);
	assert.equal(waysOf(tx({ kind: 'saga', status: 'RollbackRetrying' }))[0], 'undo');
	assert.equal(waysOf(tx({ kind: 'saga', status: 'Rollbacking' }))[0], 'stop');
	assert.deepEqual(branchWays(tx({ status: 'Begin' }), branch({})), []);
	assert.deepEqual(branchWays(tx({}), branch({})), ['retry', 'stop', 'give-up']);
	assert.deepEqual(branchWays(tx({}), branch({ status: 'STOP_RETRY', stopped: true })), ['resume', 'give-up']);
	assert.deepEqual(branchWays(tx({}), branch({ status: 'PhaseTwo_Committed' })), []);
	assert.deepEqual(branchWays(tx({}), branch({ mode: 'MSG', status: 'STOP_RETRY' })), ['replay', 'give-up']);
	assert.deepEqual(branchWays(tx({}), branch({ given_up: true })), []);
	assert.deepEqual(branchWays(tx({ stopped: true }), branch({ mode: 'MSG', status: 'STOP_RETRY', stopped: true })), ['give-up']);
});

test('what hangs has a next step, told by all of it or by its row in a list', () => {
	const dirty = branch({ id: '3', detail: { dirty: 1, rows: [{}] } });
	const steps = (more: object) => nextOf(tx({ hung: true, branches: [branch({}), dirty], ...more })).map((c) => [c.what, c.branch?.id]);
	assert.deepEqual(steps({}), [['resolve', '3']]);
	assert.deepEqual(steps({ kind: 'saga' }), [['forward', undefined]]);
	assert.deepEqual(steps({ kind: 'saga', status: 'RollbackFailed' }), [['undo', undefined]]);
	assert.deepEqual(steps({ branches: [branch({})] }), [['retry', undefined]]);
	assert.deepEqual(
		steps({ kind: 'message', branches: [branch({}), branch({ id: '5', mode: 'MSG', status: 'STOP_RETRY' })] }),
		[['replay', '5']],
	);
	const row = (more: object) => troubleOf({ ...tx({ hung: true, last_error: null, ...more }), branches: undefined });
	assert.equal(row({ last_error: 'rows were changed from outside since the branch committed; …' }), 'dirty');
	assert.equal(row({ kind: 'message' }), 'letter');
	assert.equal(row({ status: 'CommitRetryTimeout' }), 'attempts');
	assert.equal(row({ status: 'CommitFailed' }), 'refused');
	for (const kind of ['plain', 'message', 'saga']) {
		const paused = { kind, status: 'StopCommitOrCommitRetry' };
		assert.equal(row(paused), 'paused');
		assert.deepEqual(steps({ ...paused, branches: [branch({})] }), [['resume', undefined]]);
	}
});
