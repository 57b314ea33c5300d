/* Notices about branches that no agent will end soon: prepared XA branches, and missing agents. */
import { t } from '../i18n';
import { Link, urlOf } from '../lib/router';
import type { Prepared, PreparedHolder, TxDetail } from '../lib/types';
import { Copy, Sentence, When } from '../ui';

interface PreparedBranch {
	id: string;
	application?: string;
	place: string;
	prepared: Prepared;
	noAgent: boolean;
	certain: boolean; /* its end has been neither tried nor forced */
}

function preparedBranches(tx: TxDetail): PreparedBranch[] {
	const forced = (tx.unconfirmed ?? []).flatMap(({ branch, application, database, resource, prepared }) =>
		prepared
			? [
					{
						id: branch ?? '',
						application,
						place: database ?? resource ?? '',
						prepared,
						noAgent: false,
						certain: false,
					},
				]
			: [],
	);
	const open = tx.branches.flatMap((b) =>
		b.prepared && (b.no_agent || b.given_up || b.stopped || tx.hung)
			? [
					{
						id: b.id,
						application: b.application,
						place: b.database ?? b.resource,
						prepared: b.prepared,
						noAgent: !!b.no_agent,
						certain: b.status === 'PhaseOne_Done' && b.attempts === 0,
					},
				]
			: [],
	);
	return [...open, ...forced];
}

function WaysOut({ branch, paused }: { branch: PreparedBranch; paused: boolean }) {
	const { decision, statement, remembered_until } = branch.prepared;
	const application = branch.application ?? '';
	if (!decision) return <p>{t('prepared.undecided', { application })}</p>;
	if (!statement) return <p>{t(`prepared.unnamed.${decision}`)}</p>;
	return (
		<>
			<ol>
				<li>
					{t(`prepared.agent.${decision}`, { application })} {paused && t('prepared.resume')}
				</li>
				<li>
					{t('prepared.sql')}
					<br />
					<code class="mono wrap statement">{statement}</code>{' '}
					<Copy text={statement} label={t('copy.of', { what: t('prepared.statement') })} />
				</li>
			</ol>
			{remembered_until && decision === 'commit' && (
				<p>
					<Sentence text="prepared.until" parts={{ at: <When at={remembered_until} /> }} />
				</p>
			)}
		</>
	);
}

export function PreparedNotices({ tx }: { tx: TxDetail }) {
	return (
		<>
			{preparedBranches(tx).map((branch) => (
				<section key={branch.id} class="notice bad trouble prepared">
					<h2 class="wrap">
						{branch.noAgent && branch.application
							? t('prepared.start', { application: branch.application })
							: t('prepared.title')}
					</h2>
					<p class="wrap">
						{t(branch.certain ? 'prepared.is' : 'prepared.may', { id: branch.id, database: branch.place })}{' '}
						<strong>{t('prepared.never')}</strong>
					</p>
					{branch.prepared.name && (
						<p>
							{t('prepared.name')} <code class="mono wrap">{branch.prepared.name}</code>
						</p>
					)}
					<WaysOut branch={branch} paused={!tx.finished && tx.hung} />
					{tx.finished && <p>{t('prepared.unreported')}</p>}
				</section>
			))}
		</>
	);
}

/* The branches of other modes that wait for an agent, one line for each resource. */
export function MissingAgents({ tx }: { tx: TxDetail }) {
	const lines = tx.branches
		.filter((b) => b.no_agent && !b.prepared)
		.map(({ application, database, resource }) =>
			t(application ? 'no.agent.of' : 'no.agent.for', { application, resource: database ?? resource }),
		);
	if (lines.length === 0 || tx.status === 'Begin' || tx.next_due === 'delivery') return null;
	return (
		<div class="notice warn wrap no-agent">
			{[...new Set(lines)].map((line) => (
				<p key={line}>{line}</p>
			))}
			<p>{t('no.agent.explain')}</p>
		</div>
	);
}

const HOLDERS_SHOWN = 10;

export function PreparedHolders({ list }: { list: PreparedHolder[] }) {
	if (list.length === 0) return null;
	return (
		<div class="notice warn wrap prepared">
			<p>
				<strong>{t('prepared.holders')}</strong>
			</p>
			<ul>
				{list.slice(0, HOLDERS_SHOWN).map(({ xid, name, branch, database, resource, application, no_agent }) => (
					<li key={branch}>
						<Link to={urlOf(['transactions', xid])}>{name || xid}</Link> ·{' '}
						{no_agent && application
							? t('no.agent.of', { application, resource: database ?? resource })
							: (database ?? resource)}
					</li>
				))}
			</ul>
			{list.length > HOLDERS_SHOWN && (
				<p>
					<Link to={urlOf(['transactions'], { mode: 'XA' })}>{t('all.of.them')}</Link>
				</p>
			)}
		</div>
	);
}
