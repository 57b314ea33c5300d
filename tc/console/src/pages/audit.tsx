/* Who did what, when and why. */
import { t, word } from '../i18n';
import { number } from '../lib/format';
import { go, Link, urlOf } from '../lib/router';
import { useScan } from '../lib/scan';
import type { AuditLine, Reach } from '../lib/types';
import { CodeOf, Page, Shown, Table, When, XidLink } from '../ui';
import { Choice, Pages, Typed, type Query } from './filters';
import { PeriodFilter } from './period';
import { ExportLinks, NoResults, ShortReach } from './results';

const ACTIONS = [
	'commit', 'rollback', 'cancel', 'report', 'retry', 'resolve', 'stop', 'resume', 'give_up',
	'delete', 'release', 'job_cancel', 'saga_forward', 'saga_compensate', 'saga_skip', 'saga_complete', 'saga_refuse',
	'hold_release', 'machine_put', 'machine_drop',
	'subscribe', 'unsubscribe', 'login', 'login_failed', 'logout', 'password_change', 'user_add',
	'user_set', 'user_remove', 'token_create', 'token_revoke', 'key_create', 'key_revoke', 'webhook_test',
];

interface Audit {
	audit: AuditLine[];
	next: string | null;
	cut_short?: boolean;
	log?: Reach;
}

/* What an entry is about: a transaction, or the many of a bulk action. */
function Subject({ line }: { line: AuditLine }) {
	const { job, matched } = (line.change ?? {}) as { job?: unknown; matched?: unknown };
	return (
		<>
			{line.xid && <XidLink xid={line.xid} />}
			{typeof job === 'string' && <Link to={urlOf(['jobs', job])}>{t('job.n', { id: job })}</Link>}
			{!line.xid && typeof job !== 'string' && <span class="wrap">{line.target}</span>}
			{typeof matched === 'number' && <span class="below quiet">{t('transactions.n', { n: number(matched) })}</span>}
			{line.branch && <span class="below quiet mono wrap">{line.branch}</span>}
		</>
	);
}

function Entry({ line: a }: { line: AuditLine }) {
	return (
		<tr>
			<td>
				<When at={a.at} />
			</td>
			<td class="wrap">{a.actor}</td>
			<td>{word('did', a.action)}</td>
			<td>
				<Subject line={a} />
			</td>
			<td class="wrap">{a.reason}</td>
			<td>{a.outcome && <span class={`badge ${a.outcome === 'ok' ? 'good' : 'bad'}`}>{word('outcome', a.outcome)}</span>}</td>
			<td class="wrap">
				{a.change !== null && a.change !== undefined && (
					<details>
						<summary>{t('change')}</summary>
						<CodeOf value={a.change} />
					</details>
				)}
			</td>
		</tr>
	);
}

export function AuditPage({ query }: { query: Query }) {
	const { actor, action, xid, since, until, before } = query;
	const filter = { actor, action, xid, since, until };
	const scan = useScan<Audit>(['audit'], { ...filter, before, limit: '50' }, 'before', (page) => page.audit.length === 0, {
		on: ['overview'], quiet: 10_000,
	});
	const change = (changes: Record<string, string | undefined>) =>
		go(urlOf(['audit'], { ...query, before: undefined, ...changes }), true);
	return (
		<Page title={t('menu.audit')} aside={<ExportLinks what="audit" filter={filter} />}>
			<form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
				<PeriodFilter label={t('time')} query={query} change={change} />
				<Typed name="actor" label={t('actor')} search query={query} change={change} />
				<Choice
					name="action" label={t('action')} query={query} change={change}
					options={[['', t('any')], ...ACTIONS.map((a): [string, string] => [a, word('did', a)])]}
				/>
				<Typed name="xid" label={t('transaction')} query={query} change={change} />
				{Object.keys(query).length > 0 && (
					<button type="button" onClick={() => go(urlOf(['audit']))}>
						{t('filters.clear')}
					</button>
				)}
			</form>
			<Shown live={scan}>
				{(page) => (
					<>
						{page.audit.length > 0 ? (
							<>
								<ShortReach kept="log" reach={page.log} query={query} />
								<Table
									label={t('menu.audit')}
									busy={scan.loading}
									heads={[t('time'), t('actor'), t('action'), t('subject'), t('reason.short'), t('outcome'), t('change')]}
								>
									{page.audit.map((a) => (
										<Entry key={a.id} line={a} />
									))}
								</Table>
								{page.cut_short && <p class="quiet">{t('searched.partly')}</p>}
							</>
						) : (
							<NoResults searching={scan.searching} next={page.next} continued={!!before} kept="log" reach={page.log} />
						)}
						{!scan.searching && <Pages place={['audit']} query={query} next={page.next} cursor="before" />}
					</>
				)}
			</Shown>
		</Page>
	);
}
