// The stock's part in the checkout saga: it takes the goods, or puts them back.
import { Barrier, participant, RefusedError } from 'treaty';

export async function pickStep(pool) {
	const barrier = Barrier.postgresql(pool);
	await barrier.createTable();
	return participant(barrier, {
		async action(db, { item, quantity }) {
			const [stock] = (await db.query(
				'UPDATE stock SET quantity = quantity - $1 WHERE item = $2 AND $1 BETWEEN 1 AND quantity RETURNING price', [quantity, item])).rows;
			if (!stock) throw new RefusedError('OutOfStock', 'out of stock');
			return { amount: stock.price * quantity };
		},
		async compensate(db, { item, quantity }) {
			await db.query('UPDATE stock SET quantity = quantity + $1 WHERE item = $2', [quantity, item]);
		},
	});
}
