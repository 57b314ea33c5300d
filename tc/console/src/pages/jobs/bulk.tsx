/* Starts a bulk job: a dry run selects the transactions, and the job acts on exactly those. */
import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { Buttons, Frame, Reason, Warnings } from '../../dialog';
import { t, word, type Key } from '../../i18n';
import { said } from '../../i18n/said';
import { asProblem, get, path, send, type Problem } from '../../lib/api';
import { number } from '../../lib/format';
import { useLive } from '../../lib/live';
import { go, urlOf } from '../../lib/router';
import type { Job, JobResults } from '../../lib/types';
import { ErrorBox, right, Table, TxLink } from '../../ui';
import type { Query } from '../filters';
import { filterText } from './jobs';

const ACTIONS = ['retry', 'stop', 'resume', 'commit', 'rollback', 'give-up', 'delete'];
const POLL_MS = 250;

/* Follows a dry run until it has finished. Another `round` makes a new one. */
function useDryRun(action: string, filter: Query, round: number): { job?: Job; error?: Problem } {
	const key = JSON.stringify([action, filter, round]);
	const [state, setState] = useState<{ key: string; job?: Job; error?: Problem }>({ key });
	useEffect(() => {
		let abandoned = false;
		const follow = async () => {
			let job = await send<Job>('POST', path(['jobs'], { dry_run: '1' }), { action, filter });
			for (;;) {
				setState((old) => (abandoned ? old : { key, job }));
				if (job.finished) return;
				// Unfinished jobs are limited in number, so an abandoned one is ended.
				if (abandoned) return void (await send('POST', path(['jobs', job.id, 'cancel'])));
				await new Promise((done) => setTimeout(done, POLL_MS));
				job = await get<Job>(path(['jobs', job.id]));
			}
		};
		follow().catch((e) => abandoned || setState({ key, error: asProblem(e) }));
		return () => {
			abandoned = true;
		};
	}, [key]);
	return state.key === key ? state : {};
}

/* The first few that the action does not apply to, and why. */
function Ineligible({ job }: { job: Job }) {
	const live = useLive<JobResults>(path(['jobs', job.id, 'results'], { outcome: 'refused', limit: '3' }), { every: 0 });
	return (
		<ul>
			{live.data?.results.map((r) => (
				<li class="wrap">{r.detail ? said(r.detail) : <TxLink tx={r} />}</li>
			))}
		</ul>
	);
}

function warningsOfJob({ action, now }: Job): string[] {
	if (!now || action === 'stop') return [];
	if (action === 'give-up' || action === 'delete')
		return now.prepared > 0 ? [t('bulk.prepared', { n: number(now.prepared) })] : [];
	return now.no_agent > 0 ? [t('bulk.no.agent', { n: number(now.no_agent) })] : [];
}

function Preview({ job }: { job: Job | undefined }) {
	return (
		<div class="plan" aria-live="polite" aria-busy={!job?.finished}>
			<h3>{t('plan')}</h3>
			{job?.state === 'completed' ? (
				<>
					<p>
						<strong>{t('bulk.matched', { n: number(job.matched) })}</strong>{' '}
						{t('bulk.would', { n: number(job.done), refused: number(job.matched - job.done) })}
					</p>
					{!!job.applications?.length && (
						<Table
							small
							label={t('bulk.applications')}
							heads={[t('application'), right(t('bulk.matches')), right(t('select.eligible'))]}
						>
							{job.applications.map(({ application, matched, done }) => (
								<tr>
									<td class="wrap">{application === null ? t('bulk.others') : application || '–'}</td>
									<td class="right">{number(matched)}</td>
									<td class="right">{number(done)}</td>
								</tr>
							))}
						</Table>
					)}
					<Warnings texts={warningsOfJob(job)} />
					{job.refused > 0 && <Ineligible job={job} />}
					<p class="quiet">{t('bulk.fixed')}</p>
				</>
			) : (
				<p>{job?.finished ? t('job.cancelled') : t('bulk.counting', { n: number(job?.matched ?? 0) })}</p>
			)}
		</div>
	);
}

export function ActionChoice({
	action,
	actions = ACTIONS,
	disabled,
	onChange,
}: {
	action: string;
	actions?: readonly string[];
	disabled: boolean;
	onChange: (action: string) => void;
}) {
	return (
		<label class="field">
			<span>{t('action')}</span>
			<select value={action} disabled={disabled} onChange={(e) => onChange(e.currentTarget.value)}>
				{actions.map((name) => (
					<option value={name}>{word('act', name)}</option>
				))}
			</select>
		</label>
	);
}

/* With `action` there is nothing to choose; `subject` then describes the filter in words. */
export function BulkDialog({
	filter,
	action: fixed,
	subject,
	onClose,
}: {
	filter: Query;
	action?: string;
	subject?: ComponentChildren;
	onClose: () => void;
}) {
	const [action, setAction] = useState(fixed ?? 'retry');
	const [round, setRound] = useState(0);
	const [reason, setReason] = useState('');
	const [busy, setBusy] = useState(false);
	const [error, setError] = useState<Problem | undefined>();
	const { job, error: dryRunError } = useDryRun(action, filter, round);
	const ready = job?.state === 'completed' && job.done > 0 && reason.trim() !== '';
	const again = () => {
		setError(undefined);
		setRound(round + 1);
	};
	const start = async () => {
		if (!ready) return;
		setBusy(true);
		setError(undefined);
		try {
			// Starting a job twice starts it once, so a lost answer can be asked for again.
			await send<Job>('POST', path(['jobs', job.id, 'start']), { reason: reason.trim() });
			go(urlOf(['jobs', job.id]));
		} catch (e) {
			setError(asProblem(e));
			setBusy(false);
		}
	};
	const verb = word('act', action);
	return (
		<Frame title={fixed ? verb : t('bulk.title')} busy={busy} onSubmit={() => void start()} onClose={onClose}>
			<p>
				{subject ?? (
					<>
						{Object.keys(filter).length > 0 ? t('bulk.filter') : t('bulk.all')}{' '}
						<span class="mono wrap">{filterText(filter)}</span>
					</>
				)}
			</p>
			{!fixed && <ActionChoice action={action} disabled={busy} onChange={setAction} />}
			<p class="quiet">{t(`act.${action}.explain` as Key)}</p>
			{dryRunError ? <ErrorBox error={dryRunError} retry={again} /> : <Preview job={job} />}
			<div class="foot">
				<Reason value={reason} onInput={setReason} focus={!!fixed} />
				{error && <ErrorBox error={error} retry={error.code === 'job_not_found' ? again : undefined} />}
				<Buttons
					verb={job?.state === 'completed' ? t('bulk.verb', { verb, n: number(job.done) }) : verb}
					danger={action !== 'retry' && action !== 'resume'}
					busy={busy}
					ready={ready}
					onClose={onClose}
				/>
			</div>
		</Frame>
	);
}
