/* Lines over time. What they say now stands in words beside them, or what they
 * said where the pointer is. */
import { useState } from 'preact/hooks';
import { t } from './i18n';
import { clock } from './lib/format';
import { lineOf, niceTop, type Points } from './lib/trend';

export interface Series {
	label: string;
	values: Points;
}

const W = 480;
const H = 96;

function lastOf(values: Points): number | null {
	return values[values.length - 1] ?? null;
}

export function Chart({ class: more = '', title, series, until, apart, say }: {
	class?: string;
	title: string;
	series: Series[];
	until: number; /* when the last point was */
	apart: number; /* ms between two points */
	say: (value: number) => string;
}) {
	const [at, setAt] = useState<number | undefined>();
	const n = series[0].values.length;
	const top = niceTop(Math.max(...series.flatMap((s) => s.values.map((v) => v ?? 0))));
	const told = (value: number | null) => (value === null ? '–' : say(value));
	return (
		<figure class={`chart ${more}`}>
			<figcaption>
				<strong>{title}</strong>
				<span class="quiet num">{at === undefined ? '' : clock(until - (n - 1 - at) * apart)}</span>
			</figcaption>
			<div class="plot">
				<span class="quiet num" aria-hidden="true">
					{say(top)}
				</span>
				<svg
					viewBox={`0 0 ${W} ${H}`}
					preserveAspectRatio="none"
					role="img"
					aria-label={series
						.map((s) => t('chart.label', {
							what: s.label, now: told(lastOf(s.values)),
							most: told(Math.max(...s.values.map((v) => v ?? 0))),
						}))
						.join('; ')}
					onPointerMove={(e) => {
						const box = e.currentTarget.getBoundingClientRect();
						const x = (e.clientX - box.left) / box.width;
						setAt(Math.max(0, Math.min(n - 1, Math.round(x * (n - 1)))));
					}}
					onPointerLeave={() => setAt(undefined)}
				>
					{[0, 0.5, 1].map((y) => (
						<path class="grid" d={`M0,${y * H}H${W}`} />
					))}
					{series.map((s, i) => (
						<path class={`line s${i}`} d={lineOf(s.values, top, W, H)} />
					))}
					{at !== undefined && <path class="at" d={`M${(at * W) / (n - 1)},0V${H}`} />}
				</svg>
			</div>
			<div class="times quiet num" aria-hidden="true">
				<span>{clock(until - (n - 1) * apart)}</span>
				<span>{clock(until)}</span>
			</div>
			<ul class="series">
				{series.map((s, i) => (
					<li>
						<svg class={`key s${i}`} width="18" height="8" aria-hidden="true">
							<path d="M1,4H17" />
						</svg>
						{s.label}
						<b class="num">{told(at === undefined ? lastOf(s.values) : s.values[at])}</b>
					</li>
				))}
			</ul>
		</figure>
	);
}
