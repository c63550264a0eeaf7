/**
 * The table of what joins the user's own transaction, and of drivers that take the user's client, for `public-api.ts`.
 */

import { auditLog, auditLogTables } from '../../src/api/data.ts'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { memcached } from '../../src/api/drivers/memcached.ts'
import { mysql } from '../../src/api/drivers/mysql.ts'
import { nats } from '../../src/api/drivers/nats.ts'
import { logicalDecoding, postgres } from '../../src/api/drivers/postgres.ts'
import { rabbitmq } from '../../src/api/drivers/rabbitmq.ts'
import { fencedCommands, redis, redlock } from '../../src/api/drivers/redis.ts'
import { fencedObject, s3 } from '../../src/api/drivers/s3.ts'
import { sqliteDatabase } from '../../src/api/drivers/sqlite.ts'
import {
  inbox,
  inboxTables,
  outbox,
  outboxTables,
  queue,
  sqlTransaction,
} from '../../src/api/messaging.ts'
import { compareAndSet, ormDatabase, participant } from '../../src/api/transactions.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import type { SyncTransaction } from '../../src/core/ports/transaction.ts'
import { absent, any, clientTls, only, optional, options, text } from './places.ts'
import { letters, type Made, name, row } from './public-api.ts'
import { ofEventSourcing } from './public-event-sourcing.ts'

export interface Connection extends SyncTransaction {
  exec(text: string): void
}

export function ofJoined(node: HoldfastNode, db: Connection): Pick<Made, 'calls' | 'objects'> {
  for (const table of [...inboxTables.sqlite, ...outboxTables.sqlite]) db.exec(table)
  for (const table of auditLogTables.sqlite) db.exec(table)
  const refunds = auditLog(node, 'refunds')
  const mail = outbox(node, 'mail')
  let batched: typeof mail | undefined
  const billed = inbox(node, 'billing')
  const parcels = queue(node, 'parcels')
  /** Whatever is done is undone. */
  const inTransaction =
    (call: (...values: never[]) => unknown) =>
    (...values: never[]): unknown => {
      db.exec('BEGIN')
      try {
        return call(...values)
      } finally {
        db.exec('ROLLBACK')
      }
    }
  const message = { id: optional(text()), key: optional(text()), delayMs: optional(only(0)) }
  db.exec('CREATE TABLE product (id TEXT, version INTEGER, name TEXT)')
  const connect = async () => undefined
  const pool = { query: async () => [[]], connect, getConnection: connect }
  const masters = Array.from({ length: 3 }, () => ({ duplicate: () => ({}) }))
  const objects = { getObject: connect, putObject: connect }
  const holds = participant(node, 'holds')
  const confirm = (tx: Connection, id: string, work: () => unknown): void => {
    holds.apply(db, '__proto__', () => 1)
    holds.confirm(tx, id, work)
  }
  const noted = () => [only(db), text(), only(() => 1)]
  const events = ofEventSourcing(node, db)
  const calls = {
    ...events.calls,
    participant: row(participant, () => [
      only(node),
      name(),
      options({ retainMs: optional(only(5_000)), database: optional(only(undefined)) }),
    ]),
    'participant().apply': row(inTransaction(holds.apply), noted),
    'participant().confirm': row(inTransaction(confirm), noted),
    'participant().undo': row(inTransaction(holds.undo), noted),
    compareAndSet: row(inTransaction(compareAndSet), () => [
      only(db),
      { good: 'product', legal: [], either: ['"__proto__"'] },
      options({ id: { ...text(), either: ['NaN', '-1', '1e300'] }, version: only(1) }),
      only({ name: 'Soap' }),
    ]),
    auditLog: row(auditLog, () => [only(node), name()]),
    'auditLog().append': row(inTransaction(refunds.append), () => [only(db), only({ by: 'ada' })]),
    'auditLog().list': row(refunds.list, () => [letters]),
    'auditLog().verify': row(refunds.verify, () => [
      options({ atLeast: optional(only(undefined)) }),
    ]),
    outbox: row(outbox, () => [
      only(node),
      name(),
      options({ from: optional(only(undefined)), database: optional(only(undefined)) }),
    ]),
    logicalDecoding: row(logicalDecoding, () => [
      only({ ...pool, options: {} }),
      options({ walBytesMax: optional(only(2 ** 20)) }),
    ]),
    'outbox().send': row(inTransaction(mail.send), () => [
      only(db),
      only(parcels),
      any('a'),
      options(message),
    ]),
    'outbox().sendWith': row(
      async (...values: Parameters<typeof mail.sendWith>) => {
        const database = await sqliteDatabase(node, { path: '/batches.db', migrations: [] })
        batched ??= outbox(node, 'batched', { database })
        return batched.sendWith(...values)
      },
      () => [only([{ sql: 'SELECT 1' }]), only(parcels), any('a'), options(message)],
    ),
    'outbox().deadLetters': row(mail.deadLetters, () => [letters]),
    'outbox().discard': row(mail.discard, () => [{ good: ['a'], legal: [], either: ['a list'] }]),
    'outbox().redrive': row(mail.redrive, () => [{ good: 'all', legal: ['a list'] }]),
    inbox: row(inbox, () => [only(node), name(), options({ retainMs: optional(only(60_000)) })]),
    'inbox().first': row(inTransaction(billed.first), () => [only(db), text()]),
    mariadb: row(mariadb, () => [only(pool)]),
    mysql: row(mysql, () => [only(pool)]),
    sqlTransaction: row(sqlTransaction, () => [
      options({ dialect: only('postgres'), query: only(() => []) }),
    ]),
    ormDatabase: row(ormDatabase, () => [only(undefined)]),
    nats: row(nats, () => [
      only({ request() {}, status() {} }),
      options({
        replicas: optional(only(3)),
        streamSizeBytesMax: optional(only(1_000_000)),
        domain: optional(text('hub')),
        format: optional(only('plain')),
      }),
    ]),
    rabbitmq: row(rabbitmq, () => [only('amqp://localhost')]),
    memcached: row(memcached, () => [
      only('cache-1:11211'),
      options({ tls: clientTls, user: absent, password: absent }),
    ]),
    postgres: row(postgres, () => [only(pool), options({ locks: optional(only('advisory')) })]),
    redlock: row(redlock, () => [
      only(masters),
      options({ restartDelayMs: optional(only(60_000)) }),
    ]),
    s3: row(s3, () => [only(objects), options({ bucket: text() })]),
    fencedObject: row(fencedObject, () => [
      only(objects),
      options({ bucket: text(), key: text(), token: only(1n) }),
    ]),
    fencedCommands: row(fencedCommands, () => [
      only({ eval: connect }),
      options({ key: { good: 'fence', legal: [], either: ['"__proto__"'] }, token: only(1n) }),
      only([['GET', 'cart']]),
    ]),
    redis: row(redis, () => [
      only({ duplicate: connect, subscribe: connect }),
      options({ confirmedBy: optional(only(1)) }),
    ]),
  }
  return {
    calls,
    objects: {
      ...events.objects,
      'auditLog()': refunds,
      'outbox()': mail,
      'inbox()': billed,
      'participant()': holds,
    },
  }
}
