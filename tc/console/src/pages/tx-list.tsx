/* Transactions, sagas, messages: filters and pages are the coordinator's work,
 * so it makes no difference how many there are. */
import { useEffect, useState } from 'preact/hooks';
import { Act } from '../dialog';
import { t, word, type Key } from '../i18n';
import { said } from '../i18n/said';
import { path } from '../lib/api';
import { duration, number } from '../lib/format';
import { useLive } from '../lib/live';
import { go, urlOf } from '../lib/router';
import type { Page as TxPage, Tx } from '../lib/types';
import { Empty, Page, right, Shown, Span, Status, Table, When, wide, XidLink } from '../ui';
import { BatchDialog } from './batch';
import { Check, Choice, Pages, Typed, type Change, type Query } from './filters';

export type Source = 'transactions' | 'sagas' | 'messages';

const UNFINISHED = [
	'Begin', 'Committing', 'CommitRetrying', 'AsyncCommitting', 'Rollbacking',
	'RollbackRetrying', 'TimeoutRollbacking', 'TimeoutRollbackRetrying', 'CommitFailed',
	'RollbackFailed', 'TimeoutRollbackFailed', 'CommitRetryTimeout', 'RollbackRetryTimeout',
	'StopCommitOrCommitRetry', 'StopRollbackOrRollbackRetry',
];
const FINISHED = ['Committed', 'Rollbacked', 'TimeoutRollbacked'];
const AGES = ['1s', '10s', '1m', '5m', '15m', '1h', '1d'];
const AGES_MS = [1000, 10_000, 60_000, 300_000, 900_000, 3_600_000, 86_400_000];
const TOTAL_MAX = 100_000; /* the coordinator counts no further */
const MODES = ['AT', 'TCC', 'SAGA', 'XA', 'MSG'];
const NAMES = [
	'state', 'status', 'kind', 'mode', 'application', 'resource', 'name', 'text',
	'min_age', 'age_ms_max', 'hung', 'late', 'stopped', 'in_doubt', 'sort',
];
const ONLY_UNFINISHED = ['hung', 'late', 'stopped', 'in_doubt', 'sort'];
const RARE = ['mode', 'application', 'resource', 'name', 'age_ms_max', 'sort'];

/* What may be asked together. */
export function cleanQuery(query: Query, source: Source): Query {
	const out: Query = {};
	for (const name of [...NAMES, 'after'])
		if (query[name]) out[name] = query[name];
	if (out.hung) out.hung = '1'; // "true" in older links
	if (out.state !== 'finished') delete out.state;
	else for (const name of ONLY_UNFINISHED) delete out[name];
	if (source !== 'transactions') delete out.kind;
	return out;
}

/* The filter without the place in the list. */
export function filterOf(query: Query): Query {
	const { after: _, sort: __, ...filter } = query;
	return filter;
}

const none = (): [string, string] => ['', t('any')];

function Rare({ finished, query, change }: { finished: boolean; query: Query; change: Change }) {
	const [open, setOpen] = useState(RARE.some((name) => query[name]));
	return (
		<>
			<button type="button" aria-expanded={open} onClick={() => setOpen(!open)}>
				{open ? t('filters.less') : t('filters.more')}
			</button>
			{open && (
				<div class="rare">
					<Typed name="name" label={t('name')} query={query} change={change} />
					<Typed name="application" label={t('application')} query={query} change={change} />
					<Choice
						name="age_ms_max" label={t('younger.than')} query={query} change={change}
						options={[none(), ...AGES.map((a, i): [string, string] => [String(AGES_MS[i]), word('age', a)])]}
					/>
					<Typed name="resource" label={t('resource')} query={query} change={change} />
					<Choice
						name="mode" label={t('mode')} query={query} change={change}
						options={[none(), ...MODES.map((m): [string, string] => [m, m])]}
					/>
					{!finished && (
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
	const finished = query.state === 'finished';
	const change: Change = (changes) =>
		go(urlOf([source], { ...query, after: undefined, ...changes }), true);
	return (
		<form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
			<Choice
				name="state" label={t('show')} query={query} change={change}
				options={[['', t('state.unfinished')], ['finished', t('state.finished')]]}
			/>
			<Choice
				name="status" label={t('status')} query={query} change={change}
				options={[
					none(),
					...(finished ? FINISHED : UNFINISHED).map((s): [string, string] => [s, word('status', s)]),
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
			<Choice
				name="min_age" label={t('older.than')} query={query} change={change}
				options={[none(), ...AGES.map((a): [string, string] => [a, word('age', a)])]}
			/>
			<Typed name="text" label={t('name.or.application')} search query={query} change={change} />
			{!finished && <Check name="hung" label={t('hung.only')} query={query} change={change} />}
			{!finished && <Check name="late" label={t('late.only')} query={query} change={change} />}
			{query.in_doubt && <Check name="in_doubt" label={t('hold.only')} query={query} change={change} />}
			{!finished && <Check name="stopped" label={t('stopped.only')} query={query} change={change} />}
			<Rare finished={finished} query={query} change={change} />
			{Object.keys(query).length > 0 && (
				<button type="button" onClick={() => go(urlOf([source]))}>
					{t('filters.clear')}
				</button>
			)}
		</form>
	);
}

function Row({ tx, saga, finished }: { tx: Tx; saga: boolean; finished: boolean }) {
	const why = said(tx.last_error ?? tx.why ?? '');
	return (
		<tr class={tx.hung || tx.late_ms ? 'hung' : ''}>
			<td>
				<XidLink xid={tx.xid} kind={tx.kind} />
			</td>
			<td>
				<Status status={tx.status} hung={tx.hung} due={tx.next_due} />
				{!!tx.late_ms && <span class="badge bad">{t('late.by', { span: duration(tx.late_ms) })}</span>}
				{!!tx.stopped_count && <span class="tag">{t('stopped.n', { n: tx.stopped_count })}</span>}
				{tx.ended && tx.ended !== 'confirmed' && <span class="tag">{word('end', tx.ended)}</span>}
			</td>
			<td>
				{saga ? (tx.machine ?? tx.name) : tx.name}
				{!saga && tx.kind && tx.kind !== 'plain' && <span class="tag">{word('kind', tx.kind)}</span>}
			</td>
			<td>{saga ? tx.business_key : tx.application}</td>
			<td class="wide">
				<When at={tx.began_at} />
			</td>
			{finished && (
				<td>
					<When at={tx.ended_at} />
				</td>
			)}
			<td class="right">
				<Span ms={tx.age_ms} />
			</td>
			{!saga && <td class="right wide">{number(tx.branch_count ?? 0)}</td>}
			{!finished && (
				<>
					{!saga && <td class="right wide">{number(tx.lock_count ?? 0)}</td>}
					<td class="right">
						<Span ms={tx.next_due_ms} />
						{tx.next_due && tx.next_due !== 'attempt' && <span class="below quiet">{word('due', tx.next_due)}</span>}
					</td>
					<td class="error">
						<span class="clip" title={why}>
							{why}
						</span>
					</td>
				</>
			)}
		</tr>
	);
}

export function TxTable({ list, label, busy, source = 'transactions', finished = false }: {
	list: Tx[];
	label: string;
	busy?: boolean;
	source?: Source;
	finished?: boolean;
}) {
	const saga = source === 'sagas';
	return (
		<Table
			label={label}
			busy={busy}
			heads={[
				t('transaction'),
				t('status'),
				saga ? t('machine') : t('name'),
				saga ? t('business.key') : t('application'),
				wide(t('began')),
				...(finished ? [t('ended'), right(t('took'))] : [right(t('age'))]),
				...(saga ? [] : [wide(t('branches'), 'right')]),
				...(saga || finished ? [] : [wide(t('locks'), 'right')]),
				...(finished ? [] : [right(t('next')), t('why')]),
			]}
		>
			{list.map((tx) => (
				<Row key={tx.xid} tx={tx} saga={saga} finished={finished} />
			))}
		</Table>
	);
}

/* Finished ones are looked through a part at a time, until there is something or
 * no more: `page` is of this query. */
function useSearch(source: Source, query: Query, page: TxPage | undefined): boolean {
	const next = query.state === 'finished' && page?.transactions.length === 0 ? page.next : null;
	useEffect(() => {
		if (next && next !== query.after) go(urlOf([source], { ...query, after: next }), true);
	}, [next]);
	return !!next;
}

export function TxList({ source, query }: { source: Source; query: Query }) {
	const clean = cleanQuery(query, source);
	const finished = clean.state === 'finished';
	const live = useLive<TxPage>(path([source], { ...clean, limit: '50', total: finished ? undefined : '1' }), {
		on: [finished ? 'finished' : 'transactions'], keep: true, every: 3000, quiet: 10_000,
	});
	const searching = useSearch(source, clean, live.loading ? undefined : live.data);
	const [batch, setBatch] = useState<Query | undefined>();
	const label = t(`menu.${source}` as Key);
	return (
		<Page
			title={label}
			aside={
				!finished && (
					<Act onClick={() => setBatch(source === 'transactions' ? filterOf(clean) : { ...filterOf(clean), kind: source.slice(0, -1) })}>
						{t('batch')}
					</Act>
				)
			}
		>
			<Filters source={source} query={clean} />
			<Shown live={live}>
				{(page) => (
					<>
						{page.transactions.length > 0 ? (
							<TxTable
								list={page.transactions} label={label} busy={live.loading} source={source}
								finished={finished}
							/>
						) : (
							<Empty>{searching ? t('searching') : page.next ? t('none.here') : t('none')}</Empty>
						)}
						{finished && page.next && page.transactions.length > 0 && page.transactions.length < 50 && (
							<p class="quiet">{t('searched.partly')}</p>
						)}
						{typeof page.total === 'number' && page.total > 0 && (
							<p class="quiet total">
								{t(page.total < TOTAL_MAX ? 'total' : 'total.more', { n: number(page.total) })}
							</p>
						)}
						<Pages place={[source]} query={clean} next={page.next} />
					</>
				)}
			</Shown>
			{batch && (
				<BatchDialog
					filter={batch}
					onClose={(done) => {
						setBatch(undefined);
						if (done) live.refresh();
					}}
				/>
			)}
		</Page>
	);
}
