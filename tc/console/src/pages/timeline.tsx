/* The history, to scale and line by line. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { t, word } from '../i18n';
import { eventText } from '../i18n/said';
import { cut, duration } from '../lib/format';
import { timeline, toneOf, type Lane } from '../lib/timeline';
import type { Line, TxDetail } from '../lib/types';
import { Empty, Sentence, Table, When, wide, XidLink } from '../ui';

const LEFT = 190;
const LEAST = 640;
const RIGHT = 14;
const EDGE = 9; /* the sheet's padding and border */
const ROW = 30;
const TOP = 26;

/* A name says more than an id; that stands in the list below, too, and ends as it
 * does here. */
export function laneName(lane: Lane, tx: TxDetail): string {
	if (lane.kind === 'transaction') return t('transaction');
	if (lane.kind === 'task') {
		const step = tx.run?.path.find((e) => String(e.task) === lane.branch)?.state;
		return step ? cut(`${lane.branch} ${step}`, 15) : t('task.n', { id: lane.branch! });
	}
	const branch = tx.branches.find((b) => b.id === lane.branch);
	const told = tx.history.find((l) => l.branch === lane.branch && l.kind === 'registered');
	const [, mode, resource] = /^register branch \d+ (\S+) on (.*), /.exec(told?.text ?? '') ?? [];
	const who = branch?.sql?.application_name || branch?.application || branch?.resource || resource?.replace(/^.*[/:](?=.)/, '');
	const id = `…${lane.branch!.slice(-4)}`;
	return who ? `${cut(`${branch?.mode ?? mode} ${who}`, 12)} ${id}` : t('branch.n', { id });
}

/* Drawn as wide as its place is, so that its letters are as large as all others. */
function useWidth() {
	const place = useRef<HTMLElement>(null);
	const [width, setWidth] = useState(LEAST);
	useLayoutEffect(() => {
		const watch = new ResizeObserver(() => setWidth(Math.max(LEAST, place.current!.clientWidth - 2 * EDGE)));
		watch.observe(place.current!);
		return () => watch.disconnect();
	}, []);
	return { place, width };
}

const LOCK_FAILURE = /^global lock not granted: (.*) on (.*) is held by (\S+)( \(deadlock\))?$/s;

function EventText({ line, tx }: { line: Line; tx: TxDetail }) {
	const [, row, database, holder, deadlock] = LOCK_FAILURE.exec(line.text) ?? [];
	if (!holder) return <>{eventText(line, tx.branches)}</>;
	const parts = { row: <code>{row}</code>, database: <code>{database}</code>, holder: <XidLink xid={holder} /> };
	return <Sentence text={deadlock ? 'lock.deadlock' : 'lock.failure'} parts={parts} />;
}

/* The last global lock that the transaction did not get, unless it committed nonetheless. */
export function LockFailure({ tx }: { tx: TxDetail }) {
	const line = tx.history.filter(({ text }) => LOCK_FAILURE.test(text)).pop();
	if (!line || /Commit/.test(tx.status)) return null;
	return (
		<p class="notice warn wrap">
			<EventText line={line} tx={tx} />
		</p>
	);
}

export function TimelineView({ tx }: { tx: TxDetail }) {
	const { place, width } = useWidth();
	const [picked, setPicked] = useState<number[]>([]);
	const [whole, setWhole] = useState(false);
	const began = tx.began_at ? Date.parse(tx.began_at) : NaN;
	const last = tx.history.map((l) => (l.at ? Date.parse(l.at) : 0)).reduce((a, b) => Math.max(a, b), 0);
	const now = tx.finished || Number.isNaN(began) ? last : began + (tx.age_ms ?? 0);
	// Where nothing has happened for most of the time, there would be nothing to
	// see of what has.
	const idle = now - last > (now - began) / 2 ? now - last : 0;
	const line = timeline(tx.history, idle && !whole ? last : now, began);
	const x = (at: number) => LEFT + at * (width - LEFT - RIGHT);
	const height = line ? TOP + line.lanes.length * ROW + 6 : 0;
	return (
		<section aria-labelledby="story" ref={place}>
			<h2 id="story">{t('timeline')}</h2>
			{idle > 0 && (
				<p class="quiet">
					{t('timeline.idle', { span: duration(idle) })}{' '}
					<button type="button" aria-pressed={whole} onClick={() => setWhole(!whole)}>
						{t('timeline.whole')}
					</button>
				</p>
			)}
			{!line && <Empty>{t('timeline.none')}</Empty>}
			{line && (
				<div class="timeline" role="region" aria-label={t('timeline')} tabIndex={0}>
					<svg
						width={width}
						height={height}
						role="img"
						aria-label={t('timeline.label', {
							n: tx.history.length,
							span: duration(line.end - line.start),
						})}
					>
						{line.ticks.map((tick) => (
							<g class="tick">
								<line x1={x(tick.x)} x2={x(tick.x)} y1={TOP - 8} y2={height} />
								<text x={x(tick.x)} y={TOP - 12} text-anchor={tick.x > 0.95 ? 'end' : 'middle'}>
									{tick.ms === 0 ? '0' : `+${duration(tick.ms)}`}
								</text>
							</g>
						))}
						{line.lanes.map((lane, i) => {
							const y = TOP + i * ROW + ROW / 2;
							return (
								<g class="lane">
									<text x={8} y={y + 4}>
										{laneName(lane, tx)}
									</text>
									<line x1={x(lane.from)} x2={x(lane.to)} y1={y} y2={y} />
									{lane.spans.map((s) => (
										<rect
											class={`span ${s.tone}`}
											x={x(s.from)}
											y={y - 5}
											width={Math.max(2, x(s.to) - x(s.from))}
											height={10}
											rx={3}
										>
											<title>
												{t('span.label', {
													n: s.attempt ?? 1,
													span: duration((s.to - s.from) * (line.end - line.start)),
												})}
											</title>
										</rect>
									))}
									{lane.marks.map((mark) => (
										<g
											class={`mark ${mark.tone} ${mark.lines.some((l) => picked.includes(l)) ? 'picked' : ''}`}
											onClick={() => setPicked(mark.lines)}
										>
											<title>{mark.lines.map((l) => eventText(tx.history[l], tx.branches)).join('\n')}</title>
											<circle cx={x(mark.x)} cy={y} r={mark.lines.length > 1 ? 8 : 6} />
											{mark.lines.length > 1 && (
												<text x={x(mark.x)} y={y + 3.5} text-anchor="middle">
													{mark.lines.length > 9 ? '+' : mark.lines.length}
												</text>
											)}
										</g>
									))}
								</g>
							);
						})}
					</svg>
				</div>
			)}
			{tx.history.length > 0 && (
				<Table label={t('history')} heads={[t('time'), wide(t('since.before'), 'right'), t('kind'), t('branch'), t('what')]}>
					{tx.history.map((entry, i) => {
						const before = i > 0 ? tx.history[i - 1].at : tx.began_at;
						const gap = entry.at && before ? Date.parse(entry.at) - Date.parse(before) : null;
						return (
							<tr class={picked.includes(i) ? 'picked' : ''}>
								<td>
									<When at={entry.at} precise />
								</td>
								<td class="right num wide">{gap === null ? '–' : `+${duration(Math.max(0, gap))}`}</td>
								<td>
									<span class={`dot ${toneOf(entry)}`} aria-hidden="true" /> {word('line', entry.kind)}
								</td>
								<td class="mono">{entry.branch ?? entry.task}</td>
								<td class="wrap story"><EventText line={entry} tx={tx} /></td>
							</tr>
						);
					})}
				</Table>
			)}
		</section>
	);
}
