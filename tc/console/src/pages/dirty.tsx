/* Rows that were changed from outside since the branch wrote them: what was
 * before, what the branch left, what is there now, and the decision. */
import { useState } from 'preact/hooks';
import { ActDialog } from '../dialog';
import { t, word } from '../i18n';
import { said } from '../i18n/said';
import { path } from '../lib/api';
import { Exact, printJson, type Json } from '../lib/json';
import { canGiveBack, revertColumns, revertDocument, revertedValues, type Picks, type RevertColumn } from '../lib/revert';
import type { Branch, Difference, DirtyColumn, DirtyRow } from '../lib/types';
import { CodeOf } from '../ui';

/* NULL: nothing is dirty here, or it is of a make that we don't know. */
export function differenceOf(detail: Json): Difference | null {
	if (typeof detail !== 'object' || detail === null || detail instanceof Exact) return null;
	const rows = (detail as { rows?: Json }).rows;
	if (!Array.isArray(rows) || rows.length === 0) return null;
	return detail as unknown as Difference;
}

/* As undo/image.h writes values: null, text, {"base64"}, {"type","text"}, {"text","stored"}. */
export function valueText(value: Json | undefined): string {
	if (value === undefined) return '–';
	if (value === null) return 'NULL';
	if (typeof value === 'string') return value;
	if (typeof value === 'object' && !Array.isArray(value) && !(value instanceof Exact)) {
		if (typeof value.base64 === 'string') return `base64:${value.base64}`;
		if (typeof value.text === 'string') return `(${String(value.stored ?? value.type)}) ${value.text}`;
	}
	return printJson(value);
}

export function keyText(row: DirtyRow): string {
	return Object.entries(row.key ?? {})
		.map(([name, value]) => `${name} = ${valueText(value)}`)
		.join(', ');
}

function differs(a: Json | undefined, b: Json | undefined): boolean {
	return valueText(a) !== valueText(b);
}

function NewValue({ value, now }: { value: Json | undefined; now: Json | undefined }) {
	if (value === false) return <td class="dirty">{t('revert.unknown')}</td>;
	if (value !== undefined) return <td class="mono wrap reverted">{valueText(value)}</td>;
	return (
		<td class="mono wrap quiet">
			{valueText(now)} <span class="tag">{t('revert.kept')}</span>
		</td>
	);
}

function Column({ column: c, back }: { column: DirtyColumn; back?: Map<string, Json> }) {
	const outside = differs(c.after, c.now);
	return (
		<tr class={outside ? 'outside' : ''}>
			<th scope="row" class="mono">
				{c.name} {c.type && <span class="quiet">{c.type}</span>}
			</th>
			<td class="mono wrap">{valueText(c.before)}</td>
			<td class={`mono wrap ${differs(c.before, c.after) ? 'changed' : ''}`}>
				{valueText(c.after)}
			</td>
			<td class={`mono wrap ${outside ? 'dirty' : ''}`}>
				{valueText(c.now)}
				{outside && <span class="sr"> ({t('changed.outside')})</span>}
			</td>
			{back && <NewValue value={back.get(c.name)} now={c.now} />}
		</tr>
	);
}

/* What a resolution writes to a row: these values, or 'absent' if there will be no row. */
type Preview = Map<string, Json> | 'absent';

function Row({ row, preview, heading }: { row: DirtyRow; preview?: Preview; heading: string }) {
	const back = preview === 'absent' ? undefined : preview;
	const summary = (['before', 'after', 'now'] as const)
		.filter((when) => row[when])
		.map((when) => `${t(`row.${when}`)}: ${word('row', row[when]!)}`)
		.join(' · ');
	return (
		<div class="dirty-row">
			<h4>
				<span class="mono">
					{row.table} ({keyText(row)})
				</span>
			</h4>
			{!row.columns?.length && summary && <p class="quiet">{summary}</p>}
			{row.reason && <p>{said(row.reason)}</p>}
			{row.columns && row.columns.length > 0 && (
				<table class="difference">
					<caption class="sr">{t('difference.of', { row: `${row.table} ${keyText(row)}` })}</caption>
					<thead>
						<tr>
							<th scope="col">{t('column')}</th>
							<th scope="col">{t('row.before')}</th>
							<th scope="col">{t('row.after')}</th>
							<th scope="col">{t('row.now')}</th>
							{back && <th scope="col">{heading}</th>}
						</tr>
					</thead>
					<tbody>
						{row.columns.map((c) => (
							<Column column={c} back={back} />
						))}
					</tbody>
				</table>
			)}
			{preview === 'absent' && <p class="reverted">{t(row.now === 'absent' ? 'preview.absent' : 'preview.deleted')}</p>}
		</div>
	);
}

/* For each listed row, what this way will write. Until one is chosen, that is the revert. */
export function previews(way: Way | undefined, difference: Difference, edits: Edits, picks: Picks): (Preview | undefined)[] {
	const columns = canGiveBack(difference) ? revertColumns(difference, picks) : undefined;
	return difference.rows.map((row, i) => {
		if (!way || way === 'give_back') return columns && revertedValues(row, columns);
		if (way === 'use_undo') {
			return row.before === 'absent' ? 'absent' : new Map((row.columns ?? []).map((c) => [c.name, c.before ?? null]));
		}
		const values = new Map(way === 'values' ? editedValues(row, edits[i]) : []);
		return values.size === 0 && row.now === 'absent' ? 'absent' : values;
	});
}

export function DirtyRows({ difference, way, edits = {}, picks = {} }: { difference: Difference; way?: Way; edits?: Edits; picks?: Picks }) {
	const written = previews(way, difference, edits, picks);
	const more = difference.dirty - difference.rows.length;
	return (
		<div class="dirty-rows">
			<h3>{t('dirty.rows', { n: difference.dirty || difference.rows.length })}</h3>
			{difference.rows.map((row, i) => (
				<Row row={row} preview={written[i]} heading={t(!way || way === 'give_back' ? 'row.back' : 'row.new')} />
			))}
			{more > 0 && <p class="quiet">{t('dirty.more', { n: more })}</p>}
		</div>
	);
}

/* ---- the decision ---- */

type Way = 'give_back' | 'use_undo' | 'keep_current' | 'values';

/* One writable cell: the value to write, and whether it is NULL. */
interface Cell {
	text: string;
	isNull: boolean;
}

function cellOf(value: Json | undefined): Cell {
	return { text: value === null || value === undefined ? '' : valueText(value), isNull: value === null };
}

export type Edits = Record<string, Record<string, Cell>>;

function editedValues(row: DirtyRow, cells: Record<string, Cell> | undefined): [string, Json][] {
	return (row.columns ?? []).flatMap((column): [string, Json][] => {
		const cell = cells?.[column.name];
		if (!cell) return [];
		const value = cell.isNull ? null : cell.text;
		return differs(value, column.now) ? [[column.name, value]] : [];
	});
}

/* The document for "values": only what differs from what is there now. */
export function valuesOf(difference: Difference, edits: Edits): Json {
	const rows: Json[] = [];
	difference.rows.forEach((row, i) => {
		const values = Object.fromEntries(editedValues(row, edits[i]));
		const one: { [name: string]: Json } = { table: row.table, key: row.key };
		if (row.seen) one.seen = row.seen;
		rows.push(
			Object.keys(values).length > 0
				? { ...one, choice: 'values', values }
				: { ...one, choice: 'keep' },
		);
	});
	return { rows };
}

function whyNoRevert({ dirty, rows }: Difference): string {
	if (dirty > rows.length) return t('revert.too.many');
	const row = rows.find((r) => r.back_why && !r.back_numeric) ?? rows.find((r) => r.back_why);
	return row ? t('revert.refused', { table: row.table, why: said(row.back_why!) }) : t('revert.unproposed');
}

function ColumnPicker({ columns, onPick }: { columns: RevertColumn[]; onPick: (id: string, selected: boolean) => void }) {
	const qualified = columns.some((c) => c.table !== columns[0].table);
	const nameOf = (c: RevertColumn) => (qualified ? `${c.table}.${c.name}` : c.name);
	const failed = columns.filter((c) => c.selected && !c.computable);
	return (
		<fieldset class="revert-columns">
			<legend>{t('revert.columns')}</legend>
			{columns.map((c) => (
				<label class="check" key={c.id}>
					<input type="checkbox" checked={c.selected} onChange={(e) => onPick(c.id, e.currentTarget.checked)} />
					<span class="mono wrap">{nameOf(c)}</span>
				</label>
			))}
			<span class="quiet">{columns.some((c) => c.selected) ? t('revert.hint') : t('revert.none')}</span>
			{failed.length > 0 && <p class="notice warn" role="alert">{t('revert.failed', { list: failed.map(nameOf).join(', ') })}</p>}
		</fieldset>
	);
}

/* Texts can be typed; what is wrapped ({"base64"}, {"type"}) stays as it is. */
function typeable(column: DirtyColumn): boolean {
	return [column.before, column.after, column.now].every(
		(v) => v === null || v === undefined || typeof v === 'string',
	);
}

function Values({ difference, edits, onEdit }: {
	difference: Difference;
	edits: Edits;
	onEdit: (row: number, column: string, cell: Cell) => void;
}) {
	return (
		<div class="values">
			{difference.rows.map((row, i) => (
				<fieldset>
					<legend class="mono">
						{row.table} ({keyText(row)})
					</legend>
					{(row.columns ?? []).filter(typeable).filter((c) => !(c.name in row.key)).map((c) => {
						const cell = edits[i]?.[c.name] ?? cellOf(c.now);
						return (
							<div class="value-field">
								<label>
									<span class="mono">{c.name}</span>
									<input
										type="text"
										value={cell.text}
										disabled={cell.isNull}
										spellcheck={false}
										onInput={(e) => onEdit(i, c.name, { ...cell, text: e.currentTarget.value })}
									/>
								</label>
								<label class="check">
									<input
										type="checkbox"
										checked={cell.isNull}
										onChange={(e) =>
											onEdit(i, c.name, { ...cell, isNull: e.currentTarget.checked })
										}
									/>
									<span>NULL</span>
								</label>
							</div>
						);
					})}
				</fieldset>
			))}
		</div>
	);
}

/* With `seen` of each row that was shown, so that a row which changed again
 * since stays dirty; without it (older agents) the decision is for all. */
export function resolution(way: Way, difference: Difference, edits: Edits, picks: Picks = {}): { [name: string]: Json } | null {
	if (way === 'give_back') {
		const values = revertDocument(difference, picks);
		return values === null ? null : { resolution: 'values', values };
	}
	if (way === 'values') return { resolution: way, values: valuesOf(difference, edits) };
	if (difference.seen) return { resolution: way, seen: difference.seen };
	const seen = difference.rows.filter((row) => row.seen);
	// A resolution that names only some of the dirty rows would leave the whole branch dirty.
	if (seen.length < Math.max(difference.rows.length, difference.dirty)) return { resolution: way };
	return {
		resolution: way,
		rows: seen.map((row) => ({ table: row.table, key: row.key, seen: row.seen! })),
	};
}

export function ResolveDialog({ xid, branch, onClose }: {
	xid: string;
	branch: Branch;
	onClose: (done: boolean) => void;
}) {
	// What was seen when it was opened is what is decided about.
	const [difference] = useState(() => differenceOf(branch.detail)!);
	const [way, setWay] = useState<Way | undefined>();
	const [edits, setEdits] = useState<Edits>({});
	const [picks, setPicks] = useState<Picks>({});
	const body = way ? resolution(way, difference, edits, picks) : null;
	const choice = (value: Way, whyNot?: string) => (
		<label class="choice">
			<input type="radio" name="way" disabled={!!whyNot} checked={way === value} onChange={() => setWay(value)} />
			<span>
				<strong>{t(`resolve.${value}`)}</strong>
				<br />
				<span class="quiet">{whyNot ?? t(`resolve.${value}.explain`)}</span>
			</span>
		</label>
	);
	return (
		<ActDialog
			title={t('resolve.branch', { id: branch.id })}
			explain={t('resolve.explain', { xid })}
			verb={t('resolve')}
			danger
			extra={
				<>
					<fieldset class="choices resolutions">
						<legend>{t('resolve.how')}</legend>
						{choice('give_back', canGiveBack(difference) ? undefined : whyNoRevert(difference))}
						{choice('use_undo')}
						{choice('keep_current')}
						{difference.rows.some((r) => r.columns?.length) && choice('values')}
					</fieldset>
					{way === 'give_back' && (
						<ColumnPicker
							columns={revertColumns(difference, picks)}
							onPick={(id, selected) => setPicks((old) => ({ ...old, [id]: selected }))}
						/>
					)}
					<DirtyRows difference={difference} way={way} edits={edits} picks={picks} />
					{way === 'values' && (
						<Values
							difference={difference}
							edits={edits}
							onEdit={(row, column, cell) =>
								setEdits((old) => ({ ...old, [row]: { ...old[row], [column]: cell } }))
							}
						/>
					)}
					{body && (
						<details>
							<summary>{t('resolve.request')}</summary>
							<CodeOf value={body} />
						</details>
					)}
				</>
			}
			path={path(['transactions', xid, 'branches', branch.id, 'resolve'])}
			body={body}
			onClose={onClose}
		/>
	);
}
