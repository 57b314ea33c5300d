/*
 * Applies one action to the checked rows of a list. Each row gets its own dry run and
 * its own request, by xid and with the previewed revision, so no filter can widen the action.
 */
import { useEffect, useState } from 'preact/hooks';
import { Act, Buttons, Frame, Reason, warningsOf } from '../../dialog';
import { t, word, type Key } from '../../i18n';
import { said } from '../../i18n/said';
import { asProblem, path, Problem, send } from '../../lib/api';
import type { Acted } from '../../lib/types';
import { sentence, Status, Table, TxCell, type Named } from '../../ui';
import { ActionChoice } from './bulk';

/* A transaction, or with `branch` one dead letter of a message. */
interface Row extends Named {
	finished?: boolean;
	branch?: string;
	resource?: string;
}

const idOf = (row: Row): string => `${row.xid} ${row.branch ?? ''}`;

export interface Selection {
	rows: Row[]; /* checked, visible and still active */
	inUse: boolean; /* stays true if the checked rows leave the list */
	opened?: Row[]; /* the rows of the open dialog */
	set: (rows: Row[], checked: boolean) => void;
	open: () => void;
	close: (applied: boolean) => void;
}

/* The selection is cleared when `scope`, the list's filter and page, changes. */
export function useSelection(list: Row[], scope: string): Selection {
	const [ids, setIds] = useState<string[]>([]);
	const [opened, setOpened] = useState<Row[] | undefined>();
	useEffect(() => () => setIds([]), [scope]);
	const rows = list.filter((tx) => !tx.finished && ids.includes(idOf(tx)));
	return {
		rows,
		inUse: ids.length > 0,
		opened,
		set: (changed, checked) =>
			setIds([...rows.filter((tx) => !changed.includes(tx)), ...(checked ? changed : [])].map(idOf)),
		open: () => setOpened(rows),
		close: (applied) => {
			setOpened(undefined);
			if (applied) setIds([]);
		},
	};
}

export function SelectionButton({ selection }: { selection: Selection }) {
	if (!selection.inUse) return null;
	return (
		<>
			<button type="button" onClick={() => selection.set(selection.rows, false)}>
				{t('select.clear')}
			</button>
			<Act class="primary" disabled={selection.rows.length === 0} onClick={selection.open}>
				{t('select.act', { n: selection.rows.length })}
			</Act>
		</>
	);
}

type Reply = Acted | Problem;

const FORCED_ENDS: Record<string, Key> = { 'give-up': 'end.given_up', delete: 'end.deleted' };

function waitsForAgent(reply: Acted): string[] {
	return (reply.change?.changes ?? []).filter((text) => text.endsWith(': none is connected')).map((text) => said(text));
}

function ReplyCell({
	row,
	action,
	reply,
	applied,
}: {
	row: Row;
	action: string;
	reply: Reply | undefined;
	applied: boolean;
}) {
	if (!reply) return <td class="quiet">{t('loading')}</td>;
	if (!(reply instanceof Problem))
		return (
			<td>
				{t(!applied ? 'select.eligible' : action === 'replay' ? 'result.replayed' : 'result.done')}
				{!row.branch && (
					<>
						{' '}
						→ <Status status={reply.change?.after?.status ?? reply.status} />
					</>
				)}
				{applied && FORCED_ENDS[action] && <small class="below urgent">{t(FORCED_ENDS[action])}</small>}
				{[...warningsOf(reply), ...waitsForAgent(reply)].map((text) => (
					<small class="below urgent wrap">{text}</small>
				))}
			</td>
		);
	return (
		<td class="wrap">
			<span class="urgent">{sentence(reply)}</span>
			<small class="below quiet">{said(reply.detail)}</small>
		</td>
	);
}

export function SelectionDialog({ rows: checked, onClose }: { rows: Row[]; onClose: (applied: boolean) => void }) {
	const [rows, setRows] = useState(checked);
	const letters = rows.some((row) => row.branch);
	const [action, setAction] = useState(letters ? 'replay' : 'retry');
	const [reason, setReason] = useState('');
	const [busy, setBusy] = useState(false);
	const [dryRun, setDryRun] = useState<{ action: string; replies: Reply[] } | undefined>();
	const [results, setResults] = useState<(Reply | undefined)[] | undefined>();
	const post = (tx: Row, body: object, query = {}): Promise<Reply> =>
		send<Acted>(
			'POST',
			path(tx.branch ? ['dead-letters', tx.xid, tx.branch, action] : ['transactions', tx.xid, action], query),
			body,
		).catch(asProblem);
	useEffect(() => {
		let abandoned = false;
		void Promise.all(rows.map((tx) => post(tx, {}, { dry_run: '1' }))).then(
			(replies) => abandoned || setDryRun({ action, replies }),
		);
		return () => {
			abandoned = true;
		};
	}, [action, rows]);
	const previews = dryRun?.action === action ? dryRun.replies : [];
	const eligible = previews.filter((preview) => !(preview instanceof Problem)).length;
	const ready = eligible > 0 && reason.trim() !== '' && !results;
	const apply = async () => {
		if (!ready) return;
		setBusy(true);
		// Settling a dead letter changes its message's revision, so the message's further letters cannot
		// send it. The coordinator still refuses a delivery that is no longer a dead letter.
		const settled = new Set<string>();
		const replies: Promise<Reply | undefined>[] = [];
		for (const [i, preview] of previews.entries()) {
			replies.push(
				preview instanceof Problem
					? Promise.resolve(undefined)
					: post(rows[i], {
							reason: reason.trim(),
							revision: settled.has(rows[i].xid) ? undefined : (preview.revision ?? undefined),
						}),
			);
			// Deliveries with the same key must be replayed in order.
			const reply = letters && (await replies[i]);
			if (reply && !(reply instanceof Problem)) settled.add(rows[i].xid);
		}
		setResults(await Promise.all(replies));
		setBusy(false);
	};
	const changed = rows.filter((_, i) => results?.[i] instanceof Problem && results[i].code === 'changed');
	const previewChanged = () => {
		setRows(changed);
		setDryRun(undefined);
		setResults(undefined);
	};
	const close = () => onClose(!!results || rows !== checked);
	const heading = results ? t('outcome') : t('plan');
	return (
		<Frame
			title={t(letters ? 'select.letters.title' : 'select.title', { n: rows.length })}
			busy={busy}
			onSubmit={() => void apply()}
			onClose={close}
		>
			<ActionChoice
				action={action}
				actions={letters ? ['replay', 'give-up'] : undefined}
				disabled={busy || !!results}
				onChange={setAction}
			/>
			<p class="quiet">{t(`act.${action}.explain` as Key)}</p>
			<div class="field" aria-live="polite">
				<Table label={heading} heads={[t('transaction'), heading]}>
					{rows.map((tx, i) => (
						<tr key={idOf(tx)}>
							<TxCell tx={tx}>
								{tx.branch && (
									<small class="below wrap">
										{t('delivery')} {tx.branch} → {tx.resource}
									</small>
								)}
							</TxCell>
							<ReplyCell row={tx} action={action} reply={results?.[i] ?? previews[i]} applied={!!results?.[i]} />
						</tr>
					))}
				</Table>
			</div>
			<div class="foot">
				{results ? (
					<p class="buttons">
						{changed.length > 0 && (
							<button type="button" onClick={previewChanged}>
								{t('look.again')}
							</button>
						)}
						<button type="button" class="primary" onClick={close}>
							{t('close')}
						</button>
					</p>
				) : (
					<>
						<Reason value={reason} onInput={setReason} focus={false} />
						<Buttons
							verb={t('bulk.verb', { verb: word('act', action), n: eligible })}
							danger={!['retry', 'replay', 'resume'].includes(action)}
							busy={busy}
							ready={ready}
							onClose={close}
						/>
					</>
				)}
			</div>
		</Frame>
	);
}
