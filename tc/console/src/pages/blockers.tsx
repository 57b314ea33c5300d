/* Lock holders that block other transactions: one line each, with its rollback. */
import { useState } from 'preact/hooks';
import { Act, ActDialog } from '../dialog';
import { t } from '../i18n';
import { path } from '../lib/api';
import { duration, number } from '../lib/format';
import { useLive, type Live } from '../lib/live';
import { Link, urlOf } from '../lib/router';
import type { Blocker, Blockers } from '../lib/types';
import { Empty, ErrorBox, lockName, Sentence, Shown, Status, TxLink } from '../ui';
import { PreparedHolders } from './prepared';

const FRESH = { on: ['locks'], every: 2000, quiet: 2000 };

/* "stocktaking has blocked 40 others for 23m". */
function Blocked({ blocker: b }: { blocker: Blocker }) {
	return <Sentence text="blocker" n={b.blocked} parts={{ name: b.name || b.xid, span: duration(b.blocking_ms) }} />;
}

function Lines({ live }: { live: Live<Blockers> }) {
	const [chosen, setChosen] = useState<Blocker | undefined>();
	const blockers = live.data?.blockers ?? [];
	return (
		<>
			{blockers.length > 0 && (
				<ul class="lines">
					{blockers.map((b) => (
						<li key={b.xid} class="blocker">
							<div>
								<strong>
									<Blocked blocker={b} />
								</strong>
								<span class="below">
									<TxLink tx={b} /> <Status status={b.status} hung={b.hung} />{' '}
									<span class="quiet wrap">{[b.application, b.xid].filter(Boolean).join(' · ')}</span>
								</span>
								{(b.key ?? b.resource) && (
									<span class="below mono wrap">
										{[b.database ?? b.resource, b.key && lockName(b.key)].filter(Boolean).join(' · ')}
									</span>
								)}
							</div>
							<div class="since quiet">
								{b.waiting > 0
									? t('blocker.waiting', { n: number(b.waiting) })
									: t('blocker.last', { span: duration(b.last_blocked_ms) })}
								<span class="below">{t('blocker.locks', { n: number(b.locks) })}</span>
							</div>
							<div class="actions">
								{b.action === 'rollback' && (
									<Act class="danger" onClick={() => setChosen(b)}>
										{t('act.rollback')}
									</Act>
								)}
							</div>
						</li>
					))}
				</ul>
			)}
			{chosen && (
				<ActDialog
					title={t('act.of', { verb: t('act.rollback'), id: chosen.name || chosen.xid })}
					explain={t('act.rollback.explain')}
					extra={<p class="mono">{chosen.xid}</p>}
					verb={t('act.rollback')}
					danger
					path={path(['transactions', chosen.xid, 'rollback'])}
					onClose={(done) => {
						setChosen(undefined);
						if (done) live.refresh();
					}}
				/>
			)}
		</>
	);
}

export function BlockerList() {
	const live = useLive<Blockers>(path(['blockers'], { limit: '20' }), FRESH);
	return (
		<section aria-labelledby="blockers">
			<h2 id="blockers">{t('blockers')}</h2>
			<Shown live={live}>
				{({ blockers, total, unwatched = [], prepared = [], orphaned = 0 }) => (
					<>
						{unwatched.map(({ resource, database, no_agent }) => (
							<p key={resource} class="notice warn wrap unwatched">
								{t(no_agent ? 'blockers.no.agent' : 'blockers.no.report', { database: database ?? resource })}
							</p>
						))}
						<PreparedHolders list={prepared} />
						{orphaned > 0 && (
							<p class="notice warn">
								<Link to={urlOf([])}>{t('incident.orphaned_branches', { n: orphaned })}</Link>
							</p>
						)}
						{blockers.length + unwatched.length + prepared.length + orphaned === 0 && (
							<Empty good>{t('blockers.none')}</Empty>
						)}
						<Lines live={live} />
						{total > blockers.length && (
							<p class="quiet">{t('blockers.worst', { n: blockers.length, all: number(total) })}</p>
						)}
					</>
				)}
			</Shown>
		</section>
	);
}

/* The holder's line on its own page; nothing while it blocks no other transaction. */
export function OwnBlocking({ xid }: { xid: string }) {
	const live = useLive<Blockers>(path(['blockers'], { xid }), FRESH);
	return (
		<>
			{live.error && live.error.code !== 'offline' && <ErrorBox error={live.error} retry={live.refresh} />}
			<Lines live={live} />
		</>
	);
}
