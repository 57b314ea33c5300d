/* What the lists have in common: filters in the address, and pages. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { t } from '../i18n';
import { Link, urlOf } from '../lib/router';

export type Query = Record<string, string>;
export type Change = (changes: Record<string, string | undefined>) => void;

/* Asks when the typing pauses. */
export function Typed({ name, label, query, change, search }: {
	name: string;
	label: string;
	query: Query;
	change: Change;
	search?: boolean;
}) {
	const [text, setText] = useState(query[name] ?? '');
	const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
	// Another filter may change during the pause.
	const latest = useRef(change);
	latest.current = change;
	useEffect(() => setText(query[name] ?? ''), [query[name]]);
	// Preact runs the cleanup of useEffect() after the next paint, so the timer could still change the next page's URL.
	useLayoutEffect(() => () => clearTimeout(timer.current), []);
	return (
		<label>
			<span>{label}</span>
			<input
				{...(search ? { type: 'search' } : { type: 'text' })}
				value={text}
				spellcheck={false}
				onInput={(e) => {
					const value = e.currentTarget.value;
					setText(value);
					clearTimeout(timer.current);
					timer.current = setTimeout(() => latest.current({ [name]: value }), 300);
				}}
			/>
		</label>
	);
}

export function Choice({ name, label, options, query, change }: {
	name: string;
	label: string;
	options: [string, string][];
	query: Query;
	change: Change;
}) {
	const chosen = query[name] ?? '';
	// A link may have any value, and no filter may be invisible.
	const all = options.some(([value]) => value === chosen) ? options : [...options, [chosen, chosen]];
	return (
		<label>
			<span>{label}</span>
			<select value={chosen} onChange={(e) => change({ [name]: e.currentTarget.value })}>
				{all.map(([value, text]) => (
					<option value={value}>{text}</option>
				))}
			</select>
		</label>
	);
}

export function Check({ name, label, query, change }: {
	name: string;
	label: string;
	query: Query;
	change: Change;
}) {
	return (
		<label class="check">
			<input
				type="checkbox"
				checked={!!query[name]}
				onChange={(e) => change({ [name]: e.currentTarget.checked ? '1' : undefined })}
			/>
			<span>{label}</span>
		</label>
	);
}

/* `cursor`: the query's name for where a page begins. */
export function Pages({ place, query, next, cursor = 'after' }: {
	place: string[];
	query: Query;
	next: string | null;
	cursor?: string;
}) {
	return (
		<nav class="pages" aria-label={t('pages')}>
			{query[cursor] && (
				<Link data-key="b" to={urlOf(place, { ...query, [cursor]: undefined })}>
					{t('first.page')}
				</Link>
			)}
			{next && (
				<Link data-key="n" to={urlOf(place, { ...query, [cursor]: next })}>
					{t('next.page')}
				</Link>
			)}
		</nav>
	);
}
