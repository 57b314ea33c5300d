/* Transactions, sagas, messages: filters and pages are the coordinator's work,
 * so it makes no difference how many there are. */
import { useEffect, useState } from 'preact/hooks';
import { Act } from '../dialog';
import { t, word, type Key } from '../i18n';
import { said } from '../i18n/said';
import { path } from '../lib/api';
import { duration, number, shortXid } from '../lib/format';
import { useLive } from '../lib/live';
import { go, urlOf } from '../lib/router';
import { useScan } from '../lib/scan';
import type { Page as TxPage, Tx } from '../lib/types';
import { ErrorBox, labelOf, Page, right, Shown, Span, Status, Table, TxLink, When, wide } from '../ui';
import { BulkDialog } from './jobs/bulk';
import { SelectionButton, SelectionDialog, useSelection, type Selection } from './jobs/selection';
import { Check, Choice, Pages, Typed, type Change, type Query } from './filters';
import { PeriodFilter } from './period';
import { ExportLinks, NoResults, ShortReach } from './results';

export type Source = 'transactions' | 'sagas' | 'messages';
type State = 'unfinished' | 'finished' | 'all';

const UNFINISHED = [
	'Begin', 'Committing', 'CommitRetrying', 'AsyncCommitting', 'Rollbacking',
	'RollbackRetrying', 'TimeoutRollbacking', 'TimeoutRollbackRetrying', 'CommitFailed',
	'RollbackFailed', 'TimeoutRollbackFailed', 'CommitRetryTimeout', 'RollbackRetryTimeout',
	'StopCommitOrCommitRetry', 'StopRollbackOrRollbackRetry',
];
const FINISHED = ['Committed', 'rolled-back', 'TimeoutRollbacked']; /* the second includes the third */
const AGES = ['1s', '10s', '1m', '5m', '15m', '1h', '1d'];
const AGES_MS = [1000, 10_000, 60_000, 300_000, 900_000, 3_600_000, 86_400_000];
const TOTAL_MAX = 100_000; /* the coordinator counts no further */
const MODES = ['AT', 'TCC', 'SAGA', 'XA', 'MSG'];
const NAMES = [
	'state', 'status', 'kind', 'mode', 'application', 'resource', 'name', 'business_key', 'text', 'error', 'branch',
	'since', 'until', 'min_age', 'age_ms_max', 'attention', 'hung', 'late', 'stopped', 'in_doubt', 'incident', 'sort',
];
const ONLY_UNFINISHED = ['attention', 'hung', 'late', 'stopped', 'in_doubt', 'incident', 'sort'];
const RARE = ['mode', 'application', 'resource', 'name', 'business_key', 'error', 'branch', 'min_age', 'age_ms_max', 'sort'];

/* What may be asked together. */
export function cleanQuery(query: Query, source: Source): Query {
	const out: Query = {};
	for (const name of [...NAMES, 'after'])
		if (query[name]) out[name] = query[name];
	if (out.hung === '0' || out.hung === 'false') delete out.hung;
	if (out.hung) out.hung = '1'; // "true" in older links
	if (out.state !== 'finished' && out.state !== 'all') delete out.state;
	else for (const name of ONLY_UNFINISHED) delete out[name];
	if (out.state !== 'all' && (out.state ? UNFINISHED : FINISHED).includes(out.status)) delete out.status;
	if (source !== 'transactions') delete out.kind;
	return out;
}

/* The filter without the place in the list. */
export function filterOf(query: Query): Query {
	const { after: _, sort: __, ...filter } = query;
	return filter;
}

const none = (): [string, string] => ['', t('any')];

function Rare({ active, query, change }: { active: boolean; query: Query; change: Change }) {
	const used = RARE.some((name) => query[name]);
	const [open, setOpen] = useState(used);
	useEffect(() => setOpen((was) => was || used), [used]);
	return (
		<>
			<button type="button" aria-expanded={open} disabled={open && used} onClick={() => setOpen(!open)}>
				{open ? t('filters.less') : t('filters.more')}
			</button>
			{open && (
				<div class="rare">
					<Typed name="name" label={t('name')} query={query} change={change} />
					<Typed name="business_key" label={t('business.key')} query={query} change={change} />
					<Typed name="error" label={t('error.text')} query={query} change={change} />
					<Typed name="branch" label={t('branch.id')} query={query} change={change} />
					<Typed name="application" label={t('application')} query={query} change={change} />
					<Choice
						name="min_age" label={t('older.than')} query={query} change={change}
						options={[none(), ...AGES.map((a): [string, string] => [a, word('age', a)])]}
					/>
					<Choice
						name="age_ms_max" label={t('younger.than')} query={query} change={change}
						options={[none(), ...AGES.map((a, i): [string, string] => [String(AGES_MS[i]), word('age', a)])]}
					/>
					<Typed name="resource" label={t('resource')} query={query} change={change} />
					<Choice
						name="mode" label={t('mode')} query={query} change={change}
						options={[none(), ...MODES.map((m): [string, string] => [m, m])]}
					/>
					{active && (
						<Choice
							name="sort" label={t('sort')} query={query} change={change}
							options={[['', t('sort.oldest')], ['-number', t('sort.newest')]]}
						/>
					)}
				</div>
			)}
		</>
	);
}

function Filters({ source, query }: { source: Source; query: Query }) {
	const active = !query.state;
	const statuses = active ? UNFINISHED : query.state === 'all' ? [...FINISHED, ...UNFINISHED] : FINISHED;
	const change: Change = (changes) =>
		go(urlOf([source], cleanQuery({ ...query, after: '', ...changes } as Query, source)), true);
	// Most transactions of a period have completed, so choosing one shows those too.
	const changePeriod: Change = (period) => {
		const widen = active && !['since', 'until', ...ONLY_UNFINISHED].some((name) => query[name]);
		change(widen ? { ...period, state: 'all' } : period);
	};
	return (
		<form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
			<Choice
				name="state" label={t('show')} query={query} change={change}
				options={[['', t('state.unfinished')], ['finished', t('state.finished')], ['all', t('state.all')]]}
			/>
			<Choice
				name="status" label={t('status')} query={query} change={change}
				options={[
					none(),
					...statuses.map((s): [string, string] => [s, word('status', s)]),
				]}
			/>
			{source === 'transactions' && (
				<Choice
					name="kind" label={t('kind')} query={query} change={change}
					options={[
						none(),
						...['plain', 'message', 'saga'].map((k): [string, string] => [k, word('kind', k)]),
					]}
				/>
			)}
			<PeriodFilter label={t('began')} query={query} change={changePeriod} />
			<Typed name="text" label={t('name.or.application')} search query={query} change={change} />
			{active && <Check name="attention" label={t('hung')} query={query} change={change} />}
			{query.hung && <Check name="hung" label={t('hung.only')} query={query} change={change} />}
			{active && <Check name="late" label={t('late.only')} query={query} change={change} />}
			{query.incident && <Check name="incident" label={t('incident.only')} query={query} change={change} />}
			{query.in_doubt && <Check name="in_doubt" label={t('hold.only')} query={query} change={change} />}
			{active && <Check name="stopped" label={t('stopped.only')} query={query} change={change} />}
			<Rare active={active} query={query} change={change} />
			{Object.keys(query).length > 0 && (
				<button type="button" onClick={() => go(urlOf([source]))}>
					{t('filters.clear')}
				</button>
			)}
		</form>
	);
}

const XID_DIGITS = 8; /* shown in a row; the search box finds an xid by them */

function Row({ tx, saga, state, selection }: { tx: Tx; saga: boolean; state: State; selection?: Selection }) {
	const label = labelOf(tx);
	const kind = !saga && tx.kind && tx.kind !== 'plain' && word('kind', tx.kind);
	const version = tx.version && `${t('version')} ${tx.version}`;
	const about = [kind, tx.business_key && (tx.machine ?? tx.name), version, tx.application].filter(Boolean).join(' · ');
	const why = said(tx.last_error ?? tx.rollback_reason ?? tx.why ?? '');
	return (
		<tr class={tx.hung || tx.late_ms ? 'hung' : ''} data-xid={tx.xid}>
			<td class="lead">
				<div>
					{selection && (
						<input
							type="checkbox"
							aria-label={t('select.one', { name: label })}
							disabled={tx.finished}
							checked={selection.rows.includes(tx)}
							onChange={(e) => selection.set([tx], e.currentTarget.checked)}
						/>
					)}
					<div>
						<TxLink tx={tx} />
						{about && <small class="below quiet" title={about}>{about}</small>}
					</div>
				</div>
			</td>
			<td>
				<Status status={tx.status} hung={tx.hung} due={tx.next_due} />
				{!!tx.stopped_count && <span class="tag">{t('stopped.n', { n: tx.stopped_count })}</span>}
				{tx.ended && tx.ended !== 'confirmed' && <small class="below urgent">{word('end', tx.ended)}</small>}
				{!!tx.given_up_count && <small class="below urgent">{t('end.partly')}</small>}
				{!!tx.skipped_count && <small class="below urgent">{t('skipped.n', { n: tx.skipped_count })}</small>}
				{tx.next_due_ms !== null && !tx.finished && (
					<small class="below quiet">
						{tx.next_due ? t(`next.${tx.next_due}`) : t('next')} <Span ms={tx.next_due_ms} />
					</small>
				)}
			</td>
			<td class="reason" title={why}>{why && <div>{why}</div>}</td>
			<td>
				<When at={tx.began_at} />
			</td>
			{state === 'finished' && (
				<td>
					<When at={tx.ended_at} />
				</td>
			)}
			<td class="right">
				<Span ms={tx.age_ms} />
				{!!tx.late_ms && <small class="below urgent">{t('late.by', { span: duration(tx.late_ms) })}</small>}
			</td>
			{!saga && <td class="right wide widest">{number(tx.branch_count ?? 0)}</td>}
			{!saga && state === 'unfinished' && <td class="right wide widest">{number(tx.lock_count ?? 0)}</td>}
			<td class="mono quiet num" title={tx.xid}>
				<span class="digits">{shortXid(tx.xid).slice(-XID_DIGITS)}</span>
			</td>
		</tr>
	);
}

export function TxTable({ list, label, busy, source = 'transactions', state = 'unfinished', selection }: {
	list: Tx[];
	label: string;
	busy?: boolean;
	source?: Source;
	state?: State;
	selection?: Selection;
}) {
	const saga = source === 'sagas';
	const active = list.filter((tx) => !tx.finished);
	const lead = (
		<div>
			{selection && (
				<input
					type="checkbox"
					aria-label={t('select.page')}
					disabled={active.length === 0}
					checked={active.length > 0 && selection.rows.length === active.length}
					onChange={(e) => selection.set(active, e.currentTarget.checked)}
				/>
			)}
			{t('key.or.name')}
		</div>
	);
	return (
		<Table
			label={label}
			busy={busy}
			dense
			heads={[
				{ text: lead, class: 'lead' },
				t('status'),
				t(state === 'finished' ? 'last.error' : state === 'all' ? 'why.or.error' : 'why'),
				t('began'),
				...(state === 'finished' ? [t('ended')] : []),
				right(state === 'unfinished' ? t('age') : t('took')),
				...(saga ? [] : [wide(t('branches'), 'right widest')]),
				...(!saga && state === 'unfinished' ? [wide(t('locks'), 'right widest')] : []),
				'XID',
			]}
		>
			{list.map((tx) => (
				<Row key={tx.xid} tx={tx} saga={saga} state={state} selection={selection} />
			))}
		</Table>
	);
}

function Total({ page }: { page: TxPage | undefined }) {
	if (typeof page?.total !== 'number') return null;
	const capped = page.total_capped ?? page.total >= TOTAL_MAX;
	return <span class="quiet total">{t(capped ? 'total.more' : 'total', { n: number(page.total) })}</span>;
}

/* Counting completed transactions reads the archive, so it runs only on request. */
function ArchiveCount({ url }: { url: string }) {
	const [wanted, setWanted] = useState(false);
	const live = useLive<TxPage>(wanted ? url : null, { every: 0 });
	return (
		<>
			<Total page={live.data} />
			<button type="button" class="count" onClick={() => (wanted ? live.refresh() : setWanted(true))}>
				{t(!wanted ? 'count' : live.loading ? 'busy' : 'count.again')}
			</button>
			{live.error && live.error.code !== 'offline' && <ErrorBox error={live.error} />}
		</>
	);
}

const TOPICS = { unfinished: ['transactions'], finished: ['finished'], all: ['transactions', 'finished'] };

export function TxList({ source, query }: { source: Source; query: Query }) {
	const clean = cleanQuery(query, source);
	const state = (clean.state ?? 'unfinished') as State;
	const scan = useScan<TxPage>(
		[source], { ...clean, limit: '50', total: state === 'unfinished' ? '1' : undefined }, 'after',
		(page) => page.transactions.length === 0, { on: TOPICS[state], every: 3000, quiet: 10_000 },
	);
	const [bulk, setBulk] = useState<Query | undefined>();
	const label = t(`menu.${source}` as Key);
	const filter = source === 'transactions' ? filterOf(clean) : { ...filterOf(clean), kind: source.slice(0, -1) };
	const countUrl = path([source], { ...filterOf(clean), limit: '1', total: '1' });
	const selection = useSelection(scan.data?.transactions ?? [], path([source], clean));
	return (
		<Page
			title={label}
			after={state === 'unfinished' ? !scan.loading && <Total page={scan.data} /> : <ArchiveCount key={countUrl} url={countUrl} />}
			aside={
				<>
					<SelectionButton selection={selection} />
					{state === 'unfinished' && !selection.inUse && <Act onClick={() => setBulk(filter)}>{t('bulk')}</Act>}
					<ExportLinks what="transactions" filter={{ ...filter, state }} />
				</>
			}
		>
			<Filters source={source} query={clean} />
			<Shown live={scan}>
				{(page) => (
					<>
						{page.transactions.length > 0 ? (
							<>
								<ShortReach kept="archive" reach={page.archive} query={clean} />
								<TxTable
									list={page.transactions} label={label} busy={scan.loading} source={source} state={state}
									selection={state === 'finished' ? undefined : selection}
								/>
								{page.cut_short && <p class="quiet">{t('searched.partly')}</p>}
							</>
						) : (
							<NoResults
								searching={scan.searching} next={page.next} continued={!!clean.after} kept="archive" reach={page.archive}
							/>
						)}
						{!scan.searching && <Pages place={[source]} query={clean} next={page.next} />}
					</>
				)}
			</Shown>
			{selection.opened && <SelectionDialog rows={selection.opened} onClose={selection.close} />}
			{bulk && <BulkDialog filter={bulk} onClose={() => setBulk(undefined)} />}
		</Page>
	);
}
