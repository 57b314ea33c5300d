/* Bulk jobs: their list, and one job with its progress and a result per transaction. */
import { useEffect, useState } from 'preact/hooks';
import { Act } from '../../dialog';
import { t, word } from '../../i18n';
import { said } from '../../i18n/said';
import { asProblem, path, send, type Problem } from '../../lib/api';
import { number } from '../../lib/format';
import { useLive } from '../../lib/live';
import { go, Link, urlOf } from '../../lib/router';
import type { Job, JobResults } from '../../lib/types';
import { Empty, ErrorBox, Facts, Page, Shown, Status, Table, TxCell, When, type Tone } from '../../ui';
import { Choice, Pages, type Query } from '../filters';

const OUTCOMES = ['done', 'refused', 'skipped', 'pending', 'cancelled'] as const;
const OUTCOME_TONES: Record<string, Tone> = { done: 'good', refused: 'bad', pending: 'info' };

export function filterText(filter: Job['filter']): string {
	return Object.entries(filter)
		.map(([name, value]) => `${name}=${value}`)
		.join(' ');
}

function Scope({ job }: { job: Job }) {
	return <span class="mono wrap">{filterText(job.filter) || t('job.unfiltered')}</span>;
}

/* A pause counts as hung, too, but that is what its job was for. */
function hasFailedAgain(job: Job): boolean {
	return job.action !== 'stop' && !!job.now && job.now.hung + job.now.no_agent > 0;
}

/* What has become of the transactions since the action was applied. */
function Aftermath({ job }: { job: Job }) {
	if (!job.now || job.dry_run || job.done === 0 || job.action === 'stop') return null;
	const { active, hung, no_agent } = job.now;
	return (
		<div class={`notice aftermath ${hasFailedAgain(job) ? 'bad' : active > 0 ? 'info' : 'good'}`}>
			<p>{t('job.now', { n: number(job.done - active), all: number(job.done) })}</p>
			{hung > 0 && (
				<p>
					<strong>{t('job.now.hung', { n: number(hung) })}</strong>
				</p>
			)}
			{no_agent > 0 && <p>{t('bulk.no.agent', { n: number(no_agent) })}</p>}
		</div>
	);
}

function JobState({ job }: { job: Job }) {
	const tone = !job.finished
		? 'info'
		: job.state === 'completed' && job.refused === 0 && !hasFailedAgain(job)
			? 'good'
			: 'warn';
	return (
		<>
			<span class={`badge ${tone}`}>{word('job', job.state)}</span>
			{job.dry_run && <span class="tag">{t('plan')}</span>}
		</>
	);
}

function Progress({ job }: { job: Job }) {
	const handled = job.done + job.refused + job.skipped;
	const counts = OUTCOMES.filter((outcome) => job[outcome] > 0).map(
		(outcome) => `${word('result', outcome)} ${number(job[outcome])}`,
	);
	return (
		<div class="progress">
			{job.state === 'counting' ? (
				<progress aria-label={t('job.progress')} />
			) : (
				<progress aria-label={t('job.progress')} max={job.matched || 1} value={job.matched ? handled : 1} />
			)}
			<strong>{t('job.handled', { n: number(handled), all: number(job.matched) })}</strong>
			<span class="quiet">{counts.map((count) => ` · ${count}`)}</span>
		</div>
	);
}

function JobTable({ jobs }: { jobs: Job[] }) {
	return (
		<Table
			label={t('menu.jobs')}
			heads={[t('job'), t('status'), t('job.progress'), t('job.filter'), t('began'), t('actor'), t('reason.short')]}
		>
			{jobs.map((job) => (
				<tr key={job.id}>
					<td>
						<Link to={urlOf(['jobs', job.id])}>{t('job.of', { verb: word('act', job.action), id: job.id })}</Link>
					</td>
					<td>
						<JobState job={job} />
					</td>
					<td>
						<Progress job={job} />
					</td>
					<td class="wrap">
						<Scope job={job} />
					</td>
					<td>
						<When at={job.created} />
					</td>
					<td class="wrap">{job.actor}</td>
					<td class="wrap">{job.reason}</td>
				</tr>
			))}
		</Table>
	);
}

export function JobList() {
	const live = useLive<{ jobs: Job[] }>('jobs', { every: 2000 });
	return (
		<Page title={t('menu.jobs')}>
			<Shown live={live}>
				{({ jobs }) => (jobs.length > 0 ? <JobTable jobs={jobs} /> : <Empty>{t('jobs.none')}</Empty>)}
			</Shown>
		</Page>
	);
}

/* On the overview, so that a second operator does not start the same job. */
export function RunningJobs() {
	const live = useLive<{ jobs: Job[] }>('jobs', { every: 3000 });
	if (live.error && live.error.code !== 'offline') return <ErrorBox error={live.error} retry={live.refresh} />;
	const running = live.data?.jobs.filter((job) => !job.finished);
	if (!running?.length) return null;
	return (
		<section aria-labelledby="running">
			<h2 id="running">{t('jobs.running')}</h2>
			<JobTable jobs={running} />
		</section>
	);
}

function Results({ job, query }: { job: Job; query: Query }) {
	const { outcome, after } = query;
	const live = useLive<JobResults>(path(['jobs', job.id, 'results'], { outcome, after, limit: '50' }), {
		every: job.finished ? 0 : 1000,
		keep: true,
	});
	useEffect(live.refresh, [job.now?.active, job.now?.hung, job.now?.no_agent]);
	return (
		<section aria-labelledby="results">
			<h2 id="results">{t('job.results')}</h2>
			<div class="filters">
				<Choice
					name="outcome"
					label={t('outcome')}
					query={query}
					change={(changes) => go(urlOf(['jobs', job.id], changes), true)}
					options={[
						['', t('any')],
						...OUTCOMES.map((o): [string, string] => [o, `${word('result', o)} (${number(job[o])})`]),
					]}
				/>
			</div>
			<Shown live={live}>
				{({ results, next }) => (
					<>
						{results.length === 0 ? (
							<Empty>{next ? t('none.here') : t('none')}</Empty>
						) : (
							<Table
								label={t('job.results')}
								busy={live.loading}
								heads={[t('transaction'), t('outcome'), t('job.status.now'), t('detail')]}
							>
								{results.map((r) => (
									<tr key={r.xid} class={r.outcome === 'refused' || r.now?.hung ? 'hung' : ''}>
										<TxCell tx={r} />
										<td>
											<span class={`badge ${OUTCOME_TONES[r.outcome] ?? 'mute'}`}>{word('result', r.outcome)}</span>
										</td>
										<td>
											{r.now && <Status status={r.now.status} hung={r.now.hung} waits={r.now.no_agent} />}
											{r.status && r.status !== r.now?.status && (
												<small class="below quiet">{t('job.status.then', { status: word('status', r.status) })}</small>
											)}
											{r.ended && r.ended !== 'confirmed' && <small class="below urgent">{word('end', r.ended)}</small>}
										</td>
										<td class="wrap">
											{r.now?.no_agent && !r.detail
												? t('incident.no.agent')
												: said(r.detail ?? r.now?.last_error ?? '')}
										</td>
									</tr>
								))}
							</Table>
						)}
						<Pages place={['jobs', job.id]} query={query} next={next} />
					</>
				)}
			</Shown>
		</section>
	);
}

export function JobShow({ id, query }: { id: string; query: Query }) {
	const [every, setEvery] = useState(400);
	const live = useLive<Job>(path(['jobs', id]), { every });
	const [error, setError] = useState<Problem | undefined>();
	const job = live.data;
	// A finished job is followed until its transactions have completed.
	const pace = !job?.finished ? 400 : job.now?.active ? 2000 : 0;
	useEffect(() => setEvery(pace), [pace]);
	// Cancelling changes no transaction and is urgent, so it needs no confirmation.
	const cancel = () => {
		setError(undefined);
		send('POST', path(['jobs', id, 'cancel'])).then(live.refresh, (e) => setError(asProblem(e)));
	};
	return (
		<Page
			title={job ? t('job.of', { verb: word('act', job.action), id }) : t('job')}
			aside={
				job &&
				!job.finished && (
					<Act class="grave" onClick={cancel}>
						{t('job.cancel')}
					</Act>
				)
			}
		>
			{error && <ErrorBox error={error} />}
			<Shown live={live}>
				{(shown) => (
					<>
						<div class="panel" role="status">
							<Progress job={shown} />
							{!shown.finished && <p class="quiet">{t('job.stored')}</p>}
							{shown.state === 'cancelled' && <p class="quiet">{t('job.cancelled.explain')}</p>}
						</div>
						<Aftermath job={shown} />
						<Facts
							items={[
								[t('status'), <JobState job={shown} />],
								[t('job.filter'), <Scope job={shown} />],
								[t('actor'), shown.actor],
								[t('reason.short'), shown.reason],
								[t('began'), <When at={shown.created} />],
								[t('ended'), shown.ended && <When at={shown.ended} />],
								[t('job.cancelled.by'), shown.cancelled_by],
							]}
						/>
						<Results job={shown} query={query} />
					</>
				)}
			</Shown>
		</Page>
	);
}
