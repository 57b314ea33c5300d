// The test mode, for unit tests without a coordinator.
import { randomInt } from 'node:crypto';
import { RejectedError, RolledBackError } from '../errors.js';
import { parseObject } from '../json.js';
import type { Delivery } from '../types.js';
import { type StandIn, testMode } from './stand-in.js';

const STATUSES = { open: 'Begin', committed: 'Committed', 'rolled back': 'Rollbacked' };

/** A block that has begun a transaction. One that only joins has no record. */
export interface RecordedBlock {
	name: string;
	xid: string;
	outcome: 'open' | 'committed' | 'rolled back';
}

export interface Recorder {
	/** The blocks in the order of their start. */
	readonly blocks: readonly Readonly<RecordedBlock>[];
	/** The deliveries of `publish()` and of committed blocks, with their data as decoded JSON. None is delivered. */
	readonly messages: readonly Delivery[];
	/** Turns the test mode off, unless `startSuite()` has turned it on. It is safe to repeat. */
	readonly stop: () => void;
}

/**
 * Turns the test mode on for the rest of the process.
 * Call it in the suite's setup file. A test gets its own recorder from `withoutCoordinator()`.
 */
export function startSuite(): void {
	if (testMode.suite) return;
	withoutCoordinator();
	testMode.suite = testMode.standIn;
}

/**
 * Turns the test mode on for the whole process, until `stop()`. It undoes nothing: test rollbacks under `treaty dev`.
 * A block runs its code once, the hooks pass statements on unchanged, and calls need no receipts.
 */
export function withoutCoordinator(): Recorder {
	if (testMode.standIn !== testMode.suite)
		throw new Error("Treaty's test mode is already on; call stop() after each test, and run such tests one at a time");
	const blocks: RecordedBlock[] = [];
	const messages: Delivery[] = [];
	const pending: { xid: string; delivery: Delivery }[] = [];
	/** The xids by name and idempotency key. */
	const published = new Map<string, string>();

	const standIn: StandIn = ({ action, path, xid, idempotencyKey }, payload = '{}') => {
		const refusal = (why: string) =>
			new RejectedError(`${action} failed: Treaty's test mode ${why}`, { xid, code: 'test_mode' });
		const { mode, ...body } = parseObject(payload) ?? {};
		const [kind, , verb = 'status'] = path.split('/');
		if (path === 'transactions') {
			const begun: RecordedBlock = { name: String(body['name']), xid: newXid(), outcome: 'open' };
			blocks.push(begun);
			return stateOf(begun);
		}
		if (path === 'messages' && body['submit']) {
			const id = JSON.stringify([body['name'], idempotencyKey]);
			if (!published.has(id)) {
				published.set(id, newXid());
				messages.push(...(body['deliveries'] as object[]).map(toDelivery));
			}
			return stateOf({ xid: published.get(id)!, outcome: 'committed' });
		}
		if (kind !== 'transactions' || (!['status', 'commit', 'rollback'].includes(verb) && mode !== 'MSG'))
			throw refusal('imitates only blocks, send() and publish(); mock this call, or run the test under `treaty dev`');
		const block = blocks.find((candidate) => candidate.xid === xid);
		if (!block) throw refusal('has no block with that xid; begin one in the test, and pass its xid on');
		if (verb === 'status') return stateOf(block);

		const next = verb === 'commit' ? 'committed' : verb === 'rollback' ? 'rolled back' : 'open';
		if (block.outcome === 'open') {
			block.outcome = next;
			if (next === 'open') pending.push({ xid: block.xid, delivery: toDelivery(body) });
			if (next === 'committed') messages.push(...pending.filter((p) => p.xid === xid).map((p) => p.delivery));
		} else if (block.outcome !== next) {
			const details = { xid, code: 'wrong_state', httpStatus: 409, transactionStatus: STATUSES[block.outcome] };
			const Failure = block.outcome === 'committed' ? RejectedError : RolledBackError;
			throw new Failure(`${action} failed: it is ${block.outcome}`, details);
		}
		return stateOf(block);
	};

	testMode.standIn = standIn;
	const stop = () => {
		if (testMode.standIn === standIn) testMode.standIn = testMode.suite;
	};
	return { blocks, messages, stop };
}

/** It is random, so that an earlier test's xid stays unknown. */
function newXid(): string {
	return `test-mode:0:${randomInt(1, 2 ** 48)}`;
}

function stateOf({ xid, outcome }: Omit<RecordedBlock, 'name'>) {
	return { xid, status: STATUSES[outcome], finished: outcome !== 'open', hung: false };
}

/** Gives the members of the HTTP API the names that the application has used. */
function toDelivery(members: object): Delivery {
	const camelCase = (name: string) => name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
	return Object.fromEntries(Object.entries(members).map(([name, value]) => [camelCase(name), value])) as Delivery;
}
