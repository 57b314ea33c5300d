/* Who takes part: connected agents, and the origins of URLs that are called. */
import { t, word } from '../i18n';
import { said } from '../i18n/said';
import { duration, number } from '../lib/format';
import { useLive } from '../lib/live';
import { Link, urlOf } from '../lib/router';
import type { Agent, GoneAgent, Unserved } from '../lib/types';
import { Empty, Page, right, Shown, Span, Table, When } from '../ui';

function isIll(a: Agent): boolean {
	return a.health === 'failing' || a.health === 'unresponsive';
}

/* What is not well comes first. Otherwise the API's order stays, which a refresh does not change. */
function worst(a: Agent, b: Agent): number {
	return Number(isIll(b)) - Number(isIll(a));
}

/* How it is, since when, and why. */
function Health({ agent: a }: { agent: Agent }) {
	if (!isIll(a)) return <span class={`badge ${a.health === 'healthy' ? 'good' : 'mute'}`}>{word('agent', a.health)}</span>;
	return (
		<>
			<span class="badge bad">{word('agent', a.health)}</span>
			{a.failing_since && (
				<span class="below">
					{t('agent.since')} <When at={a.failing_since} />
				</span>
			)}
			{a.last_error && <span class="below quiet wrap">{said(a.last_error)}</span>}
		</>
	);
}

function LastDone({ agent: a }: { agent: Agent }) {
	return (
		<td>
			<When at={a.last_done_at ?? null} />
		</td>
	);
}

function NobodyHas({ missing }: { missing: Unserved[] }) {
	if (missing.length === 0) return null;
	return (
		<section aria-labelledby="missing">
			<h2 id="missing">{t('agents.missing')}</h2>
			<Table
				label={t('agents.missing')}
				heads={[t('resource'), t('agent.last'), t('agent.none.since'), right(t('waiting.for.it')), right(t('late.now'))]}
			>
				{missing.map((m) => (
					<tr key={m.resource} class="hung">
						<td>
							<Link class="mono wrap" to={urlOf(['transactions'], { resource: m.resource })} title={m.resource}>
								{m.database ?? m.resource}
							</Link>
						</td>
						<td class="wrap">{m.application ?? '–'}</td>
						<td>
							<When at={m.since} />
						</td>
						<td class="right">{number(m.waiting)}</td>
						<td class="right">{number(m.late)}</td>
					</tr>
				))}
			</Table>
		</section>
	);
}

function Resources({ names, databases = [] }: { names: string[]; databases?: Agent['databases'] }) {
	const hosts = new Map(databases.map((d) => [d.resource, d.database]));
	const link = (name: string) => (
		<Link class="mono wrap" to={urlOf(['transactions'], { resource: name })} title={name}>
			{hosts.get(name) ?? name}
		</Link>
	);
	if (names.length <= 3)
		return (
			<>
				{names.map((name, i) => (
					<>
						{i > 0 && ', '}
						{link(name)}
					</>
				))}
			</>
		);
	return (
		<details>
			<summary>{t('resources.n', { n: names.length })}</summary>
			<ul class="keys-held">
				{names.map((name) => (
					<li>{link(name)}</li>
				))}
			</ul>
		</details>
	);
}

function Connected({ agents }: { agents: Agent[] }) {
	return (
		<Table
			label={t('agents')}
			heads={[
				t('application'), t('instance'), t('state'), right(t('heard')), right(t('connected.for')), t('last.done'),
				right(t('in.flight')), right(t('queued')), right(t('waiting.for.it')), t('resources'),
			]}
		>
			{agents.map((a) => (
				<tr key={a.peer} class={isIll(a) ? 'hung' : ''}>
					<td class="wrap">
						<Link to={urlOf(['transactions'], { application: a.application })}>{a.application}</Link>
						{a.version && <span class="below quiet">{`${t('version')} ${a.version}`}</span>}
						{a.key_id && <span class="below quiet">{`${t('key.id')} ${a.key_id}`}</span>}
					</td>
					<td class="mono wrap">
						{a.instance}
						<span class="below quiet">{a.address}</span>
					</td>
					<td>
						<Health agent={a} />
					</td>
					<td class="right">
						{a.last_heard_ms === null ? '–' : t('ago', { span: duration(a.last_heard_ms) })}
					</td>
					<td class="right">
						<Span ms={a.connected_ms} />
					</td>
					<LastDone agent={a} />
					<td class="right">{number(a.in_flight)}</td>
					<td class="right">{number(a.queued)}</td>
					<td class="right">{number(a.waiting ?? 0)}</td>
					<td class="wrap">
						<Resources names={a.resources} databases={a.databases} />
					</td>
				</tr>
			))}
		</Table>
	);
}

function Gone({ agents }: { agents: GoneAgent[] }) {
	if (agents.length === 0) return null;
	return (
		<section aria-labelledby="gone">
			<h2 id="gone">{t('agents.gone')}</h2>
			<Table label={t('agents.gone')} heads={[t('application'), t('instance'), t('agent.gone.at'), t('resources')]}>
				{agents.map((a) => (
					<tr key={a.peer}>
						<td class="wrap">
							<Link to={urlOf(['transactions'], { application: a.application })}>{a.application}</Link>
						</td>
						<td class="mono wrap">{a.instance}</td>
						<td>
							<When at={a.gone_at} />
						</td>
						<td class="wrap">
							<Resources names={a.resources} databases={a.databases} />
						</td>
					</tr>
				))}
			</Table>
		</section>
	);
}

function Origins({ agents }: { agents: Agent[] }) {
	return (
		<Table
			label={t('origins')}
			heads={[
				t('origin'), t('state'), t('last.done'), right(t('in.flight')), right(t('queued')),
				right(t('waiting.for.it')),
			]}
		>
			{agents.map((a) => (
				<tr key={a.peer} class={isIll(a) ? 'hung' : ''}>
					<td>
						<Resources names={a.resources} />
					</td>
					<td>
						<Health agent={a} />
					</td>
					<LastDone agent={a} />
					<td class="right">{number(a.in_flight)}</td>
					<td class="right">{number(a.queued)}</td>
					<td class="right">{number(a.waiting ?? 0)}</td>
				</tr>
			))}
		</Table>
	);
}

export function AgentPage() {
	const live = useLive<{ agents: Agent[]; gone?: GoneAgent[]; unserved?: Unserved[] }>('agents', {
		on: ['agents'], every: 3000, quiet: 5000,
	});
	return (
		<Page title={t('menu.agents')}>
			<Shown live={live}>
				{({ agents, gone = [], unserved = [] }) => {
					const connected = agents.filter((a) => !a.url).sort(worst);
					const origins = agents.filter((a) => a.url).sort(worst);
					return (
						<>
							<NobodyHas missing={unserved} />
							<section aria-labelledby="connected">
								<h2 id="connected">{t('agents')}</h2>
								{connected.length > 0 ? <Connected agents={connected} /> : <Empty>{t('agents.none')}</Empty>}
							</section>
							<section aria-labelledby="origins">
								<h2 id="origins">{t('origins')}</h2>
								{origins.length > 0 ? <Origins agents={origins} /> : <Empty>{t('origins.none')}</Empty>}
							</section>
							<Gone agents={gone} />
						</>
					);
				}}
			</Shown>
		</Page>
	);
}
