// The shop's front: Hono with Drizzle on postgres.js. It handles no lock conflict itself, and uses the default retries.
import { serve } from '@hono/node-server';
import { and, eq, gt, sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/postgres-js';
import { Hono } from 'hono';
import { HTTPException } from 'hono/http-exception';
import postgres from 'postgres';
import { hookPostgres, Treaty, web, xidFetch } from 'treaty';
import { orders, products } from './schema.js';

const { DATABASE_URL, PORT, WALLET_URL } = process.env;
const db = drizzle({ client: hookPostgres(postgres(DATABASE_URL)) });
const treaty = new Treaty({ application: 'store' });
const call = xidFetch([WALLET_URL]);
const app = new Hono().use(web.publicRoute());

app.post('/orders', async (c) => {
	const { buyer, productId } = await c.req.json();
	const placed = await treaty.retry('checkout', async () => {
		const order = await db.transaction(async (tx) => {
			const [product] = await tx
				.update(products)
				.set({ stock: sql`${products.stock} - 1` })
				.where(and(eq(products.id, productId), gt(products.stock, 0)))
				.returning();
			if (!product) throw new HTTPException(409, { message: 'sold out' });
			const [created] = await tx.insert(orders).values({ buyer, productId, total: product.price }).returning();
			return created;
		});
		const paid = await call(`${WALLET_URL}/internal/payments`, {
			method: 'POST',
			headers: { 'Content-Type': 'application/json', 'Idempotency-Key': 'payment' },
			body: JSON.stringify({ account_id: buyer, order_id: order.id, amount: order.total }),
		});
		if (paid.status === 402) throw new HTTPException(402, { message: 'declined' });
		if (!paid.ok) throw new Error(`the wallet answered ${paid.status}`);
		return order;
	});
	return c.json(placed, 201);
});

serve({ fetch: app.fetch, port: Number(PORT), hostname: '127.0.0.1' });
