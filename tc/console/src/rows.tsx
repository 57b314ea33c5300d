/* Database rows as the agent reports them, and the coordinator's preview of a resolution. */
import type { ComponentChildren } from 'preact';
import { hasKey, t, word } from './i18n';
import { number } from './lib/format';
import { Exact, printJson, type Json } from './lib/json';
import type { DirtyColumn, OtherBranch, Preview, PreviewColumn, PreviewRow, RowName } from './lib/types';
import { Sentence, When } from './ui';

/* As undo/image.h writes values: null, text, {"base64"}, {"type","text"}, {"text","stored"}. */
export function valueText(value: Json | undefined): string {
	if (value === undefined) return '–';
	if (value === null) return 'NULL';
	if (typeof value === 'string') return value;
	if (typeof value === 'object' && !Array.isArray(value) && !(value instanceof Exact)) {
		if (typeof value.base64 === 'string') return `base64:${value.base64}`;
		if (typeof value.text === 'string') return `(${valueText(value.stored ?? value.type)}) ${value.text}`;
	}
	return printJson(value);
}

export function rowName({ table, key }: RowName): string {
	const parts = Object.entries(key ?? {}).map(([name, value]) => `${name} = ${valueText(value)}`);
	return `${table} (${parts.join(', ')})`;
}

const differs = (a: Json | undefined, b: Json | undefined) => a !== b && JSON.stringify(a) !== JSON.stringify(b);

/* On a phone the table has no head, so each cell carries its own. */
function Cell({ head, tone, children }: { head: string; tone?: string | false; children: ComponentChildren }) {
	return (
		<td class={`mono wrap ${tone || ''}`} data-head={head}>
			{children}
		</td>
	);
}

function NewValue({ column: c }: { column: PreviewColumn }) {
	const written = c.source !== 'kept' && c.source !== 'default';
	return (
		<Cell head={t('row.new')} tone={written && !c.unchecked ? 'reverted' : 'quiet'}>
			{c.new !== undefined && `${valueText(c.new)} `}
			{c.change && <span class="tag">{c.change}</span>}
			{!written && <span class="tag">{word('source', c.source)}</span>}
			{c.unchecked && <span class="tag">{t('preview.unchecked')}</span>}
		</Cell>
	);
}

/* A value is missing where the row is absent. The columns of a preview also have their new value. */
export function Columns({ row, columns }: { row: RowName; columns: (DirtyColumn | PreviewColumn)[] }) {
	const shown = (value: Json | undefined) => (value === undefined ? t('row.absent') : valueText(value));
	return (
		<table class="difference">
			<caption class="sr">{t('difference.of', { row: rowName(row) })}</caption>
			<thead>
				<tr>
					<th scope="col">{t('column')}</th>
					<th scope="col">{t('row.before')}</th>
					<th scope="col">{t('row.after')}</th>
					<th scope="col">{t('row.now')}</th>
					{'source' in columns[0] && <th scope="col">{t('row.new')}</th>}
				</tr>
			</thead>
			<tbody>
				{columns.map((c) => {
					const outside = differs(c.after, c.now);
					return (
						<tr key={c.name} class={outside ? 'outside' : ''}>
							<th scope="row" class="mono">
								{c.name} {c.type && <span class="quiet">{c.type}</span>}
							</th>
							<Cell head={t('row.before')}>{shown(c.before)}</Cell>
							<Cell head={t('row.after')} tone={differs(c.before, c.after) && 'changed'}>
								{shown(c.after)}
							</Cell>
							<Cell head={t('row.now')} tone={outside && 'dirty'}>
								{shown(c.now)}
								{outside && <span class="sr"> ({t('changed.outside')})</span>}
							</Cell>
							{'source' in c && <NewValue column={c} />}
						</tr>
					);
				})}
			</tbody>
		</table>
	);
}

export function ReadAt({ at }: { at: string | null | undefined }) {
	return at ? <Sentence text="dirty.read" parts={{ at: <When at={at} /> }} /> : <>{t('dirty.read.unknown')}</>;
}

function Branch({ branch: b }: { branch: OtherBranch }) {
	const keys = b.rows.map((row) => row.key);
	return (
		<li class="wrap">
			{t(`rest.${b.included ? 'included' : b.state}`, { id: b.id, mode: b.mode, place: b.database ?? b.resource })}{' '}
			<span class="mono">{keys.join(', ')}</span> {b.omitted > 0 && t('dirty.more', { n: number(b.omitted) })}
		</li>
	);
}

function Rest({ rest }: { rest: Preview['rest'] }) {
	const more = (n: number) => n > 0 && <li>{t('dirty.more', { n: number(n) })}</li>;
	if (rest.known && rest.rows.length + rest.omitted + rest.branches.length === 0)
		return <p class="rest">{t('rest.none')}</p>;
	return (
		<div class="notice warn rest">
			<p>
				<strong>{t('rest')}</strong>
			</p>
			<ul>
				{rest.rows.map((row) => (
					<li class="wrap">
						<span class="mono">{rowName(row)}</span> · {t(`rest.${row.action}`)}
						{row.columns?.map((c) => (
							<span class="below mono">{`${c.name}: ${valueText(c.now)} → ${valueText(c.new)}`}</span>
						))}
					</li>
				))}
				{!rest.known && (
					<li class="wrap">
						{t('rest.unknown')} <span class="mono">{rest.locks.join(', ')}</span>
					</li>
				)}
				{more(rest.omitted)}
				{rest.branches.map((branch) => (
					<Branch key={branch.id} branch={branch} />
				))}
				{more(rest.branches_omitted)}
			</ul>
		</div>
	);
}

function Written({ row }: { row: PreviewRow }) {
	const action = `preview.${row.action}`;
	return (
		<div class="dirty-row">
			<h4 class="mono wrap">{rowName(row)}</h4>
			{hasKey(action) && <p>{t(action)}</p>}
			{!!row.columns?.length && <Columns row={row} columns={row.columns} />}
		</div>
	);
}

export function ResolutionPreview({ preview }: { preview: Preview }) {
	const { rest, rows, unlisted, unlisted_action } = preview;
	const again = rest.branches.filter((b) => b.state === 'pending' && !b.included);
	return (
		<div class="dirty-rows">
			<Rest rest={rest} />
			{rows.map((row) => (
				<Written row={row} />
			))}
			{unlisted > 0 && unlisted_action && (
				<p class="notice warn">{t(`preview.unlisted.${unlisted_action}`, { n: number(unlisted) })}</p>
			)}
			{again.map((b) => {
				const keys = b.rows.filter((row) => row.same_row).map((row) => row.key);
				return (
					keys.length > 0 && (
						<p class="notice warn wrap again">{t('preview.again', { id: b.id, rows: keys.join(', ') })}</p>
					)
				);
			})}
			<p>
				<ReadAt at={preview.read_at} />{' '}
				{t(rows.some((row) => row.recomputed) ? 'preview.recomputed' : 'preview.guarded')}
			</p>
		</div>
	);
}
