/* The wait-for graph: drawn, and the same as a table. Also the sessions that wait in a database. */
import { FITS } from '../graph';
import { t } from '../i18n';
import { duration, shortXid } from '../lib/format';
import { curve, labelAt, layout, NODE_H, NODE_W } from '../lib/layered';
import { go, urlOf } from '../lib/router';
import type { BlockedSession, Wait, WaitingSession } from '../lib/types';
import { lockName, Resource, right, Span, Table, TxCell } from '../ui';

const PAD = 16;
const DRAWN_MAX = 120; /* transactions; more are only a table */

/* One arrow for each pair, with the longest wait; its keys are told aside. */
export interface Arrow {
	from: string;
	to: string;
	waits: Wait[];
}

export function arrowsOf(edges: Wait[]): Arrow[] {
	const found = new Map<string, Arrow>();
	for (const wait of edges) {
		const id = `${wait.waiter}\n${wait.holder}`;
		const arrow = found.get(id) ?? { from: wait.waiter, to: wait.holder, waits: [] };
		arrow.waits.push(wait);
		found.set(id, arrow);
	}
	return [...found.values()];
}

function longest(arrow: Arrow): number {
	return arrow.waits.reduce((most, w) => Math.max(most, w.waited_ms), 0);
}

function Drawn({ arrows }: { arrows: Arrow[] }) {
	const ids = [...new Set(arrows.flatMap((a) => [a.from, a.to]))];
	if (ids.length > DRAWN_MAX) return <p class="quiet">{t('waits.many', { n: ids.length })}</p>;
	const waiting = new Set(arrows.map((a) => a.from));
	const lay = layout(ids.map((id) => ({ id })), arrows);
	const width = lay.width + 2 * PAD;
	const height = lay.height + 2 * PAD;
	return (
		<div class="graph" role="region" aria-label={t('waits.graph')} tabIndex={0}>
			<svg
				width={width}
				style={{ minWidth: `${width * FITS}px` }}
				viewBox={`${-PAD} ${-PAD} ${width} ${height}`}
				role="group"
				aria-label={t('waits.label', { n: ids.length, m: arrows.length })}
			>
				<defs>
					<marker
						id="arrow-wait" class="arrow plain" viewBox="0 0 10 10" refX="9" refY="5"
						markerWidth="9" markerHeight="9" markerUnits="userSpaceOnUse" orient="auto-start-reverse"
					>
						<path d="M0,0L10,5L0,10z" />
					</marker>
				</defs>
				{lay.wires.map((wire, i) => {
					const [x, y] = labelAt(wire);
					return (
						<g class={`edge wait ${wire.back ? 'catch' : ''}`}>
							<title>{arrows[i].waits.map((w) => `${w.database ?? w.resource} ${lockName(w.key)}`).join('\n')}</title>
							<path d={curve(wire)} marker-end="url(#arrow-wait)" />
							<text x={x} y={y + 3.5} text-anchor="middle">
								{duration(longest(arrows[i]))}
							</text>
						</g>
					);
				})}
				{ids.map((id) => {
					const spot = lay.spots.get(id)!;
					const url = urlOf(['transactions', id]);
					const role = waiting.has(id) ? 'unknown' : 'active';
					return (
						<a
							href={url}
							onClick={(e) => {
								if (e.metaKey || e.ctrlKey || e.shiftKey) return;
								e.preventDefault();
								go(url);
							}}
						>
							<g class={`node ${role}`} transform={`translate(${spot.x},${spot.y})`}>
								<title>{id}</title>
								<rect width={NODE_W} height={NODE_H} rx={7} />
								<text class="name long" x={NODE_W / 2} y={19} text-anchor="middle">
									{shortXid(id)}
								</text>
								<text class="note" x={NODE_W / 2} y={36} text-anchor="middle">
									{waiting.has(id) ? t('waits.is') : t('waits.holds')}
								</text>
							</g>
						</a>
					);
				})}
			</svg>
		</div>
	);
}

export function WaitGraph({ edges }: { edges: Wait[] }) {
	return (
		<>
			<Drawn arrows={arrowsOf(edges)} />
			<Table
				label={t('waits')}
				heads={[
					t('waits.waiter'), t('waits.for'), t('resource'), t('lock.key'),
					right(t('waits.since')), right(t('waits.left')),
				]}
			>
				{edges.map((w) => (
					<tr key={`${w.waiter} ${w.holder} ${w.resource} ${w.key}`}>
						<TxCell tx={{ xid: w.waiter, name: w.waiter_label }} />
						<TxCell tx={{ xid: w.holder, name: w.holder_label }}>
							{!w.held && <span class="tag">{t('waits.too')}</span>}
							{w.held && w.holders > 1 && (
								<span class="tag">{t('waits.others', { n: w.holders - 1 })}</span>
							)}
						</TxCell>
						<td class="wrap">
							<Resource id={w.resource} database={w.database} />
						</td>
						<td class="mono wrap">{lockName(w.key)}</td>
						<td class="right">
							<Span ms={w.waited_ms} />
						</td>
						<td class="right">
							<Span ms={w.left_ms} />
						</td>
					</tr>
				))}
			</Table>
		</>
	);
}

export function WaitingSessions({ sessions }: { sessions: WaitingSession[] }) {
	return (
		<Table
			label={t('waits.sessions')}
			heads={[t('waits.session'), t('waits.for'), t('resource'), t('waits.table'), right(t('waits.since'))]}
		>
			{sessions.map((s) => (
				<tr key={`${s.resource} ${s.pid}`} class="session">
					<td class="wrap">
						{s.application || s.user} {!s.global && <span class="tag">{t('waits.outside')}</span>}
						<small class="below quiet mono wrap">{`${s.user} · pid ${s.pid}`}</small>
					</td>
					<TxCell tx={{ xid: s.holder, name: s.holder_label }} />
					<td class="wrap">
						<Resource id={s.resource} database={s.database} />
					</td>
					<td class="mono wrap">{s.key ?? s.table}</td>
					<td class="right">
						<Span ms={s.waited_ms} />
					</td>
				</tr>
			))}
		</Table>
	);
}

export function BlockedSessions({ blocked }: { blocked: BlockedSession[] }) {
	return (
		<Table
			label={t('waits.blocked')}
			heads={[
				t('waits.waiter'), t('waits.for'), t('waits.session'), t('resource'), t('waits.table'),
				right(t('waits.since')),
			]}
		>
			{blocked.map((b) => (
				<tr key={`${b.resource} ${b.session} ${b.holder_session}`} class="blocked">
					<TxCell tx={{ xid: b.waiter, name: b.waiter_label }} />
					{b.holder ? <TxCell tx={{ xid: b.holder, name: b.holder_label }} /> : <td class="quiet">{t('waits.holder.unknown')}</td>}
					<td class="mono wrap">
						{`${b.session} → ${b.holder_session}`} {b.holder_idle && <span class="tag">{t('waits.holder.idle')}</span>}
					</td>
					<td class="wrap">
						<Resource id={b.resource} database={b.database} />
					</td>
					<td class="mono wrap">{b.table}</td>
					<td class="right">
						<Span ms={b.waited_ms} />
					</td>
				</tr>
			))}
		</Table>
	);
}
