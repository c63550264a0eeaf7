/** Calls of overloaded functions and methods with one mistake each, and what the compiler must say about it. */

export const preamble = `
  import { holdfast } from 'holdfast'
  import { Consume } from 'holdfast/nestjs'
  import { lossless as codec } from 'holdfast/codecs'
  import { top } from 'holdfast/compute'
  import { barrier, configuration, consensus, dottedVersion, election, lock, readWriteLock, semaphore } from 'holdfast/coordination'
  import { aggregate, cache, dht, keyspace, searchIndex, sessions, store } from 'holdfast/data'
  import { redis } from 'holdfast/drivers/redis'
  import { s3 } from 'holdfast/drivers/s3'
  import { sqlite } from 'holdfast/drivers/sqlite'
  import { postgres } from 'holdfast/drivers/postgres'
  import { type Flow, job, workflow } from 'holdfast/jobs'
  import { outbox, queue, topic, transactionalMessage } from 'holdfast/messaging'
  import { client, procedure, service, upstream } from 'holdfast/services'
  import { branch, idempotency, participant, remoteBranch, saga, tcc, threePhaseCommit, twoPhaseCommit } from 'holdfast/transactions'
  import type { Pool, PoolClient } from 'pg'
  import { z } from 'zod'
  type Order = { sku: string }
  declare const pool: Pool, tx: PoolClient, order: Order, valid: never
  declare const flow: Flow<{ paid: number }, { ask: number }, Order>
  const node = holdfast({ namespace: 'shop' })
  const schema = z.object({ sku: z.string() })
  const converting = z.string().transform(Number)
  const database = postgres(pool)
  const remote = remoteBranch<Order, number>('http://127.0.0.1/reserve')
  const load = async (sku: string) => ({ sku })
  const run = async () => 1
  const items = () => [order]
  const orders = queue<Order>(node, 'a')
  const aSaga = saga<Order>(node, 'a', { version: 1 })
  const aTcc = tcc<Order>(node, 'a', { version: 1 })
  const aCommit = twoPhaseCommit<Order>(node, 'a', { version: 1 })
`

const missing = (name: string) => new RegExp(`Property '${name}' is missing`)
const unknown = (name: string) => new RegExp(`'${name}' does not exist`)
const wrong = (given: string, wanted: string) =>
  new RegExp(`'${given}' is not assignable to (parameter of )?type '${wanted}`)
const notNumber = wrong('string', 'number')
const notString = wrong('number', 'string')

export const mistakes: readonly (readonly [call: string, message: RegExp])[] = [
  ["holdfast({ namespace: 'a', otherwize: database })", unknown('otherwize')],
  ["cache(node, 'a', { load })", missing('freshMs')],
  ["cache(node, 'a', { load, ttlMs: 1 })", missing('freshMs')],
  ["cache(node, 'a', { loadAll: async () => new Map([[1, 1]]) })", missing('freshMs')],
  ["cache(node, 'a', { freshMs: 1, loadAll: async () => [1] })", /ReadonlyMap/],
  [
    "cache(node, 'a', { freshMs: 1, schema, loadAll: async () => new Map([[1, { sku: 1 }]]) })",
    notString,
  ],
  ["cache<Order>(node, 'a', { load })", missing('freshMs')],
  ["cache(node, 'a', { load: async () => '1', schema: converting })", missing('freshMs')],
  ["cache(node, 'a', { load, freshMs: 1, stale: 1 })", unknown('stale')],
  [
    "cache(node, 'a', { freshMs: 1, load: (sku: string) => sku.length })",
    wrong('number', 'Promise'),
  ],
  ["cache(node, 'a', { freshMs: 1, load: async (id: number) => id })", notNumber],
  ["cache(node, 'a', { freshMs: 1, schema, load: async () => ({ sku: 1 }) })", notString],
  ["lock(node, 'a', { ttl: 1 })", unknown('ttl')],
  ["lock(node, 'a', { fence: false, holdMaxMs: '1' })", notNumber],
  ['lock(node, 1)', notString],
  ["configuration<Order>(node, 'a', {})", missing('initial')],
  ["configuration(node, 'a', { schema })", missing('initial')],
  ["consensus<Order>(node, 'a', {})", missing('protocol')],
  ['dottedVersion(1, valid)', notString],
  ["top<string>('3')", notNumber],
  ["aggregate(node, 'a', { apply: (sum: number, _: Order) => sum })", missing('initial')],
  ["dht<Order>(node, 'a', { copies: '3' })", notNumber],
  [
    "keyspace(node, 'a', { schema, consistency: valid, members: valid, copies: 3 })",
    missing('folder'),
  ],
  ["searchIndex<Order>(node, 'a', {})", missing('fields')],
  ["sessions<Order>(node, 'a', {})", missing('idleMs')],
  ["sessions<Order>(node, 'a', { idleMs: '1', version: '1' })", notNumber],
  ["store<Order>(node, 'a', { version: '1' })", notNumber],
  ["store(node, 'a', { schema: converting, verison: 1 })", unknown('verison')],
  ["store<Order>(node, 'a').update('k', () => ({ sku: 1 }))", notString],
  ["redis('redis://127.0.0.1', { migrat: false })", unknown('migrat')],
  ["s3('s3://a', { buket: 'a' })", unknown('buket')],
  ["sqlite('a.db', { migrat: false })", unknown('migrat')],
  ["job(node, 'a').pause({ forr: 1 })", unknown('forr')],
  ["workflow(node, 'a', { schema, timeout: 1 }, async ({ sku }) => sku)", unknown('timeout')],
  ["workflow(node, 'a', { schema, signals: { paid: schema }, version: '1' }, run)", notNumber],
  ["workflow(node, 'a', { schema }, async (input: { sku: number }) => input)", notNumber],
  [
    "workflow(node, 'a', { signals: { paid: schema } }, async (_: Order, flow: Flow<{ paid: { sku: number } }>) => 1)",
    notNumber,
  ],
  ["workflow(node, 'a', {}, run).resume(1)", notString],
  ["flow.waitForSignal('payed', { timeoutMs: 1 })", wrong('"payed"', '"paid"')],
  ["flow.waitForSignal('paid', { timeoutMs: '1' })", notNumber],
  ["flow.waitForRequest('ask', { timeout: 1 })", unknown('timeout')],
  ["flow.waitForAny('a', { signals: ['paid'], timeoutMs: '1' })", notNumber],
  ['flow.continueAsNew({ sku: 1 })', notString],
  ["outbox(node, 'a').send(tx, orders, order, { delay: 1 })", unknown('delay')],
  ["outbox(node, 'a').send(tx, orders, { sku: 1 })", notString],
  ["outbox(node, 'a').send(tx, remote, { sku: 1 })", notString],
  ["outbox(node, 'a').sendWith([], remote, { sku: 1 })", notString],
  ["queue(node, 'a', { schema, verison: 1 })", unknown('verison')],
  ["queue<Order>(node, 'a', { version: '1' })", notNumber],
  ["topic<Order>(node, 'a', { partition: 1 })", unknown('partition')],
  ["topic(node, 'a', { schema, partitions: '1', version: '1' })", notNumber],
  ["transactionalMessage(node, 'a', {})", missing('to')],
  ["Consume(orders, { concurrency: '1' })", notNumber],
  ["Consume('a', { concurency: 1 })", unknown('concurency')],
  ['procedure<Order, number>({ idempotant: true })', unknown('idempotant')],
  ['procedure({ input: schema, idempotant: true })', unknown('idempotant')],
  ["service('a', { procedures: { get: procedure<Order>() }, version: '1' })", notNumber],
  ["branch(node, 'a', { database, run, compensat: run })", unknown('compensat')],
  ["branch(node, 'a', { run })", missing('database')],
  ["idempotency(node, 'a', { codec })", missing('ttlMs')],
  ["idempotency(node, 'a', { ttlMs: 1 }).run('id', order, () => 1)", wrong('number', 'Promise')],
  ["participant(node, 'a', { retain: 1 })", unknown('retain')],
  ["participant(node, 'a').apply(tx, 1, run)", notString],
  ["participant(node, 'a').apply(tx, 'id', () => 1)", wrong('number', 'Promise')],
  ["saga(node, 'a', { input: schema, codec, timeout: 1 })", unknown('timeout')],
  ["aSaga.step('a', { run, compensat: run })", unknown('compensat')],
  ["aSaga.step('a', { compensate: run })", missing('run')],
  ["aSaga.step('a', { run: ({ sku }) => sku, timeoutMs: '1' })", notNumber],
  ["aSaga.step('a', { run: (input: { sku: number }) => input })", notNumber],
  ["aSaga.step('a', { remote, timeout: 1 })", unknown('timeout')],
  ["aSaga.step('a', { remote, input: () => ({ sku: 1 }) })", notString],
  ["aSaga.step('a', { remote: remoteBranch<number>('') })", missing('input')],
  ["aSaga.step('a', { saga: aSaga, inputs: () => order })", unknown('inputs')],
  ["aSaga.each('a', { items, run, compensat: run })", unknown('compensat')],
  ["aSaga.step('a', { run, remote })", /'(run|remote)'|type 'undefined'/],
  [
    "aSaga.each('a', { items, run: (_: { sku: number }) => 1, compensate: (_: { sku: number }) => 1 })",
    notNumber,
  ],
  ["participant(node, 'a').undo(tx, 'id', () => 1)", wrong('number', 'Promise')],
  ["aSaga.each('a', { remote })", missing('items')],
  ['aSaga.run(order, { id: 1 })', notString],
  ["aSaga.wait('id', { untill: 'decided' })", unknown('untill')],
  ["tcc(node, 'a', { input: schema, timeout: 1 })", unknown('timeout')],
  ["aTcc.step('a', { try: run, confirm: run })", missing('cancel')],
  [
    "aTcc.step('a', { try: (_: { sku: number }) => 1, confirm: (_: { sku: number }) => 1, cancel: run })",
    notNumber,
  ],
  ["aTcc.step('a', { remote, timeout: 1 })", unknown('timeout')],
  ["aTcc.each('a', { items, try: run, confirm: run })", missing('cancel')],
  ["aTcc.each('a', { remote })", missing('items')],
  ["twoPhaseCommit(node, 'a', { input: schema, timeout: 1 })", unknown('timeout')],
  ["aCommit.step('a', { run })", missing('database')],
  ["aCommit.step('a', { remote, timeout: 1 })", unknown('timeout')],
  ["threePhaseCommit<Order>(node, 'a', { version: 1 })", missing('network')],
]
