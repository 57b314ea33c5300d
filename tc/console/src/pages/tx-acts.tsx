/* What can be done about a transaction or a branch of it, and the dialog for
 * each. Whether it is possible right now the dry run says. */
import { useState } from 'preact/hooks';
import { Act, ActDialog } from '../dialog';
import { t, word, type Key } from '../i18n';
import { path } from '../lib/api';
import type { Branch, Tx, TxDetail } from '../lib/types';
import { differenceOf, ResolveDialog } from './dirty';
import { ReleaseDialog } from './locks';

export type What =
	| 'retry' | 'stop' | 'resume' | 'commit' | 'rollback' | 'give-up' | 'delete'
	| 'forward' | 'undo' | 'compensate' | 'skip' | 'skip-undo' | 'cancel' | 'replay' | 'resolve' | 'release';

export interface Chosen {
	what: What;
	branch?: Branch;
	key?: string;
}

export function isDead(tx: TxDetail, b: Branch): boolean {
	return b.mode === 'MSG' && !tx.finished && !b.stopped && !b.given_up &&
		/CommitFailed_Unretryable|STOP_RETRY/.test(b.status);
}

/* No further attempt is made without an operator. */
export function isHung(b: Branch): boolean {
	return !b.stopped && !b.given_up && /Unretryable$|STOP_RETRY/.test(b.status);
}

export function isStopped(tx: TxDetail): boolean {
	return tx.stopped ?? /^Stop/.test(tx.status);
}

export function isOpen(b: Branch): boolean {
	return !/PhaseTwo_(Committed|Rollbacked)$|RDONLY/.test(b.status);
}

/* What waits and is decided may be tried now. */
function isDecided(status: string): boolean {
	return /Retry|Failed|Rollbacking|Committing|^Stop/.test(status);
}

/* What ends it without its participants; not before something of it has failed. */
function graveWays(tx: Tx): What[] {
	if (tx.hung) return ['give-up', 'delete'];
	return /Retrying$/.test(tx.status) ? ['give-up'] : [];
}

/* A saga that is on its way back has nothing to go forward to. */
export function isUndoing(tx: Tx): boolean {
	return tx.kind === 'saga' && /^Rollback/.test(tx.status);
}

/* By default a compensation is retried for ever, so it never hangs: it becomes overdue. */
export function needsOperator(tx: Tx): boolean {
	return tx.hung || !!tx.can_skip;
}

function sagaWays(tx: Tx): What[] {
	const skip: What[] = !tx.can_skip ? [] : [tx.can_skip === 'step' ? 'skip' : 'skip-undo'];
	if (!isUndoing(tx)) return tx.hung ? ['forward', 'compensate', ...skip] : ['compensate'];
	return tx.hung || tx.status === 'RollbackRetrying' ? ['undo', ...skip] : [];
}

/* The ways that there can be at all; the likely one first. */
export function waysOf(tx: TxDetail): What[] {
	if (tx.finished) return [];
	const stopped = isStopped(tx);
	if (tx.kind === 'saga')
		return stopped
			? ['resume', 'give-up', 'delete']
			: [...sagaWays(tx), 'stop', ...graveWays(tx)];
	if (stopped) return ['resume', 'give-up', 'delete'];
	if (isDecided(tx.status)) return ['retry', 'stop', ...((tx.can_cancel ? ['cancel'] : []) as What[]), ...graveWays(tx)];
	return [...((tx.kind === 'message' && tx.check ? ['retry'] : []) as What[]), 'commit', 'rollback'];
}

export function branchWays(tx: TxDetail, b: Branch): What[] {
	if (tx.finished || tx.kind === 'saga' || !isOpen(b) || b.given_up || !isDecided(tx.status)) return [];
	if (isDead(tx, b)) return ['replay', 'give-up'];
	if (isStopped(tx)) return ['give-up'];
	return b.stopped ? ['resume', 'give-up'] : ['retry', 'stop', 'give-up'];
}

/* Seata's clients give up a rollback only over a dirty row, and report no difference. */
export function isSeataDirty(b: Branch): boolean {
	return b.mode === 'AT' && b.resource.startsWith('seata:') && b.status === 'PhaseTwo_RollbackFailed_Unretryable';
}

function isUnresolved(b: Branch): boolean {
	return !!differenceOf(b.detail) && !b.resolution;
}

export type Trouble = 'dirty' | 'seata' | 'letter' | 'saga' | 'undo' | 'attempts' | 'refused' | 'paused';

/* Which of the ways out the reader needs; a row of a list tells no branches. */
export function troubleOf(tx: Tx & { branches?: Branch[] }): Trouble {
	const paused = /^Stop/.test(tx.status);
	if (tx.kind === 'saga' && !paused) return isUndoing(tx) ? 'undo' : 'saga';
	const dirty = tx.branches
		? tx.branches.some(isUnresolved)
		: /changed from outside/.test(tx.last_error ?? '');
	if (dirty && tx.kind !== 'saga') return 'dirty';
	if (paused) return 'paused';
	if (tx.branches ? tx.branches.some(isSeataDirty) : /^dirty rows: /.test(tx.last_error ?? '')) return 'seata';
	const hung = tx.branches?.filter(isHung) ?? [];
	if (tx.kind === 'message' || (hung.length > 0 && hung.every((b) => b.mode === 'MSG'))) return 'letter';
	return /RetryTimeout$/.test(tx.status) ? 'attempts' : 'refused';
}

/* What most likely comes next for one that hangs, each as its own button. */
export function nextOf(tx: TxDetail): Chosen[] {
	const trouble = troubleOf(tx);
	if (trouble === 'saga') return [{ what: 'forward' }];
	if (trouble === 'undo') return [{ what: 'undo' }];
	if (trouble === 'seata') return [];
	const resolve = (branch: Branch): Chosen => ({ what: 'resolve', branch });
	// A resolution that waits for the resume can still be replaced.
	if (trouble === 'paused') return [{ what: 'resume' }, ...tx.branches.filter((b) => differenceOf(b.detail)).map(resolve)];
	if (trouble === 'dirty') return tx.branches.filter(isUnresolved).map(resolve);
	if (trouble === 'letter')
		return tx.branches.filter((b) => isDead(tx, b)).map((branch) => ({ what: 'replay', branch }));
	return [{ what: 'retry' }];
}

const MILD: What[] = ['retry', 'resume', 'forward', 'undo', 'replay'];

/* Those that cannot be taken back stand out from the others. */
export function Ways({ ways, branch, onAct }: {
	ways: What[];
	branch?: Branch;
	onAct: (chosen: Chosen) => void;
}) {
	return (
		<>
			{ways.map((what) => (
				// By name: the one that is focused must not become another one.
				<Act key={what} class={what === 'give-up' || what === 'delete' ? 'grave' : ''} onClick={() => onAct({ what, branch })}>
					{word('act', what)}
				</Act>
			))}
		</>
	);
}

function titleOf({ what, branch }: Chosen): string {
	const verb = word('act', what);
	return branch ? t('act.of', { verb, id: branch.id }) : verb;
}

function pathOf(xid: string, { what, branch }: Chosen): string {
	if (what === 'undo') return path(['sagas', xid, 'forward']);
	if (what === 'skip-undo') return path(['sagas', xid, 'skip']);
	if (what === 'cancel') return path(['messages', xid, what]);
	if (what === 'forward' || what === 'compensate' || what === 'skip') return path(['sagas', xid, what]);
	if (what === 'replay') return path(['dead-letters', xid, branch!.id, 'replay']);
	if (branch) return path(['transactions', xid, 'branches', branch.id, what]);
	return path(['transactions', xid, what]);
}

export function TxDialog({ chosen, tx, close }: {
	chosen: Chosen;
	tx: TxDetail;
	close: (done: boolean) => void;
}) {
	const { what, branch, key } = chosen;
	const [partly] = useState(tx.can_cancel === 'remaining'); // when it opened
	if (what === 'resolve') return <ResolveDialog xid={tx.xid} branch={branch!} onClose={close} />;
	if (what === 'release')
		return <ReleaseDialog xid={tx.xid} branch={branch!.id} keyText={key!} onClose={close} />;
	const pivot = what === 'compensate' && tx.run?.point_of_no_return;
	return (
		<ActDialog
			title={titleOf(chosen)}
			explain={pivot ? t('act.compensate.pivot', { step: pivot }) : t(`act.${what}.explain` as Key)}
			verb={what === 'cancel' ? t('act.cancel.verb') : word('act', what)}
			danger={!MILD.includes(what)}
			path={pathOf(tx.xid, chosen)}
			body={what === 'cancel' && partly ? { remaining: true } : {}}
			statuses={what !== 'replay'}
			onClose={close}
		/>
	);
}
