/* Row locks: who has them, who waits for whom, and since when. */
import { useState } from 'preact/hooks';
import { Act, ActDialog } from '../dialog';
import { t } from '../i18n';
import { path } from '../lib/api';
import { number } from '../lib/format';
import { useLive } from '../lib/live';
import { go, Link, urlOf } from '../lib/router';
import type { Lock, Waits } from '../lib/types';
import { Empty, lockName, OTHER_ROWS, Page, Resource, right, Shown, Span, Status, Table, TxCell } from '../ui';
import { BlockerList } from './blockers';
import { Pages, Typed } from './filters';
import { BlockedSessions, WaitGraph, WaitingSessions } from './waits';

export interface Locks {
	locks: Lock[];
	next: string | null;
}

/* A place in the queue for hot rows belongs to no branch, and cannot be released. */
const QUEUE_BRANCH = '0';

type Query = Record<string, string>;

function Filters({ query }: { query: Query }) {
	const change = (changes: Record<string, string | undefined>) =>
		go(urlOf(['locks'], { ...query, after: undefined, ...changes }), true);
	return (
		<form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
			<Typed name="key" label={t('lock.key')} search query={query} change={change} />
			<Typed name="resource" label={t('resource')} query={query} change={change} />
			<label class="check">
				<input
					type="checkbox"
					checked={!!query.waited_for}
					onChange={(e) => change({ waited_for: e.currentTarget.checked ? '1' : undefined })}
				/>
				<span>{t('lock.waited')}</span>
			</label>
			{Object.keys(query).length > 0 && (
				<button type="button" onClick={() => go(urlOf(['locks']))}>
					{t('filters.clear')}
				</button>
			)}
		</form>
	);
}

export function Rows({ locks, busy, onRelease }: {
	locks: Lock[];
	busy: boolean;
	onRelease?: (lock: Lock) => void;
}) {
	return (
		<Table
			label={t('menu.locks')}
			busy={busy}
			heads={[
				t('held.by'), t('status'), t('resource'), t('lock.key'), right(t('held.for')),
				right(t('lock.waiting')), ...(onRelease ? [t('actions')] : []),
			]}
		>
			{locks.map((lock) => (
				<tr key={`${lock.branch} ${lock.resource} ${lock.key}`}>
					<TxCell tx={lock} />
					<td>
						<Status status={lock.status} hung={lock.hung} />
					</td>
					<td class="wrap">
						<Resource id={lock.resource} database={lock.database} />
					</td>
					<td class="mono wrap">
						{lockName(lock.key)}{' '}
						{lock.shared && <span class="tag">{t('lock.shared')}</span>}
					</td>
					<td class="right">
						<Span ms={lock.age_ms} />
					</td>
					<td class={`right ${lock.waiters > 0 ? 'waits' : ''}`}>{number(lock.waiters)}</td>
					{onRelease && (
						<td>
							{lock.branch !== QUEUE_BRANCH && !lock.captured && (lock.hung || /^Stop/.test(lock.status)) && (
								<Act onClick={() => onRelease(lock)}>{t('release')}</Act>
							)}
						</td>
					)}
				</tr>
			))}
		</Table>
	);
}

export function ReleaseDialog({ xid, branch, keyText, onClose }: {
	xid: string;
	branch: string;
	keyText: string;
	onClose: (done: boolean) => void;
}) {
	return (
		<ActDialog
			title={t('release.of', { id: branch })}
			explain={t('release.explain')}
			extra={<p class="mono wrap">{keyText}</p>}
			verb={t('release')}
			danger
			path={path(['transactions', xid, 'branches', branch, 'release'])}
			body={{ key: keyText }}
			onClose={onClose}
		/>
	);
}

export function LockPage({ query }: { query: Query }) {
	const { key, resource, waited_for, after } = query;
	const live = useLive<Locks>(
		path(['locks'], { key: key?.trim() === t('lock.other.rows') ? OTHER_ROWS : key, resource, waited_for, after, limit: '50' }),
		{ on: ['locks'], keep: true, every: 3000, quiet: 5000 },
	);
	const waits = useLive<Waits>('waits', {
		on: ['locks'], every: 3000, quiet: 5000,
	});
	const [lock, setLock] = useState<Lock | undefined>();
	return (
		<Page title={t('menu.locks')}>
			<BlockerList />
			<section aria-labelledby="waits">
				<h2 id="waits">{t('waits')}</h2>
				<Shown live={waits}>
					{({ edges, sessions, blocked = [], unwatched, prepared }) => (
						<>
							{edges.length > 0 && <WaitGraph edges={edges} />}
							{sessions.length > 0 && <WaitingSessions sessions={sessions} />}
							{blocked.length > 0 && <BlockedSessions blocked={blocked} />}
							{edges.length + sessions.length + blocked.length === 0 && <Empty>{t(unwatched.length > 0 || prepared ? 'waits.unknown' : 'waits.none')}</Empty>}
						</>
					)}
				</Shown>
			</section>
			<section aria-labelledby="held">
				<h2 id="held">{t('locks.held')}</h2>
				<Filters query={query} />
				<Shown live={live}>
					{(page) => (
						<>
							{page.locks.length > 0 ? (
								<Rows locks={page.locks} busy={live.loading} onRelease={setLock} />
							) : (
								<Empty>{page.next ? t('none.here') : t('none')}</Empty>
							)}
							{page.locks.some((l) => l.captured && l.hung) && <p class="quiet">{t('lock.captured')}</p>}
							<Pages place={['locks']} query={query} next={page.next} />
						</>
					)}
				</Shown>
			</section>
			{lock && (
				<ReleaseDialog
					xid={lock.xid}
					branch={lock.branch}
					keyText={lock.key}
					onClose={(done) => {
						setLock(undefined);
						if (done) live.refresh();
					}}
				/>
			)}
			<p class="quiet">
				<Link to={urlOf(['transactions'], { status: 'Begin' })}>{t('locks.begun')}</Link>
			</p>
		</Page>
	);
}
