/* What surrounds the rows of a list: why there are none, how far it reaches, and its export. */
import { t } from '../i18n';
import { apiUrl, path } from '../lib/api';
import { instant } from '../lib/format';
import { absolute } from '../lib/period';
import type { Reach } from '../lib/types';
import { Empty } from '../ui';
import type { Query } from './filters';

type Kept = 'archive' | 'log';

function reachText(kept: Kept, { since }: Reach): string {
	return since ? t(`reach.${kept}`, { at: instant(since, { dated: true }) }) : t(`reach.${kept}.empty`);
}

/* "No results" is said only after everything was searched, and with the reach of that. */
export function NoResults({
	searching,
	next,
	continued,
	kept,
	reach,
}: {
	searching: boolean;
	next: string | null;
	continued: boolean; /* this is not the first page */
	kept: Kept;
	reach: Reach | undefined;
}) {
	if (next) return <Empty>{searching ? t('searching') : t('none.here')}</Empty>;
	return (
		<Empty>
			{continued ? t('none.more') : t('none')}
			{reach && <span class="below reach">{reachText(kept, reach)}</span>}
		</Empty>
	);
}

/* Says so if a list, and its export, may lack the beginning of the chosen period. */
export function ShortReach({ kept, reach, query }: { kept: Kept; reach: Reach | undefined; query: Query }) {
	if (!reach || (!query.since && !query.until)) return null;
	const since = absolute(query.since);
	if (reach.since && since !== undefined && since >= Date.parse(reach.since)) return null;
	return <p class="quiet reach">{reachText(kept, reach)}</p>;
}

/* Plain links: the browser streams the download to disk. */
export function ExportLinks({
	what,
	filter,
}: {
	what: 'transactions' | 'audit';
	filter: Record<string, string | undefined>;
}) {
	return (
		<>
			{['csv', 'json'].map((format) => (
				<a class="button plain" href={apiUrl(path(['export', what], { ...filter, format }))} download>
					{t('export', { format: format.toUpperCase() })}
				</a>
			))}
		</>
	);
}
