/* Deliveries that were refused or given up, and having them tried again. */
import { useState } from 'preact/hooks';
import { Act, ActDialog } from '../dialog';
import { t, word, type Key } from '../i18n';
import { said } from '../i18n/said';
import { path } from '../lib/api';
import { number } from '../lib/format';
import { useLive } from '../lib/live';
import { Link, urlOf } from '../lib/router';
import type { Letter, Page as TxPage } from '../lib/types';
import { Code, Empty, labelOf, Page, Shown, Table, TxCell, TxLink, When } from '../ui';
import { Pages } from './filters';
import { SelectionButton, SelectionDialog, useSelection } from './jobs/selection';

interface Letters {
	dead_letters: Letter[];
	next: string | null;
}

const RETRYING = { mode: 'MSG', status: 'CommitRetrying' };

/* A replayed letter leaves the list before it is delivered. */
function Retrying({ page }: { page: TxPage | undefined }) {
	if (!page?.transactions.length) return null;
	return (
		<div class="notice warn wrap retrying" role="status">
			<p>
				<strong>{t('letters.retrying', { n: number(page.total ?? page.transactions.length) })}</strong>
			</p>
			{page.transactions.map((tx) => (
				<p key={tx.xid}>
					<TxLink tx={tx} /> {tx.last_error && `· ${said(tx.last_error)}`}
				</p>
			))}
			{page.next && <Link to={urlOf(['transactions'], RETRYING)}>{t('all.of.them')}</Link>}
		</div>
	);
}

export function DeadLetters({ query }: { query: Record<string, string> }) {
	const live = useLive<Letters>(
		path(['dead-letters'], { after: query.after, limit: '50' }),
		{ on: ['dead_letters', 'transactions'], keep: true, quiet: 10_000 },
	);
	const retrying = useLive<TxPage>(
		path(['transactions'], { ...RETRYING, sort: '-number', limit: '5', total: '1' }),
		{ on: ['dead_letters', 'transactions'], every: 3000, quiet: 3000 },
	);
	const [chosen, setChosen] = useState<{ what: 'replay' | 'give-up'; letter: Letter } | undefined>();
	const letters = live.data?.dead_letters ?? [];
	const selection = useSelection(letters, query.after ?? '');
	const checkBox = (rows: Letter[], label: string) => (
		<input
			type="checkbox"
			aria-label={label}
			checked={rows.every((row) => selection.rows.includes(row))}
			onChange={(e) => selection.set(rows, e.currentTarget.checked)}
		/>
	);
	return (
		<Page title={t('menu.dead-letters')} aside={<SelectionButton selection={selection} />}>
			<p class="quiet">{t('letters.explain')}</p>
			<Retrying page={retrying.data} />
			<Shown live={live}>
				{(page) => (
					<>
						{page.dead_letters.length === 0 ? (
							<Empty>{page.next ? t('none.here') : t('letters.none')}</Empty>
						) : (
							<Table
								label={t('menu.dead-letters')}
								busy={live.loading}
								heads={[
									{ text: checkBox(letters, t('select.letters.page')), class: '' },
									t('message'), t('name'), t('to'), t('began'), t('last.error'), t('actions'),
								]}
							>
								{page.dead_letters.map((l) => (
									<tr key={`${l.xid} ${l.branch}`}>
										<td>{checkBox([l], t('select.one', { name: `${labelOf(l)} ${l.branch}` }))}</td>
										<TxCell tx={{ ...l, kind: 'message' }} />
										<td class="wrap">
											{l.name}
											<small class="below quiet">
												{t('delivery')} <span class="mono">{l.branch}</span>
											</small>
										</td>
										<td class="wrap">
											<span class="mono wrap">{l.topic ? `${l.topic} → ${l.subscriber ?? l.resource}` : l.resource}</span>
											{l.application_data && (
												<details>
													<summary>{t('bytes.n', { n: number(l.application_data_len) })}</summary>
													<Code text={l.application_data} />
												</details>
											)}
										</td>
										<td>
											<When at={l.began_at} />
										</td>
										<td class="wrap">
											{l.last_error && said(l.last_error)}
											<span class="below quiet">{t('attempts.n', { n: number(l.attempts) })}</span>
										</td>
										<td class="acts">
											{(['replay', 'give-up'] as const).map((what) => (
												<Act class={what === 'replay' ? 'primary' : 'grave'} onClick={() => setChosen({ what, letter: l })}>{word('act', what)}</Act>
											))}
										</td>
									</tr>
								))}
							</Table>
						)}
						<Pages place={['dead-letters']} query={query} next={page.next} />
					</>
				)}
			</Shown>
			{selection.opened && <SelectionDialog rows={selection.opened} onClose={selection.close} />}
			{chosen && (
				<ActDialog
					title={t('act.of', { verb: word('act', chosen.what), id: chosen.letter.branch })}
					explain={t(`act.${chosen.what}.explain` as Key)}
					verb={word('act', chosen.what)}
					danger={chosen.what === 'give-up'}
					statuses={chosen.what !== 'replay'}
					path={path(['dead-letters', chosen.letter.xid, chosen.letter.branch, chosen.what])}
					onClose={(done) => {
						setChosen(undefined);
						if (!done) return;
						retrying.refresh();
						live.refresh();
					}}
				/>
			)}
		</Page>
	);
}
