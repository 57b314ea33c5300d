/* What a person gives a step of a saga: the answer that it waits for, the result of
 * one that is skipped, or another input. */
import { useState } from 'preact/hooks';
import { Act, ActDialog } from '../dialog';
import { t, word, type Key } from '../i18n';
import { path } from '../lib/api';
import { parseJson, printJson, type Json } from '../lib/json';
import type { Run } from '../lib/types';
import { When } from '../ui';

export type Given = 'complete' | 'refuse' | 'skip' | 'skip-undo' | 'input';

export interface Step {
	what: Given;
	task?: number; /* none: whatever fails */
	step?: string; /* for people */
	input?: Json; /* what it was sent */
}

/* undefined: nothing is given. What is not JSON is thrown. */
function jsonOf(text: string): Json | undefined {
	return text.trim() === '' ? undefined : parseJson(text);
}

/* null: this cannot be ordered yet. */
export function bodyOf({ what, task }: Step, text: string): object | null {
	const about = task === undefined ? {} : { task };
	if (what === 'refuse') return text.trim() ? { ...about, error: text.trim() } : about;
	try {
		const given = jsonOf(text);
		if (given === undefined) return what === 'input' ? null : about;
		return what === 'input' ? { ...about, input: given } : { ...about, result: given };
	} catch {
		return null;
	}
}

export function StepDialog({ xid, given, close }: { xid: string; given: Step; close: (done: boolean) => void }) {
	const { what, task, step } = given;
	const [text, setText] = useState(what === 'input' && given.input !== undefined ? printJson(given.input) : '');
	const body = bodyOf(given, text);
	const verb = word('act', what);
	const label = what === 'refuse' ? 'error.name' : what === 'input' ? 'input' : 'result';
	return (
		<ActDialog
			title={task === undefined ? verb : t('act.of.step', { verb, step: step ?? String(task) })}
			explain={t(`act.${what}.explain` as Key)}
			verb={verb}
			danger={what !== 'complete' && what !== 'input'}
			path={path(['sagas', xid, what === 'input' ? 'forward' : what === 'skip-undo' ? 'skip' : what])}
			body={body}
			extra={
				what !== 'skip-undo' && (
					<label class="field">
						<span>{t(label)}</span>
						{what === 'refuse' ? (
							<input maxLength={255} value={text} onInput={(e) => setText(e.currentTarget.value)} />
						) : (
							<textarea
								class="mono"
								rows={Math.min(Math.max(text.split('\n').length, 3), 12)}
								spellcheck={false}
								value={text}
								onInput={(e) => setText(e.currentTarget.value)}
							/>
						)}
						{body === null && text.trim() !== '' && <span class="quiet">{t('json.wrong')}</span>}
					</label>
				)
			}
			onClose={close}
		/>
	);
}

const SHOWN = 20;

/* The steps that wait for a person or an event, each with its two answers. */
export function Awaited({ run, onGive }: { run: Run; onGive: (step: Step) => void }) {
	const steps = run.path.filter((e) => e.is === 'awaiting');
	if (steps.length === 0) return null;
	return (
		<section class="notice info" aria-labelledby="awaited">
			<h2 id="awaited">{t('awaited')}</h2>
			{steps.slice(0, SHOWN).map(({ task, step, until }) => (
				<p class="next" key={task}>
					<strong>{step}</strong> <span>{t('awaited.until')}</span> <When at={until ?? null} />
					<Act class="primary" onClick={() => onGive({ what: 'complete', task, step })}>
						{t('act.complete')}
					</Act>
					<Act onClick={() => onGive({ what: 'refuse', task, step })}>{t('act.refuse')}</Act>
				</p>
			))}
			{steps.length > SHOWN && <p>{t('awaited.more', { n: steps.length - SHOWN })}</p>}
		</section>
	);
}
