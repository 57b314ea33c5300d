/* A saga's run: the graph with its path, the tasks, the data. */
import type { ComponentChildren } from 'preact';
import { Act } from '../dialog';
import { t, word } from '../i18n';
import { said } from '../i18n/said';
import { GraphView } from '../graph';
import { path } from '../lib/api';
import { number } from '../lib/format';
import { useLive } from '../lib/live';
import { graphOf, graphOfPath, taken, visits } from '../lib/machine';
import type { Machine, PathEntry, Run } from '../lib/types';
import { CodeOf, Empty, Facts, right, Status, Table, When } from '../ui';
import type { Given, Step } from './saga-acts';

/* The definition is the run's own, or that of a machine which was put. Of runs
 * that ended before their definition was kept, the path alone is drawn. */
function useGraph(run: Run) {
	const live = useLive<Machine>(
		run.definition ? null : path(['machines', run.machine], { version: run.version ?? undefined }),
		{ every: 0 },
	);
	const document = run.definition ?? live.data?.document;
	const drawn = graphOf(document);
	// A saga as code has no graph but its path.
	const isCode = typeof document === 'object' && document !== null && 'code' in document;
	// A machine of the same name need not be the one: it must have the states.
	const fits = drawn && run.path
		.filter((e) => e.machine === run.machine)
		.every((e) => drawn.nodes.some((n) => n.id === e.state));
	return {
		graph: fits ? drawn : graphOfPath(run.path),
		known: !!fits || isCode,
		loading: !run.definition && live.loading,
	};
}

function errorOf({ error, message }: Run | PathEntry): string {
	return [error, message && said(message)].filter(Boolean).join(': ');
}

function waysOfTask(e: PathEntry): Given[] {
	const skip = e.of === undefined ? 'skip' : 'skip-undo';
	if (e.is === 'hung') return [skip, 'input'];
	return e.failing ? [skip] : [];
}

function factsOf(run: Run): [string, ComponentChildren][] {
	const facts: [string, ComponentChildren][] = [];
	if (run.error) facts.push([t('error'), errorOf(run)]);
	if (run.point_of_no_return && run.status !== 'succeeded')
		facts.push([t('no.return'), `${run.point_of_no_return}: ${t('no.return.passed')}`]);
	const sleeping = run.path.filter((e) => e.is === 'sleeping').map((e) => (
		<div><When at={e.until ?? null} /> ({e.step ?? e.state})</div>
	));
	if (sleeping.length > 0) facts.push([t('sleeps.until'), sleeping]);
	const early = (run.early_answers ?? []).map((a) => `${a.step}: ${word('is', a.is)}`);
	if (early.length > 0) facts.push([t('early.answer'), early.join(', ')]);
	const left = (run.uncompensated ?? []).map((s) => `${s.step}: ${word('is', s.is)}`);
	if (left.length > 0) facts.push([t('uncompensated'), left.join(', ')]);
	return facts;
}

export function RunView({ run, onGive }: { run: Run; onGive?: (step: Step) => void }) {
	const { graph, known, loading } = useGraph(run);
	const stateOf = new Map(run.path.map((e) => [e.task, e.state]));
	const facts = factsOf(run);
	const inputs = new Map(run.inputs?.map(({ task, input }) => [task, input]));
	const inputOf = (e: PathEntry) => (inputs.has(e.task) ? inputs.get(e.task) : e.argument);
	return (
		<>
			{facts.length > 0 && <Facts items={facts} />}
			<section aria-labelledby="graph">
				<h2 id="graph">{t('graph')}</h2>
				{!loading && !known && <p class="quiet">{t('graph.path.only')}</p>}
				{graph.nodes.length > 0 ? (
					<GraphView
						graph={graph}
						visits={visits(run, run.machine)}
						taken={taken(run, run.machine, graph)}
						label={t('graph')}
					/>
				) : (
					<Empty>{t('path.none')}</Empty>
				)}
			</section>
			<section aria-labelledby="path">
				<h2 id="path">{t('path')}</h2>
				{run.path.length === 0 ? (
					<Empty>{t('path.none')}</Empty>
				) : (
					<Table
						label={t('path')}
						heads={[
							t('task'), t('machine'), t('step'), t('undoes'), t('status'),
							right(t('attempts')), t('error'), ...(onGive ? [t('actions')] : []),
						]}
					>
						{run.path.map((e) => (
							<tr class={e.is === 'hung' ? 'hung' : ''}>
								<td class="mono">{e.task}</td>
								<td>{e.machine}</td>
								<td>
									{e.state}
									{e.index !== undefined && <span class="quiet"> [{e.index}]</span>}
									{inputOf(e) !== undefined && (
										<details class="sent" open={e.is === 'hung'}>
											<summary>{t('input.sent')}</summary>
											<CodeOf value={inputOf(e)!} />
										</details>
									)}
								</td>
								<td>
									{e.of !== undefined && `${e.of} ${stateOf.get(e.of) ?? ''}`}
								</td>
								<td>
									<Status kind="is" status={e.is} hung={e.is === 'hung'} />
								</td>
								<td class="right">{number(e.attempts)}</td>
								<td class="wrap">{errorOf(e)}</td>
								{onGive && (
									<td>
										{waysOfTask(e).map((what) => (
											<Act key={what} onClick={() => onGive({ what, task: e.task, step: e.state, input: inputs.get(e.task) })}>
												{word('act', what)}
											</Act>
										))}
									</td>
								)}
							</tr>
						))}
					</Table>
				)}
			</section>
			{run.calls.length > 0 && (
				<section aria-labelledby="calls">
					<h2 id="calls">{t('calls')}</h2>
					<Table
						label={t('calls')}
						heads={[t('task'), t('step'), t('service'), right(t('attempt')), t('status')]}
					>
						{run.calls.map((c) => (
							<tr>
								<td class="mono">{c.task}</td>
								<td>{c.step}</td>
								<td class="mono wrap">{[c.service, c.method].filter(Boolean).join(' ')}</td>
								<td class="right">{number(c.attempt)}</td>
								<td>
									<Status kind="is" status={c.is} />
								</td>
							</tr>
						))}
					</Table>
				</section>
			)}
			<section aria-labelledby="data">
				<h2 id="data">{t('data')}</h2>
				<CodeOf value={run.data} />
			</section>
		</>
	);
}
