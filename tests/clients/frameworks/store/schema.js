import { integer, pgTable, serial, text, timestamp } from 'drizzle-orm/pg-core';

export const products = pgTable('products', {
	id: serial().primaryKey(),
	name: text().notNull().unique(),
	price: integer().notNull(),
	stock: integer().notNull(),
	syncedAt: timestamp('synced_at'),
});

export const orders = pgTable('orders', {
	id: serial().primaryKey(),
	buyer: text().notNull(),
	productId: integer('product_id').notNull().references(() => products.id),
	total: integer().notNull(),
	createdAt: timestamp('created_at').notNull().defaultNow(),
});
