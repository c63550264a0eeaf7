/**
 * Compiled by `types.long.test.ts`: `ormDatabase` gives `beginIn` the transactions of each ORM, with their own types.
 */
import type { EntityManager } from '@mikro-orm/postgresql'
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder'
import postgres from '@prisma/orm-postgres/runtime'
import type { Job } from 'holdfast/jobs'
import { ormDatabase } from 'holdfast/transactions'
import type { Kysely } from 'kysely'

declare const mail: Job<string>
declare const em: EntityManager
declare const kysely: Kysely<{ items: { id: string } }>
const requiredCapabilities = [...postgres15, ...postgresDriver] as const
const contract = defineContract({ requiredCapabilities }, () => ({ models: {} }))
const prisma = postgres({ contract, url: 'postgres://localhost/shop' })

ormDatabase(em).transaction((tx) => mail.beginIn(tx, 'a').then(() => tx.getKysely()))
ormDatabase(kysely).transaction((tx) => mail.beginIn(tx, 'a').then(() => tx.selectFrom('items')))
ormDatabase(prisma).transaction((tx) =>
  mail.beginIn(tx, 'a').then(() => tx.invalidated),
) satisfies Promise<boolean>
