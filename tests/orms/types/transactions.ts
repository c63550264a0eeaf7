/**
 * Compiled by `types.long.test.ts`: the ORMs' own types are accepted without casts.
 */
import type { EntityManager as CoreManager } from '@mikro-orm/core'
import type { EntityManager as SqlManager } from '@mikro-orm/postgresql'
import type { NodePgDatabase } from 'drizzle-orm/node-postgres'
import { type HoldfastNode, holdfast } from 'holdfast'
import { fence, type Held } from 'holdfast/coordination'
import { inbox, outbox, queue, sqlTransaction } from 'holdfast/messaging'
import {
  type IdempotentAttempt,
  ormDatabase,
  participant,
  transaction,
} from 'holdfast/transactions'
import type { Knex } from 'knex'
import type { Kysely } from 'kysely'
import type { TransactionOrKnex } from 'objection'
import type { Sequelize, Transaction as SequelizeTransaction } from 'sequelize'
import type { DataSource, EntityManager, QueryRunner } from 'typeorm'
import type { EntityManager as SqlManager6 } from '../previous/node_modules/@mikro-orm/postgresql/index.js'
import type {
  Prisma,
  PrismaClient,
} from '../previous/node_modules/.prisma-clients/postgres/index.js'

declare const node: HoldfastNode
declare const held: Held
declare const attempt: IdempotentAttempt
const hooked = sqlTransaction({ dialect: 'mysql', query: async () => ({ rows: [], rowCount: 0 }) })

export function joins(
  tx:
    | Prisma.TransactionClient
    | EntityManager
    | QueryRunner
    | Knex.Transaction
    | TransactionOrKnex
    | SequelizeTransaction
    | CoreManager
    | SqlManager
    | SqlManager6
    | typeof hooked,
): [
  Promise<void>,
  Promise<boolean>,
  Promise<void>,
  Promise<void>,
  Promise<number>,
  Promise<number>,
] {
  return [
    outbox(node, 'events').send(tx, queue<string>(node, 'orders'), 'soap'),
    inbox(node, 'seen').first(tx, 'a'),
    held.fence(tx),
    fence(tx, { space: 'shop', name: 'a', token: 1n }),
    attempt.keep(tx, Math.PI),
    participant(node, 'stock').apply(tx, 'a', async () => Math.PI),
  ]
}

declare const prisma: PrismaClient
declare const dataSource: DataSource
declare const knex: Knex
declare const sequelize: Sequelize
declare const em: SqlManager6
declare const kysely: Kysely<{ items: { id: string } }>
declare const drizzle: NodePgDatabase
const isolation = 'serializable'

holdfast({ namespace: 'shop', database: ormDatabase(prisma) })
transaction(node, 'a', { database: ormDatabase(prisma), isolation }).run(async (tx) => {
  joins(tx)
  // @ts-expect-error
  await tx.item.create({ data: { id: 1, units: 1 } })
  return tx.item.count()
}) satisfies Promise<number>
const extended = prisma.$extends({ model: { item: { none: () => 0 } } })
extended.$transaction((tx) => held.fence(tx))
ormDatabase(extended).transaction((tx) => tx.item.none()) satisfies Promise<number>
ormDatabase(dataSource).transaction((tx) => tx) satisfies Promise<EntityManager>
ormDatabase(knex).transaction((tx) => tx.isCompleted()) satisfies Promise<boolean>
ormDatabase(sequelize).transaction((tx) => tx.afterCommit(() => {}))
ormDatabase(em).transaction((tx) => tx.getKnex().schema.hasTable('a')) satisfies Promise<boolean>
ormDatabase(kysely).transaction((tx) => tx.isTransaction) satisfies Promise<true>
ormDatabase(drizzle).transaction((tx) => tx.rollback())

// @ts-expect-error a name is no transaction
inbox(node, 'seen').first('prisma', 'a')
