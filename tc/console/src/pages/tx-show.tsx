/* One transaction: where it is, why it waits, what happened when, and what can
 * be done about it. */
import { useEffect, useState } from 'preact/hooks';
import { Act, needs } from '../dialog';
import { t, word, type Key } from '../i18n';
import { said } from '../i18n/said';
import { path } from '../lib/api';
import { number } from '../lib/format';
import { useLive } from '../lib/live';
import { go, Link, urlOf } from '../lib/router';
import { may, session } from '../lib/session';
import { useStore } from '../lib/store';
import type { Branch, BranchSql, TxDetail } from '../lib/types';
import {
	Code, CodeOf, Copy, Empty, ErrorBox, Facts, labelOf, Loading, lockName, Page, Resource, right, Span, Status, Table, When,
} from '../ui';
import { OwnBlocking } from './blockers';
import { DirtyRows, differenceOf } from './dirty';
import { MissingAgents, PreparedNotices } from './prepared';
import { Awaited, StepDialog, type Step } from './saga-acts';
import { RunView } from './run';
import { LockFailure, TimelineView } from './timeline';
import {
	branchWays, isHung, isSeataDirty, isStopped, needsOperator, nextOf, troubleOf, TxDialog, Ways, waysOf, type Chosen,
} from './tx-acts';
import type { Source } from './tx-list';

type OnAct = (chosen: Chosen) => void;

function LockKeys({ tx, b, onAct }: { tx: TxDetail; b: Branch; onAct: OnAct }) {
	const captured = b.mode === 'AT' && !!b.application_data?.startsWith('{"capture":"');
	const stuck = tx.hung || isStopped(tx) || b.stopped;
	return (
		<details>
			<summary>{t('lock.keys', { n: b.lock_keys.length })}</summary>
			<ul class="keys-held">
				{b.lock_keys.map((key) => (
					<li class="mono">
						<Link to={urlOf(['locks'], { key })}>{lockName(key)}</Link>{' '}
						{stuck && !captured && (
							<Act onClick={() => onAct({ what: 'release', branch: b, key })}>{t('release')}</Act>
						)}
					</li>
				))}
				{(b.released ?? []).map((key) => (
					<li class="mono">
						<s>{key}</s> <span class="tag">{t('released')}</span>
					</li>
				))}
			</ul>
			{stuck && captured && <p class="quiet">{t('lock.captured')}</p>}
		</details>
	);
}

function Statements({ sql }: { sql: BranchSql }) {
	const client = [
		sql.user && t('sql.user', { name: sql.user }),
		sql.application_name && t('sql.application', { name: sql.application_name }),
	].filter(Boolean);
	return (
		<ul class="statements" aria-label={t('sql.statements')}>
			{sql.statements.map((s) => (
				<li>
					<code><strong>{s.verb}</strong> {s.table}</code> · {t('sql.rows', { n: number(s.rows) })}
					{s.count > 1 && ` · ${t('sql.count', { n: number(s.count) })}`}
				</li>
			))}
			{sql.omitted > 0 && <li class="quiet">{t('sql.omitted', { n: number(sql.omitted) })}</li>}
			{client.length > 0 && <li class="quiet">{client.join(' · ')}</li>}
		</ul>
	);
}

function BranchMore({ tx, b, onAct }: { tx: TxDetail; b: Branch; onAct: OnAct }) {
	const other = b.detail !== null && b.detail !== undefined && !differenceOf(b.detail);
	const locks = b.lock_keys.length > 0 || !!b.released?.length;
	const why = !tx.hung && b.why;
	if (!b.sql && !why && !b.last_error && !other && !locks && !b.application_data && !b.participant) return null;
	return (
		<tr class="more">
			<td colSpan={6}>
				{b.sql && <Statements sql={b.sql} />}
				{why && <p class="why">{said(why)}</p>}
				{b.last_error && <p class="why wrap">{said(b.last_error)}</p>}
				{other && (
					<details>
						<summary>{t('detail')}</summary>
						<CodeOf value={b.detail} />
					</details>
				)}
				{locks && <LockKeys tx={tx} b={b} onAct={onAct} />}
				{b.application_data && (
					<details>
						<summary>{t('data')}</summary>
						<Code text={b.application_data} />
					</details>
				)}
				{b.participant && (
					<details>
						<summary>{t('participant')}</summary>
						<CodeOf value={b.participant} />
					</details>
				)}
			</td>
		</tr>
	);
}

function BranchRow({ tx, b, onAct }: { tx: TxDetail; b: Branch; onAct: OnAct }) {
	return (
		<>
			<tr class={/Unretryable|STOP/.test(b.status) ? 'hung' : ''}>
				<td>
					<span class="mono">{b.id}</span>
					<span class="below quiet">{b.mode}</span>
				</td>
				<td>
					<Status kind="branch" status={b.status} waits={b.no_agent} />
					{b.no_agent && <span class="tag">{t('no.agent')}</span>}
					{b.in_flight && <span class="tag">{t('under.way')}</span>}
					{b.stopped && b.status !== 'STOP_RETRY' && <span class="tag">{t('stopped')}</span>}
					{b.resolution && <span class="below">{t('resolution.waits', { how: t(`resolve.${b.resolution}`) })}</span>}
					{b.given_up && <span class="tag">{t('given.up')}</span>}
				</td>
				<td class="resource">
					<Resource id={b.resource} database={b.database} />
					{b.topic && <span class="below wrap">{`${t('topic')}: ${b.topic} → ${b.subscriber ?? b.resource}`}</span>}
					<span class="below quiet wrap">
						{[b.application, b.address, b.instance, b.key && `${t('key')}: ${b.key}`].filter(Boolean).join(' · ')}
					</span>
				</td>
				<td class="right">{number(b.attempts)}</td>
				<td class="right">
					<Span ms={b.next_due_ms} />
				</td>
				<td class="acts">
					<Ways ways={branchWays(tx, b)} branch={b} onAct={onAct} />
				</td>
			</tr>
			<BranchMore tx={tx} b={b} onAct={onAct} />
		</>
	);
}

function Branches({ tx, onAct }: { tx: TxDetail; onAct: OnAct }) {
	return (
		<section aria-labelledby="branches">
			<h2 id="branches">{tx.kind === 'message' ? t('deliveries') : t('branches')}</h2>
			{tx.branches.length === 0 ? (
				<Empty>{tx.finished && tx.branch_count !== 0 ? t('branches.gone', { n: tx.branch_count ?? 0 }) : t('branches.none')}</Empty>
			) : (
				<Table
					label={t('branches')}
					heads={[
						t('branch'), t('status'), t('resource'),
						right(t('attempts')), right(t('next')), t('actions'),
					]}
				>
					{tx.branches.map((b) => (
						<BranchRow key={b.id} tx={tx} b={b} onAct={onAct} />
					))}
				</Table>
			)}
		</section>
	);
}

function Head({ tx }: { tx: TxDetail }) {
	const lacksAgent = tx.next_due !== 'delivery' && tx.branches.some((b) => b.no_agent);
	return (
		<Facts
			items={[
				[t('status'), <Status status={tx.status} hung={tx.hung} due={tx.next_due} waits={lacksAgent} />],
				[t('run'), tx.run && <Status kind="run" status={tx.run.status} hung={tx.run.status === 'hung'} />],
				[t('business.key'), tx.business_key],
				[t('kind'), tx.kind && word('kind', tx.kind)],
				[t('name'), tx.name],
				[t('application'), tx.application],
				[t('owner'), tx.owner],
				[
					t('machine'),
					tx.machine && (tx.run?.definition ? (
						<>
							{tx.machine} {tx.version} <span class="tag">{t('machine.inline')}</span>
						</>
					) : (
						<Link to={urlOf(['machines', tx.machine], { version: (tx.run ? tx.run.version : tx.version) ?? '' })}>
							{tx.machine} {tx.version}
						</Link>
					)),
				],
				[t('began'), tx.began_at && <When at={tx.began_at} />],
				[t('ended'), tx.ended_at && <When at={tx.ended_at} />],
				[tx.finished ? t('took') : t('age'), tx.age_ms !== null && <Span ms={tx.age_ms} />],
				[t('timeout'), tx.timeout_ms !== null && <Span ms={tx.timeout_ms} />],
				[tx.next_due ? t(`next.${tx.next_due}`) : t('next'), tx.next_due_ms !== null && <Span ms={tx.next_due_ms} />],
				[t('locks'), tx.lock_count ? number(tx.lock_count) : null],
				[t('check'), tx.check && <span class="mono">{tx.check}</span>],
			]}
		/>
	);
}

/* It was force-completed or deleted: the decision stands, but who carried it out? */
function NotConfirmed({ tx }: { tx: TxDetail }) {
	const list = tx.unconfirmed ?? [];
	return (
		<div class="notice warn">
			<p>
				<strong>{word('end', tx.ended!)}</strong> {t('unconfirmed.explain')}
			</p>
			<ul>
				{list.map((u) => (
					<li class="wrap">
						{[u.saga !== undefined ? t('kind.saga') : u.branch, u.mode, u.database ?? u.resource, u.status && word('branch', u.status), u.error && said(u.error), u.why && said(u.why)]
							.filter(Boolean)
							.join(' · ')}
					</li>
				))}
			</ul>
		</div>
	);
}

/* The databases in which its rows are still locked, although it has completed. */
function OrphanedRows({ tx }: { tx: TxDetail }) {
	return (
		<>
			{tx.orphaned?.map(({ resource, database, reason = 'unknown' as const }) => (
				<div key={resource} class="notice bad wrap orphaned">
					<p>
						<strong>{t(`orphaned.${reason}`)}</strong> · {t('orphaned.locked', { database: database ?? resource })}
					</p>
					<p>{t(`orphaned.${reason}.explain`)}</p>
					<code class="mono wrap">{`treaty at resolve DSN ${tx.xid} --undo|--keep`}</code>
				</div>
			))}
		</>
	);
}

function SeataRepair({ xid, branch }: { xid: string; branch: string }) {
	const steps: [Key, string][] = [
		['seata.compare', `treaty tx show ${xid} --undo DSN`],
		['seata.resolve', `treaty tx resolve ${xid} ${branch} --give-back --undo DSN --reason TEXT`],
	];
	return (
		<>
			{steps.map(([what, command]) => (
				<p>
					{t(what)}
					<br />
					<code class="mono wrap">{command}</code> <Copy text={command} label={t('copy.of', { what: t('seata.command') })} />
				</p>
			))}
		</>
	);
}

/* Why it hangs, all that one has to know to decide, and the button for that. */
function Hung({ tx, onAct }: { tx: TxDetail; onAct: OnAct }) {
	const next = nextOf(tx);
	const me = useStore(session);
	const seata = tx.branches.filter(isSeataDirty);
	const rows = next.map(({ branch }) => branch && differenceOf(branch.detail)).filter((d) => !!d);
	const pivot = troubleOf(tx) === 'saga' && tx.run?.point_of_no_return;
	const binaryKey = seata.find((b) => b.last_error?.includes('binary primary key'))?.last_error;
	// Another branch may fail as well and still be retried. Its error is not the cause.
	const failed = tx.branches.filter((b) => isHung(b) && b.last_error);
	const errors = (failed.length > 0 ? failed.map((b) => b.last_error!) : tx.last_error ? [tx.last_error] : [])
		.filter((error) => rows.length + seata.length === 0 || (seata.length === 0 && !error.startsWith('rows were changed from outside')));
	return (
		<section class="notice bad trouble" aria-labelledby="trouble">
			<h2 id="trouble">{t('hung.notice')}</h2>
			<p>{pivot ? t('why.saga.pivot', { step: pivot }) : t(binaryKey ? 'why.seata.key' : `why.${troubleOf(tx)}` as Key)}</p>
			{binaryKey && <p class="mono wrap">{said(binaryKey)}</p>}
			{tx.why && <p>{said(tx.why)}</p>}
			{[...new Set(errors)].slice(0, 5).map((error) => <p class="mono wrap">{said(error)}</p>)}
			{rows.map((difference) => (
				<DirtyRows difference={difference} />
			))}
			{seata.map((b) => (
				<SeataRepair xid={tx.xid} branch={b.id} />
			))}
			<p class="next">
				{next.map((chosen) => (
					<Act key={`${chosen.what} ${chosen.branch?.id}`} class="primary" onClick={() => onAct(chosen)}>
						{chosen.what === 'resolve' ? t('resolve') : word('act', chosen.what)}
						{next.length > 1 && chosen.branch && ` ${chosen.branch.id}`}
					</Act>
				))}
			</p>
			{!may('operate', me) && <p>{needs('operate', me)}</p>}
		</section>
	);
}

function Notices({ tx, onAct }: { tx: TxDetail; onAct: OnAct }) {
	if (needsOperator(tx)) return <Hung tx={tx} onAct={onAct} />;
	if (tx.ended && tx.ended !== 'confirmed') return <NotConfirmed tx={tx} />;
	if (tx.finished) return null; // the timeline has its past errors
	if (!tx.last_error && (!tx.why || (tx.kind === 'saga' && !isStopped(tx)))) return null; // its graph tells
	return (
		<div class={`notice ${tx.last_error ? 'warn' : 'info'}`}>
			{tx.why && <p>{said(tx.why)}</p>}
			{tx.last_error && <p class="mono wrap">{said(tx.last_error)}</p>}
		</div>
	);
}

export function TxShow({ source, xid }: { source: Source; xid: string }) {
	// What has finished does not change any more, unless rows of it are left over.
	const [done, setDone] = useState(false);
	const live = useLive<TxDetail>(path([source, xid]), {
		on: done ? [] : ['transaction', 'gone'], every: done ? 0 : 2000, quiet: 10_000,
	});
	const [chosen, setChosen] = useState<Chosen | undefined>();
	const [given, setGiven] = useState<Step | undefined>();
	const tx = live.data;
	// Only a saga's own page has its run, and not every link knows that it leads to a saga.
	const misplaced = tx?.kind === 'saga' && source !== 'sagas';
	useEffect(() => {
		if (misplaced) go(urlOf(['sagas', xid]), true);
	}, [misplaced]);
	const leftOver = !!tx?.orphaned || !!tx?.unconfirmed?.some((u) => u.mode === 'AT');
	if (tx?.finished && !leftOver && !done) setDone(true);
	const close = (changed: boolean) => {
		setChosen(undefined);
		setGiven(undefined);
		if (changed) live.refresh();
	};
	return (
		<Page
			title={tx ? labelOf(tx) : xid}
			after={
				<>
					{tx && labelOf(tx) !== tx.xid && <span class="xid mono quiet wrap">{tx.xid}</span>}
					<Copy text={tx?.xid ?? xid} label={t('copy.of', { what: t('transaction') })} />
				</>
			}
			aside={tx && <Ways ways={waysOf(tx)} onAct={setChosen} />}
		>
			{live.error && live.error.code !== 'offline' && (
				<ErrorBox error={live.error} retry={live.refresh} />
			)}
			{live.loading && !tx && <Loading />}
			{tx && (
				<>
					{!tx.finished && !!tx.lock_count && <OwnBlocking xid={tx.xid} />}
					<OrphanedRows tx={tx} />
					<PreparedNotices tx={tx} />
					<MissingAgents tx={tx} />
					<Notices tx={tx} onAct={setChosen} />
					<LockFailure tx={tx} />
					{tx.run && !tx.finished && <Awaited run={tx.run} onGive={setGiven} />}
					<Head tx={tx} />
					{tx.run && (
						<RunView
							run={tx.run}
							onGive={needsOperator(tx) ? setGiven : undefined}
						/>
					)}
					{tx.kind !== 'saga' && <Branches tx={tx} onAct={setChosen} />}
					<TimelineView tx={tx} />
				</>
			)}
			{tx && chosen && <TxDialog chosen={chosen} tx={tx} close={close} />}
			{tx && given && <StepDialog xid={tx.xid} given={given} close={close} />}
		</Page>
	);
}
