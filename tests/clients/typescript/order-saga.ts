// The saga of ../README.md.
import { setTimeout } from 'node:timers/promises';
import { defineSaga, RefusedError, type SagaFunction, type StepCall } from 'treaty';

interface Item {
	name: string;
	argument?: string;
	undo?: boolean;
	harmless?: boolean;
	timeout_ms?: number;
	max_attempts?: number;
	wait?: boolean;
	amount?: boolean;
	catch?: boolean;
	together?: Item[];
	replay?: object;
	pivot?: true;
	bug?: string;
	race?: Item;
}

interface Cart {
	script?: Item[];
	note: string;
	bank: string;
	extra: string[];
	timeout: number;
	deaf?: boolean;
}

export function orderSaga<Connection>(
	recordEffect: (connection: Connection, gid: string, op: string, note: string) => Promise<unknown>,
) {
	const order: SagaFunction<Connection> = defineSaga<Connection, Cart>(
		{ name: 'order', version: 2 },
		async (saga, cart) => {
			const work =
				(name: string) =>
				async (
					connection: Connection,
					{ xid, key, result = null, signal }: StepCall & { result?: unknown; signal?: AbortSignal },
				) => {
					await recordEffect(connection, xid, name, cart.note);
					if (name === 'nested') await saga.sleep('inside', 0);
					const response = await fetch(cart.bank, {
						method: 'POST',
						body: JSON.stringify({ name, key, result }),
						signal: cart.deaf ? undefined : signal,
					});
					const answer = (await response.json()) as object;
					if ('refuse' in answer) throw new RefusedError('NoMoney', 'too little');
					if ('fail' in answer) throw new Error('the bank is down');
					return answer;
				};
			const undoable = (name: string) => saga.step(name, work(name), { undo: work(`undo ${name}`) });
			const perform = async (item: Item): Promise<unknown> => {
				const { name, argument, timeout_ms: timeoutMs, max_attempts: maxAttempts } = item;
				const label = `${name} ${argument ?? ''}`.trim();
				const kind = item.undo ? { undo: work(`undo ${label}`) } : { harmless: item.harmless ?? false };
				if (item.bug) throw new RangeError(item.bug);
				if (item.race) return (await Promise.race([perform(item.race), setTimeout(200)])) ?? undoable(name);
				try {
					if (item.pivot) return await saga.step(name, work(label), { pointOfNoReturn: true, maxAttempts });
					if (item.together) return await Promise.all(item.together.map(perform));
					if (item.replay) return await order.replay(item.replay);
					if (item.amount) {
						const { amount } = (await saga.wait(name, { timeoutMs: timeoutMs ?? 0 })) as { amount: number };
						return Number(amount.toFixed());
					}
					if (item.wait) return await saga.wait(name, { timeoutMs: timeoutMs ?? 0, undo: kind.undo });
					return await saga.step(name, work(label), { ...kind, argument, timeoutMs, maxAttempts });
				} catch (error) {
					if (!item.catch) throw error;
					return `${(error as RefusedError).code ?? ''}: ${(error as Error).message}`;
				}
			};

			if (cart.script) {
				const results = [];
				for (const item of cart.script) results.push(await perform(item));
				return results;
			}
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
		},
	);
	return order;
}
