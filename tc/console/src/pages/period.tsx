/* The time filter of a list: a preset, a day, or any range. */
import { useState } from 'preact/hooks';
import { t, word } from '../i18n';
import {
	absolute,
	periodOf,
	periodOfDay,
	presetOf,
	PRESETS,
	wholeDayOf,
	type Period,
	type Preset,
} from '../lib/period';
import { fromWallClock, wallClock, zoneName } from '../lib/zone';
import type { Query } from './filters';

/* While a year is being typed, a date field reports the years 2, 20 and 202. */
const isComplete = (value: string) => value === '' || /^(19|[2-9]\d)\d\d-/.test(value);

/* Keeps a half-typed date when the list around it is rendered again. */
function DateField({
	type,
	label,
	value,
	onPick,
}: {
	type: 'date' | 'datetime-local';
	label: string;
	value: string;
	onPick: (value: string) => void;
}) {
	const [draft, setDraft] = useState<{ of: string; text: string } | undefined>();
	return (
		<label>
			<span>{label}</span>
			<input
				type={type}
				max={type === 'date' ? '9999-12-30' : '9999-12-30T00:00'}
				value={draft?.of === value ? draft.text : value}
				onInput={(e) => {
					const { value: text, validity } = e.currentTarget;
					const complete = isComplete(text) && !validity.badInput;
					setDraft(complete ? undefined : { of: value, text });
					if (complete) onPick(text);
				}}
			/>
		</label>
	);
}

export function PeriodFilter({
	label,
	query,
	change,
}: {
	label: string;
	query: Query;
	change: (period: Period) => void;
}) {
	const period: Period = { since: query.since, until: query.until };
	const [custom, setCustom] = useState(false);
	const preset = presetOf(period);
	const day = wholeDayOf(period);
	const ranged = custom || (!day && (absolute(period.since) ?? absolute(period.until)) !== undefined);
	const bound = (name: 'since' | 'until') => {
		const ms = absolute(period[name]);
		return (
			<DateField
				type="datetime-local"
				label={t(`period.${name}`, { zone: zoneName(ms ?? Date.now()) })}
				value={ms === undefined ? '' : wallClock(ms).slice(0, 16)}
				onPick={(text) => change({ ...period, [name]: fromWallClock(text) })}
			/>
		);
	};
	const choose = (value: string) => {
		setCustom(value === 'custom');
		if (value !== 'custom') change(value ? periodOf(value as Preset) : { since: undefined, until: undefined });
	};
	return (
		<>
			<label>
				<span>{label}</span>
				<select
					name="period"
					value={custom ? 'custom' : (preset ?? (day ? 'day' : period.since || period.until ? 'custom' : ''))}
					onChange={(e) => choose(e.currentTarget.value)}
				>
					<option value="">{t('period.any')}</option>
					{PRESETS.map((name) => (
						<option value={name}>{word('period', name)}</option>
					))}
					<option value="day" hidden>
						{t('period.one.day')}
					</option>
					<option value="custom">{t('period.custom')}</option>
				</select>
			</label>
			{ranged ? (
				<>
					{bound('since')}
					{bound('until')}
				</>
			) : (
				<DateField
					type="date"
					label={t('period.day', { zone: zoneName(absolute(period.since) ?? Date.now()) })}
					value={day ?? ''}
					onPick={(text) => change(periodOfDay(text))}
				/>
			)}
		</>
	);
}
