/* Incidents: one line for each cause of stuck transactions, with the action that fits it. */
import { useEffect, useState } from 'preact/hooks';
import { Act } from '../dialog';
import { hasKey, t, word } from '../i18n';
import { said } from '../i18n/said';
import { duration, number } from '../lib/format';
import { useLive } from '../lib/live';
import { noteIncidents } from '../lib/pulse';
import { Link, urlOf } from '../lib/router';
import type { Incident, Incidents } from '../lib/types';
import { Empty, pageOf, Sentence, Shown, When } from '../ui';
import { BulkDialog } from './jobs/bulk';

const SHOWN_MAX = 20; /* the rest is behind a button */

/* "3,200 transactions (pay) wait for http://wallet". */
function Cause({ incident }: { incident: Incident }) {
	const { cause, names, resource, state } = incident;
	const n = state === 'open' ? incident.count : incident.peak;
	const specific = `incident.${cause}${resource ? '.at' : ''}`;
	const text = hasKey(specific) ? specific : `incident.${cause}`;
	if (!hasKey(text)) return <>{incident.summary}</>;
	const others = state === 'open' && names.reduce((sum, name) => sum + name.count, 0) < n;
	const list = [...names.map(({ name }) => name).filter(Boolean), ...(others && names.length > 0 ? ['…'] : [])];
	const parts = {
		names: list.length > 0 && <Sentence text="incident.names" parts={{ list: list.join(', ') }} />,
		resource: (
			<span class="mono wrap" title={resource ?? undefined}>
				{incident.database ?? resource}
			</span>
		),
		what: t(`counted.${incident.kind ?? 'plain'}`, { n: number(n) }),
	};
	return <Sentence text={text} n={n} parts={parts} />;
}

/* Where the affected transactions are shown; undefined if they have no page. */
function placeOf({ cause, count, filter, kind, oldest_xid }: Incident): string | undefined {
	if (count === 1 && oldest_xid) return urlOf([pageOf(kind), oldest_xid]);
	if (cause === 'blocking') return urlOf(['locks']);
	return filter ? urlOf(['transactions'], filter) : undefined;
}

function Line({ incident, onAct }: { incident: Incident; onAct: () => void }) {
	const { cause, count, trend, no_agent, captured, prepared } = incident;
	const action = no_agent ? null : incident.action; /* only an agent helps */
	const to = placeOf(incident);
	const why = no_agent
		? t(captured ? 'incident.no.agent.captured' : prepared ? 'incident.no.agent.prepared' : 'incident.no.agent')
		: incident.error && said(incident.error);
	const all = `incident.all.${action}`;
	return (
		<li class="incident">
			<div>
				<strong>
					<Cause incident={incident} />
				</strong>
				{why && <span class="below wrap">{why}</span>}
			</div>
			<div class="since quiet">
				<Sentence text="incident.since" parts={{ at: <When at={incident.since} /> }} />
				<span class="below">
					{duration(incident.age_ms)} · <span class={trend}>{word('incident.trend', trend)}</span>
				</span>
			</div>
			<div class="actions">
				{to && (
					<Link class={action ? 'button plain' : 'button'} to={to}>
						{cause === 'dirty_rows' ? t('incident.resolve') : t('incident.view')}
					</Link>
				)}
				{action && incident.filter && (
					<Act class="primary" onClick={onAct}>
						{count > 1 && hasKey(all) ? t(all) : word('act', action)}
					</Act>
				)}
			</div>
		</li>
	);
}

function Resolved({ list }: { list: Incident[] }) {
	if (list.length === 0) return null;
	return (
		<details class="resolved">
			<summary>{t('incidents.resolved', { n: list.length })}</summary>
			<ul>
				{list.map((incident) => (
					<li>
						<When at={incident.since} /> – <When at={incident.resolved} /> · <Cause incident={incident} />
					</li>
				))}
			</ul>
		</details>
	);
}

export function IncidentList() {
	const live = useLive<Incidents>('incidents', { every: 2000 });
	useEffect(() => live.data && noteIncidents(live.data), [live.data]);
	const [all, setAll] = useState(false);
	const [chosen, setChosen] = useState<Incident | undefined>();
	return (
		<section aria-labelledby="incidents">
			<h2 id="incidents">{t('incidents')}</h2>
			<Shown live={live}>
				{({ incidents, resolved, unlisted }) => (
					<>
						{incidents.length === 0 ? (
							<Empty good>{t('incidents.none')}</Empty>
						) : (
							<ul class="lines">
								{(all ? incidents : incidents.slice(0, SHOWN_MAX)).map((incident) => (
									<Line key={incident.id} incident={incident} onAct={() => setChosen(incident)} />
								))}
							</ul>
						)}
						{!all && incidents.length > SHOWN_MAX && (
							<p>
								<button type="button" onClick={() => setAll(true)}>
									{t('incidents.all', { n: number(incidents.length) })}
								</button>
							</p>
						)}
						{unlisted > 0 && <p class="notice warn">{t('incidents.unlisted', { n: number(unlisted) })}</p>}
						<Resolved list={resolved} />
					</>
				)}
			</Shown>
			{chosen && (
				<BulkDialog
					filter={chosen.filter!}
					action={chosen.action!}
					subject={<Cause incident={chosen} />}
					onClose={() => setChosen(undefined)}
				/>
			)}
		</section>
	);
}
