// The saga of ../README.md.
import { defineSaga, RefusedError, type StepCall } from 'treaty';

interface Cart {
	note: string;
	bank: string;
	extra: string[];
	timeout: number;
}

export function orderSaga<Connection>(recordEffect: (connection: Connection, gid: string, op: string, note: string) => Promise<unknown>) {
	return defineSaga<Connection, Cart>({ name: 'order', version: 2 }, async (saga, cart) => {
		const work = (name: string) => async (connection: Connection, { xid, key, result = null }: StepCall & { result?: unknown }) => {
			await recordEffect(connection, xid, name, cart.note);
			if (name === 'nested') await saga.sleep('inside', 0);
			const response = await fetch(cart.bank, { method: 'POST', body: JSON.stringify({ name, key, result }) });
			const answer = (await response.json()) as object;
			if ('refuse' in answer) throw new RefusedError('NoMoney', 'too little');
			if ('fail' in answer) throw new Error('the bank is down');
			return answer;
		};
		const undoable = (name: string) => saga.step(name, work(name), { undo: work(`undo ${name}`) });

		const seat = await undoable('reserve');
		for (const name of cart.extra) await saga.step(name, work(name));
		let caught = '';
		try {
			await undoable('voucher');
		} catch (error) {
			// Nothing but a refusal may get here.
			const { code = '', message } = error as RefusedError;
			caught = `${code}: ${message}`;
			await undoable('charge');
		}
		await saga.sleep('cool-off', 10);
		const answer = await saga.wait('confirmed', { timeoutMs: cart.timeout });
		await saga.step('ship', work('ship'), { pointOfNoReturn: true });
		await saga.step('mail', work('mail'));
		return { seat, answer, version: saga.version, caught };
	});
}
