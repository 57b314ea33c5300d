// MikroORM 6 beside version 7. An npm alias would not do, because its driver needs its own core as a peer.
// Its check of versions looks in the working directory, where it would find version 7's driver.
process.env.MIKRO_ORM_ALLOW_VERSION_MISMATCH = '1';

export * from '@mikro-orm/postgresql';
