import { defineSaga, RefusedError, web } from 'treaty';
import { barrier, record } from '../../shared.js';

const trip = defineSaga({ name: 'trip' }, async (saga, { refuse }) => {
	await saga.step('book', async (db) => void (await record(db, saga.xid, 'book')), { undo: (db) => record(db, saga.xid, 'unbook') });
	await saga.step('pay', async (db) => {
		if (refuse) throw new RefusedError('NoMoney');
		await record(db, saga.xid, 'pay');
	});
});

export const POST = web.saga(trip, barrier);
