/* The search box of every page, and its results: locks, and active and completed transactions together. */
import { useEffect, useState } from 'preact/hooks';
import { t } from '../i18n';
import { path } from '../lib/api';
import { useLive } from '../lib/live';
import { go, Link, urlOf } from '../lib/router';
import { useScan } from '../lib/scan';
import { store, useStore } from '../lib/store';
import type { Page as TxPage } from '../lib/types';
import { Empty, ErrorBox, Page, pageOf, Shown } from '../ui';
import { Pages, type Query } from './filters';
import { SelectionButton, SelectionDialog, useSelection } from './jobs/selection';
import { Rows as LockRows, type Locks } from './locks';
import { NoResults } from './results';
import { TxTable } from './tx-list';

/* Counts submissions, so that submitting the same text searches again. */
const submitted = store(0);

export function SearchBox({ searched }: { searched: string }) {
	const [text, setText] = useState(searched);
	useEffect(() => setText(searched), [searched]);
	return (
		<form
			class="search"
			role="search"
			onSubmit={(e) => {
				e.preventDefault();
				if (!text.trim()) return;
				submitted.set(submitted.get() + 1);
				go(urlOf(['search'], { q: text.trim() }));
			}}
		>
			<input
				type="search"
				aria-label={t('search')}
				placeholder={t('search.hint')}
				maxLength={256}
				spellcheck={false}
				value={text}
				onInput={(e) => setText(e.currentTarget.value)}
			/>
		</form>
	);
}

function FoundLocks({ q }: { q: string }) {
	const live = useLive<Locks>(path(['locks'], { key: q, limit: '5' }), { every: 10_000 });
	if (live.error && live.error.code !== 'offline') return <ErrorBox error={live.error} retry={live.refresh} />;
	const { locks = [], next } = live.data ?? {};
	const all = urlOf(['locks'], { key: q });
	if (locks.length === 0) return next ? <Link to={all}>{t('search.locks.more')}</Link> : null;
	return (
		<>
			<section aria-labelledby="held">
				<h2 id="held">{t('locks.held')}</h2>
				<LockRows locks={locks} busy={false} />
				{next && (
					<p>
						<Link to={all}>{t('all.of.them')}</Link>
					</p>
				)}
			</section>
			<h2>{t('menu.transactions')}</h2>
		</>
	);
}

function Found({ q, after }: { q: string; after: string | undefined }) {
	const scan = useScan<TxPage>(
		['search'],
		{ q, after, limit: '50' },
		'after',
		(page) => page.transactions.length === 0,
		{
			every: 10_000,
		},
	);
	const rows = scan.data?.transactions ?? [];
	const selection = useSelection(rows, q);
	const exact = rows.length === 1 && rows[0].matched === 'xid' ? rows[0] : undefined;
	useEffect(() => {
		if (exact) go(urlOf([pageOf(exact.kind), exact.xid]), true);
	}, [exact]);
	return (
		<Shown live={scan}>
			{(page) => (
				<>
					{selection.opened && (
						<SelectionDialog
							rows={selection.opened}
							onClose={(applied) => {
								selection.close(applied);
								scan.refresh();
							}}
						/>
					)}
					{rows.length > 0 ? (
						<TxTable list={rows} label={t('search')} state="all" selection={selection} />
					) : (
						<NoResults
							searching={scan.searching}
							next={page.next}
							continued={!!after}
							kept="archive"
							reach={page.archive}
						/>
					)}
					{selection.inUse && (
						<p class="pinned">
							<SelectionButton selection={selection} />
						</p>
					)}
					{rows.length > 0 && page.cut_short && <p class="quiet">{t('searched.partly')}</p>}
					{!scan.searching && <Pages place={['search']} query={after ? { q, after } : { q }} next={page.next} />}
				</>
			)}
		</Shown>
	);
}

export function SearchPage({ query }: { query: Query }) {
	const round = useStore(submitted);
	const q = query.q?.trim();
	return (
		<Page title={q ? t('search.for', { text: q }) : t('search')}>
			{q && !query.after && <FoundLocks key={`${round} ${q}`} q={q} />}
			{q ? <Found key={`${round} ${query.after} ${q}`} q={q} after={query.after} /> : <Empty>{t('search.hint')}</Empty>}
		</Page>
	);
}
