/* The overview: incidents first, then counts, charts and latencies. */
import { useRef } from 'preact/hooks';
import { t, word } from '../i18n';
import { path } from '../lib/api';
import { duration, number } from '../lib/format';
import { useLive, type Live } from '../lib/live';
import { Link, urlOf } from '../lib/router';
import { countOf, histogramsOf, quantile, since, type Histogram, type Histograms } from '../lib/latency';
import { hungOf, openIncidents } from '../lib/pulse';
import { useStore } from '../lib/store';
import type { Group, Page as TxPage, Stats, Unfinished } from '../lib/types';
import { Empty, Page, right, Shown, Span, Status, Table } from '../ui';
import { Charts } from './charts';
import { troubles } from './group';
import { IncidentList } from './incidents';
import { RunningJobs } from './jobs/jobs';
import { TxTable } from './tx-list';

function Tile({ label, value, to, tone = '' }: {
	label: string;
	value: string;
	to?: string;
	tone?: string;
}) {
	const inner = (
		<>
			<span class="value">{value}</span>
			<span class="label">{label}</span>
		</>
	);
	return to ? (
		<Link class={`tile ${tone}`} to={to}>
			{inner}
		</Link>
	) : (
		<div class={`tile ${tone}`}>{inner}</div>
	);
}

function Tiles({ stats, unfinished }: { stats: Stats; unfinished: Unfinished | undefined }) {
	const { core } = stats;
	const hung = unfinished && hungOf(unfinished);
	const late = unfinished?.late ?? 0;
	const incidents = useStore(openIncidents);
	return (
		<div class="tiles">
			<Tile
				label={t('hung.now')}
				value={hung === undefined ? '–' : number(hung + late)}
				to={urlOf(['transactions'], { attention: '1' })}
				tone={hung || late ? 'bad' : incidents ? '' : 'good'}
			/>
			{late > 0 && (
				<Tile label={t('late.now')} value={number(late)} to={urlOf(['transactions'], { late: '1' })} tone="bad" />
			)}
			<Tile
				label={t('dead.letters')}
				value={number(core.dead_letters_now)}
				to={urlOf(['dead-letters'])}
				tone={core.dead_letters_now > 0 ? 'bad' : ''}
			/>
			<Tile
				label={t('unfinished')}
				value={number(core.transactions_now)}
				to={urlOf(['transactions'])}
			/>
			<Tile
				label={t('lock.waiters')}
				value={number(core.waiters_now)}
				to={urlOf(['locks'], { waited_for: '1' })}
				tone={core.waiters_now > 0 ? 'warn' : ''}
			/>
			<Tile label={t('locks.held')} value={number(core.locks_now)} to={urlOf(['locks'])} />
			<Tile label={t('agents')} value={number(core.peers_now)} to={urlOf(['agents'])} />
			{stats.group && <GroupTile />}
		</div>
	);
}

/* Only of a coordinator that has others beside it. */
function GroupTile() {
	const live = useLive<Group>('group', { every: 5000 });
	return (
		<Tile
			label={t('group.nodes')}
			value={live.data ? number(live.data.nodes.length) : '–'}
			to={urlOf(['group'])}
			tone={live.data && troubles(live.data).length > 0 ? 'warn' : ''}
		/>
	);
}

/* What one looks for only if something is odd. */
function About({ stats }: { stats: Stats }) {
	return (
		<span class="quiet about">
			<span class={`badge ${stats.state === 'ready' ? 'good' : 'warn'}`}>{word('host', stats.state)}</span>{' '}
			{t('about', { version: stats.version, span: duration(stats.uptime_ms) })}
		</span>
	);
}

function Oldest() {
	const query = { min_age: '1s' };
	const live = useLive<TxPage>(path(['transactions'], { ...query, limit: '5' }), {
		on: ['transactions'], every: 3000, quiet: 10_000,
	});
	return (
		<section aria-labelledby="oldest">
			<h2 id="oldest">{t('oldest')}</h2>
			<Shown live={live}>
				{({ transactions, next }) => (
					<>
						{transactions.length > 0 && <TxTable list={transactions} label={t('oldest')} />}
						{transactions.length === 0 && !next && <Empty>{t('oldest.none')}</Empty>}
						{next && (
							<p>
								<Link to={urlOf(['transactions'], query)}>{t('all.of.them')}</Link>
							</p>
						)}
					</>
				)}
			</Shown>
		</section>
	);
}

/* "1h" for the list's min_age. */
export function ageParam(ms: number): string {
	if (ms % 86_400_000 === 0) return `${ms / 86_400_000}d`;
	if (ms % 3_600_000 === 0) return `${ms / 3_600_000}h`;
	return ms % 60_000 === 0 ? `${ms / 60_000}m` : `${Math.floor(ms / 1000)}s`;
}

/* How much of all that is, for eyes. */
function Share({ part, hung, all }: { part: number; hung: number; all: number }) {
	return (
		<svg class="share" viewBox={`0 0 ${all} 1`} preserveAspectRatio="none" aria-hidden="true">
			<rect width={part} height="1" />
			<rect class="hung" width={hung} height="1" />
		</svg>
	);
}

function Census({ live }: { live: Live<Unfinished> }) {
	return (
		<section aria-labelledby="census">
			<h2 id="census">{t('unfinished.by')}</h2>
			<Shown live={live}>
				{(u) => {
					const all = u.statuses.reduce((sum, s) => sum + s.count, 0);
					if (all === 0) return <Empty good>{t('unfinished.none')}</Empty>;
					return (
						<div class="pair">
							<Table small label={t('status')} heads={[t('status'), '', right(t('how.many'))]}>
								{[...u.statuses]
									.sort((a, b) => Number(b.hung) - Number(a.hung) || b.count - a.count)
									.map((s) => (
										<tr class={s.hung ? 'hung' : ''}>
											<td>
												<Link to={urlOf(['transactions'], { status: s.status })}>
													<Status status={s.status} hung={s.hung} />
												</Link>
											</td>
											<td>
												<Share part={s.count} hung={s.hung ? s.count : 0} all={all} />
											</td>
											<td class="right">{number(s.count)}</td>
										</tr>
									))}
							</Table>
							<Table
								small
								label={t('older.than')}
								heads={[t('older.than'), '', right(t('how.many')), right(t('of.these.hung'))]}
							>
								{u.ages.filter((a, i) => i === 0 || a.count > 0).map((a) => (
									<tr class={a.hung > 0 ? 'hung' : ''}>
										<td>
											<Link to={urlOf(['transactions'], { min_age: ageParam(a.older_than_ms) })}>
												{duration(a.older_than_ms)}
											</Link>
										</td>
										<td>
											<Share part={a.count} hung={a.hung} all={all} />
										</td>
										<td class="right">{number(a.count)}</td>
										<td class="right">{number(a.hung)}</td>
									</tr>
								))}
								<tr>
									<td colSpan={2}>{t('oldest.one')}</td>
									<td class="right">
										<Span ms={u.oldest_ms} />
									</td>
									<td class="right">
										<Span ms={u.oldest_hung_ms || null} />
									</td>
								</tr>
							</Table>
						</div>
					);
				}}
			</Shown>
		</section>
	);
}

/* ---- how long things take ---- */

const TIMES: [string, string][] = [
	['treaty_request_seconds{request="begin"}', 'begin'],
	['treaty_request_seconds{request="register"}', 'register'],
	['treaty_request_seconds{request="commit"}', 'commit'],
	['treaty_phase_two_seconds{decision="commit"}', 'phase.commit'],
	['treaty_phase_two_seconds{decision="rollback"}', 'phase.rollback'],
	['treaty_store_sync_seconds', 'sync'],
];
const NAMES = ['treaty_request_seconds', 'treaty_phase_two_seconds', 'treaty_store_sync_seconds'];

function Latency({ name, h }: { name: string; h: Histogram }) {
	const cell = (share: number) => (
		<td class="right">
			<Span ms={quantile(h, share)} />
		</td>
	);
	return (
		<tr>
			<th scope="row">{name}</th>
			<td class="right">{number(countOf(h))}</td>
			{cell(0.5)}
			{cell(0.95)}
			{cell(0.99)}
		</tr>
	);
}

/* Since this page was opened; what has not happened since, since the start. */
function Latencies() {
	const live = useLive<string>('/metrics', { every: 10_000, text: true });
	const first = useRef<Histograms | undefined>(undefined);
	const now = live.data === undefined ? undefined : histogramsOf(live.data, NAMES);
	first.current ??= now;
	return (
		<section aria-labelledby="latencies">
			<h2 id="latencies">{t('latencies')}</h2>
			<Shown live={live}>
				{() => (
					<Table
						small
						label={t('latencies')}
						heads={[t('operation'), right(t('how.many')), right('p50'), right('p95'), right('p99')]}
					>
						{TIMES.map(([key, label]) => {
							const h = now!.get(key);
							if (!h) return null;
							const lately = since(first.current?.get(key), h);
							return <Latency name={word('latency', label)} h={countOf(lately) > 0 ? lately : h} />;
						})}
					</Table>
				)}
			</Shown>
		</section>
	);
}

/* Prepared XA branches and captured rows that need an operator. Only an xid with a reason is sure to have a page. */
function Orphaned({ list }: { list: Unfinished['orphaned_branches'] }) {
	if (!list?.length) return null;
	return (
		<section aria-labelledby="orphaned">
			<h2 id="orphaned">{t('orphaned.title')}</h2>
			<p>{t('orphaned.why')}</p>
			<Table
				label={t('orphaned.title')}
				heads={[t('transaction'), t('branch'), t('resource'), t('status'), right(t('orphaned.for'))]}
			>
				{list.map((b) => (
					<tr key={`${b.xid} ${b.branch} ${b.resource}`} class="hung">
						<td class="mono">{b.reason ? <Link to={urlOf(['transactions', b.xid])}>{b.xid}</Link> : b.xid}</td>
						<td class="mono">{b.mode === 'AT' ? t('orphaned.captured') : b.branch}</td>
						<td class="mono wrap" title={b.resource}>{b.database ?? b.resource}</td>
						<td>{t(`orphaned.${b.reason ?? 'unknown'}`)}</td>
						<td class="right">
							<Span ms={b.age_ms} />
						</td>
					</tr>
				))}
			</Table>
		</section>
	);
}

export function Overview() {
	const stats = useLive<Stats>('stats', { on: ['overview'], every: 2000, quiet: 4000 });
	const unfinished = useLive<Unfinished>('unfinished', { on: ['overview'], quiet: 10_000 });
	return (
		<Page title={t('menu.overview')} aside={stats.data && <About stats={stats.data} />}>
			{stats.data?.drains?.map(({ resource, database, age_ms, role, pid = 0, process = '' }) => (
				<p key={resource} class="notice warn wrap drain">
					{t('drain', { database: database ?? resource, age: duration(age_ms) })}{' '}
					{role && t('drain.session', { role, pid: String(pid), process })}
				</p>
			))}
			<IncidentList />
			<Orphaned list={unfinished.data?.orphaned_branches} />
			<RunningJobs />
			<Shown live={stats}>{(s) => <Tiles stats={s} unfinished={unfinished.data} />}</Shown>
			<Charts />
			<Census live={unfinished} />
			<Oldest />
			<Latencies />
		</Page>
	);
}
