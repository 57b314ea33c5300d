/* The last hour, as the coordinator remembers it, in as many points as a chart
 * has room for. Pure. */

export interface Trend {
	step_ms: number;
	until: string | null;
	counts: Record<string, number[]>;
	levels?: Record<string, number[]>;
	p95_us: Record<string, (number | null)[]>;
}

export type Points = (number | null)[]; /* the oldest first; null: not known */

/* Two minutes, ten, or the hour: the least that holds all there is. */
export interface Window {
	points: number;
	steps: number; /* to a point */
}

export function windowOf(trend: Trend): Window {
	const n = Object.values(trend.counts)[0]?.length ?? 0;
	if (n <= 24) return { points: 24, steps: 1 };
	return { points: 120, steps: n <= 120 ? 1 : 6 };
}

/* Which steps are one point does not change when another step comes. */
function pointsOf<T>(steps: T[], trend: Trend, of: (part: T[]) => number | null): Points {
	const window = windowOf(trend);
	const out: Points = [];
	let end = steps.length;
	let size = (trend.until ? Math.round(Date.parse(trend.until) / trend.step_ms) : 0) % window.steps || window.steps;
	while (end > 0 && out.length < window.points) {
		out.push(of(steps.slice(Math.max(0, end - size), end)));
		end -= size;
		size = window.steps;
	}
	while (out.length < window.points) out.push(null);
	return out.reverse();
}

export function perSecond(trend: Trend, name: string): Points {
	return pointsOf(trend.counts[name] ?? [], trend, (part) =>
		(part.reduce((sum, n) => sum + n, 0) * 1000) / (part.length * trend.step_ms));
}

/* The highest value of a gauge within each point. */
export function highest(trend: Trend, name: string): Points {
	return pointsOf(trend.levels?.[name] ?? [], trend, (part) => Math.max(...part));
}

/* The worst of each point, in milliseconds. */
export function slowest(trend: Trend, name: string): Points {
	return pointsOf(trend.p95_us[name] ?? [], trend, (part) => {
		const known = part.filter((us): us is number => us !== null);
		return known.length > 0 ? Math.max(...known) / 1000 : null;
	});
}

/* The next of 1, 2, 5, 10, 20 …, so that the scale says something. */
export function niceTop(most: number): number {
	if (!(most > 0)) return 1;
	const ten = 10 ** Math.floor(Math.log10(most));
	return [1, 2, 5, 10].map((f) => f * ten).find((top) => top >= most * 0.9999)!;
}

/* As the "d" of a path: a line where points are known, a short one for one alone. */
export function lineOf(values: Points, top: number, width: number, height: number): string {
	const step = width / (values.length - 1);
	const known = (i: number) => typeof values[i] === 'number';
	return values
		.map((v, i) => {
			if (v === null) return '';
			const y = (height - (v / top) * height).toFixed(1);
			const to = (x: number) => `${x.toFixed(1)},${y}`;
			if (known(i - 1)) return `L${to(i * step)}`;
			return known(i + 1) ? `M${to(i * step)}` : `M${to((i - 0.5) * step)}L${to(i * step)}`;
		})
		.join('');
}
