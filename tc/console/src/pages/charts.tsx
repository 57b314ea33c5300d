/* The last hour: the backlog, how much was done, how long it took, what went wrong. */
import { Chart } from '../chart';
import { t, word } from '../i18n';
import { duration, number, rate } from '../lib/format';
import { useLive } from '../lib/live';
import { highest, perSecond, slowest, windowOf, type Trend } from '../lib/trend';
import { Shown } from '../ui';

const BACKLOG = ['active', 'stuck'] as const;
const COUNTED = ['begun', 'committed', 'rolled_back'] as const;
const TROUBLES = ['retries', 'lock_conflicts', 'hung'] as const;
const TIMED = ['begin', 'decide', 'commit', 'rollback'] as const;

function heading(trend: Trend | undefined): string {
	if (!trend) return t('rates');
	const { points, steps } = windowOf(trend);
	return t('rates.last', { n: Math.round((points * steps * trend.step_ms) / 60_000) });
}

export function Charts() {
	const live = useLive<Trend>('trend', { every: 5000 });
	return (
		<section aria-labelledby="rates">
			<h2 id="rates">{heading(live.data)}</h2>
			<Shown live={live}>
				{(trend) => {
					const until = trend.until ? Date.parse(trend.until) : Date.now();
					const apart = trend.step_ms * windowOf(trend).steps;
					const seriesOf = (name: string) => ({
						label: word('trend', name), values: perSecond(trend, name),
					});
					const say = (n: number) => `${rate(n)} ${t('per.second')}`;
					return (
						<div class="charts">
							<Chart
								class="backlog" title={t('backlog')} until={until} apart={apart} say={number}
								series={BACKLOG.map((name) => ({ label: word('backlog', name), values: highest(trend, name) }))}
							/>
							<Chart title={t('rates.all')} series={COUNTED.map(seriesOf)} until={until} apart={apart} say={say} />
							<Chart
								title={t('rates.slow')} until={until} apart={apart} say={duration}
								series={TIMED.map((name) => ({
									label: word('trend.time', name), values: slowest(trend, name),
								}))}
							/>
							<Chart title={t('rates.trouble')} series={TROUBLES.map(seriesOf)} until={until} apart={apart} say={say} />
						</div>
					);
				}}
			</Shown>
		</section>
	);
}
