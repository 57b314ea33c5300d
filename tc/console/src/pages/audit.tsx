/* Who did what, when and why. */
import type { ComponentChildren } from 'preact';
import { hasKey, t, word } from '../i18n';
import { number } from '../lib/format';
import { writeJson, type Json } from '../lib/json';
import { go, Link, urlOf } from '../lib/router';
import { useScan } from '../lib/scan';
import type { AuditLine, Reach } from '../lib/types';
import { CodeOf, Page, Shown, Sentence, Table, When, XidLink } from '../ui';
import { Choice, Pages, Typed, type Query } from './filters';
import { PeriodFilter } from './period';
import { ExportLinks, NoResults, ShortReach } from './results';

const ACTIONS = [
	'commit', 'rollback', 'cancel', 'report', 'retry', 'replay', 'resolve', 'resolve_result', 'stop', 'resume', 'give_up',
	'delete', 'release', 'job_cancel', 'saga_forward', 'saga_compensate', 'saga_skip', 'saga_complete', 'saga_refuse',
	'hold_release', 'machine_put', 'machine_drop',
	'subscribe', 'unsubscribe', 'login', 'login_failed', 'logout', 'password_change', 'user_add',
	'user_set', 'user_remove', 'token_create', 'token_set', 'token_revoke', 'key_create', 'key_revoke', 'webhook_test',
	'group_move', 'password_rehash', 'denied',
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
			{line.business_key && <span class="below wrap">{line.business_key}</span>}
			{line.xid && <XidLink xid={line.xid} />}
			{typeof job === 'string' && <Link to={urlOf(['jobs', job])}>{t('job.n', { id: job })}</Link>}
			{!line.xid && typeof job !== 'string' && <span class="wrap">{line.target}</span>}
			{typeof matched === 'number' && <span class="below quiet">{t('transactions.n', { n: number(matched) })}</span>}
			{line.branch && <span class="below quiet mono wrap">{line.branch}</span>}
		</>
	);
}

type Fields = Record<string, Json | undefined>;

function valueOf(name: string, value: Json | undefined): ComponentChildren {
	if (typeof value === 'boolean') return t(value ? 'yes' : 'no');
	if (name === 'expires_at') return typeof value === 'string' ? <When at={value} /> : t('never');
	if (Array.isArray(value)) return value.length > 0 ? value.join(', ') : t('any');
	if (value === null || value === undefined) return '–';
	return typeof value === 'string' ? word(name, value) : writeJson(value);
}

/* What changed, from what to what. A created thing has only `after`, and a removed one only `before`. */
function Changed({ change }: { change: Json | undefined }) {
	const { before, after, ...rest } = (change ?? {}) as { before?: Fields; after?: Fields } & Fields;
	const names = Object.keys({ ...before, ...after })
		.filter((name) => name !== 'revision' && writeJson(before?.[name] ?? '') !== writeJson(after?.[name] ?? ''));
	const label = (name: string) => word('field', name);
	return (
		<ul class="changed-fields">
			{names.map((name) => (
				<li>
					{label(name)}:{' '}
					{before && name in before && valueOf(name, before[name])}
					{before && name in before && after && ' → '}
					{after && <strong>{valueOf(name, after[name])}</strong>}
				</li>
			))}
			{['subscriber', 'key_id', 'unsigned', 'password_reset'].filter((name) => rest[name]).map((name) => (
				<li>{label(name)}: {valueOf(name, rest[name])}</li>
			))}
			{hasKey(`problem.${rest.problem as string}`) && <li>{word('problem', rest.problem as string)}</li>}
			{typeof rest.omitted === 'number' && (
				<li>
					<Sentence text="audit.omitted" n={rest.omitted} parts={{ at: <When at={rest.since as string} /> }} />
				</li>
			)}
		</ul>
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
				{a.action !== 'replay' && <Changed change={a.change} />}
				{a.change !== null && a.change !== undefined && (
					<details>
						<summary>{t('detail')}</summary>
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
				<Typed name="xid" label={t('xid.or.key')} query={query} change={change} />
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
