/** The outbox and its relatives in the user's database: clocks, drivers, outages and cleanups beside open transactions. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { setTimeout } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { job } from 'holdfast/jobs'
import { inbox, outbox, queue } from 'holdfast/messaging'
import { engineSuiteWith, redisServer } from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../../../src/core/runtime/nodejs/node-runtime.ts'
import { join } from '../../../../../src/core/sql/join/join.ts'
import {
  deleteOrRenewRows,
  workflowStepSchema,
} from '../../../../../src/features/jobs/workflow/transactions/step-table.ts'
import {
  halfMessageTables,
  resolveLocalOutcome,
} from '../../../../../src/features/messaging/transactional-message/commit-marker.ts'
import {
  deleteExpiredResponses,
  responseTables,
} from '../../../../../src/features/transactions/idempotency/response-table.ts'
import { freePort } from '../../../../../src/testing/engines/ports.ts'
import { range } from '../helpers.ts'
import { connect, drivers, newNamespace, nodeOn, serverOf } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function nodeWith(options) {
  const node = holdfast({ namespace: newNamespace(), observe: [], ...options })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  return node
}

function runtimeBehindBy(behindMs: number) {
  const runtime = nodeRuntime()
  onTestFinished(() => runtime.close())
  const clock = { ...runtime.clock, wallMs: () => runtime.clock.wallMs() - behindMs }
  return { ...runtime, clock }
}

for (const engine of ['postgres', 'mariadb', 'mysql']) {
  engineSuite(engine, `the outbox on ${engine}`, () => {
    const server = serverOf(engine)
    async function commit(work) {
      const tx = await connect(engine, server.url)
      await tx.query('BEGIN')
      const result = await work(tx)
      await tx.query('COMMIT')
      return result
    }

    test('a sender whose clock is behind loses neither a message under a cancelled id nor a delay', async () => {
      const otherwise = drivers[engine](server.url)
      const sender = nodeWith({ otherwise, runtime: runtimeBehindBy(3_600_000) })
      const [orders, mail] = [queue(sender, 'orders'), outbox(sender, 'mail')]
      await mail.redrive('all')
      await orders.send('old', { id: 'a', delayMs: 86_400_000 })
      expect(await orders.cancel('a')).toBe(true)
      await commit(async (tx) => {
        await mail.send(tx, orders, 'new', { id: 'a' })
        await mail.send(tx, orders, 'later', { delayMs: 1_800_000 })
      })

      const relay = nodeOn(engine, server.url, sender.namespace).node
      queue(relay, 'orders')
      outbox(relay, 'mail')
      await relay.start()
      await expect.poll(() => orders.stats()).toMatchObject({ waiting: 2, delayed: 1 })
    })

    test('a worker relays the jobs of a sender that has two drivers for their database', async () => {
      const [database, otherwise] = range(2).map(() => drivers[engine](server.url))
      const sender = nodeWith({ database, otherwise })
      const { id } = await commit((tx) => job(sender, 'mail').beginIn(tx, 1))
      const worker = nodeOn(engine, server.url, sender.namespace).node
      const mail = job(worker, 'mail')
      mail.consume(() => 'sent')
      await worker.start()
      await expect.poll(() => mail.find(id)).toMatchObject({ result: 'sent' })
    })

    test('an idle worker stops without waiting for drainMs', async () => {
      const node = nodeWith({ otherwise: drivers[engine](server.url) })
      job(node, 'mail').consume(() => {})
      await node.start()
      await expect(node.stop({ drainMs: 3_600_000 })).resolves.toBeUndefined()
    })

    test("a sender with two drivers of one engine is refused while the jobs' driver is down", async () => {
      const down = Object.assign(new URL(server.url), { port: await freePort() })
      const [database, otherwise] = [server.url, down.href].map((url) => drivers[engine](url))
      const mail = job(nodeWith({ database, otherwise }), 'mail')
      await expect(commit((tx) => mail.beginIn(tx, 1))).rejects.toMatchObject({
        outcome: 'not-applied',
      })
    })

    test('a worker leaves the jobs of a sender that stores them on another engine', async () => {
      const folder = mkdtempSync(`${tmpdir()}/holdfast-outbox-`)
      onTestFinished(() => rmSync(folder, { recursive: true }))
      const otherwise = drivers.sqlite(`${folder}/jobs.db`)
      const sender = nodeWith({ database: drivers[engine](server.url), otherwise })
      const mail = job(sender, 'mail')
      const { id } = await commit((tx) => mail.beginIn(tx, 1))
      const worker = nodeOn(engine, server.url, sender.namespace).node
      job(worker, 'mail')
      await worker.start()
      await setTimeout(1_000)
      await sender.start()
      expect(await mail.find(id)).toMatchObject({ status: 'waiting' })
    })

    test("an inbox's cleanup does not wait for an open transaction", async () => {
      const { node } = nodeOn(engine, server.url)
      const database = await node.port('database')
      const count = async (): Promise<number> => {
        const text = 'SELECT id FROM holdfast_inbox WHERE inbox = ?'
        return (await database.run({ text, values: [`${node.namespace}/billed`] })).rows.length
      }
      const billed = inbox(node, 'billed')
      await node.start()
      await commit(async (tx) => {
        for (const index of range(40)) await billed.first(tx, `ölds-${index}`)
        await tx.query('UPDATE holdfast_inbox SET at = 1')
        await billed.first(tx, 'recent')
      })
      const open = await connect(engine, server.url)
      await open.query('BEGIN')
      await billed.first(open, 'open')

      const next = nodeOn(engine, server.url, node.namespace).node
      inbox(next, 'billed')
      await next.start()
      await expect.poll(count, { timeout: 30_000 }).toBe(1)
      await open.query('ROLLBACK')
    })

    test("a check-back's cleanup does not wait for the transaction of another message", async () => {
      const database = await nodeOn(engine, server.url).node.port('database')
      const open = await connect(engine, server.url)
      for (const statement of halfMessageTables[database.dialect]) await open.query(statement)
      const insert = 'INSERT INTO holdfast_half_message (sender, half, outcome, at) VALUES'
      await open.query(`${insert} ('s', 'a', 'rolled-back', 1), ('s', 'b', 'committed', 1)`)
      await open.query('BEGIN')
      await open.query(`${insert} ('s', 'c', 'committed', 1)`)
      await resolveLocalOutcome(database, { sender: 's', half: 'd' }, 2e12)
      await open.query('COMMIT')
      const text = 'SELECT half FROM holdfast_half_message ORDER BY half'
      const { rows } = await database.run({ text, values: [] })
      expect(rows.map(({ half }) => String(half))).toEqual(['b', 'c', 'd'])
    }, 30_000)

    test('the cleanups of steps and responses change their own rows beside an open transaction', async () => {
      const database = await nodeOn(engine, server.url).node.port('database')
      const { dialect } = database
      const open = await connect(engine, server.url)
      for (const statement of [...workflowStepSchema.baseline[dialect], ...responseTables[dialect]])
        await open.query(statement)
      async function insert(id: string, atMs: number) {
        await open.query(`INSERT INTO holdfast_workflow_step VALUES ('s', '${id}', 'r', 0, '', 1)`)
        await open.query(`INSERT INTO holdfast_answer VALUES ('${id}', 'r', '', ${atMs})`)
      }
      const old = range(600).map((index) => `ä${index}`)
      await open.query('BEGIN')
      for (const id of old) await insert(id, 1)
      await insert('kept', 9)
      await open.query('COMMIT')
      await open.query('BEGIN')
      await insert('open', 6)

      await deleteExpiredResponses(database, 5)
      await commit((tx) =>
        join(tx, function* () {
          yield* deleteOrRenewRows(dialect, 's', old)
          yield* deleteOrRenewRows(dialect, 's', ['kept'], 7)
        }),
      )
      await open.query('COMMIT')
      const times = async (text: string) =>
        (await database.run({ text, values: [] })).rows.map(({ ms }) => Number(ms))
      expect(await times('SELECT at_ms AS ms FROM holdfast_workflow_step ORDER BY id')).toEqual([
        7, 1,
      ])
      expect(await times('SELECT forget_at AS ms FROM holdfast_answer ORDER BY id')).toEqual([9, 6])
    }, 45_000)

    if (engine !== 'postgres') return

    test('a NUL in an id is refused, and the transaction stays usable', async () => {
      const { node } = nodeOn(engine, server.url)
      const [orders, mail] = [queue(node, 'orders'), outbox(node, 'mail')]
      await node.start()
      await commit(async (tx) => {
        await expect(mail.send(tx, orders, 1, { id: 'a\0' })).rejects.toThrow('NUL')
        await mail.send(tx, orders, 2)
      })
      await expect.poll(() => orders.stats()).toMatchObject({ waiting: 1 })
    })

    test("a node that is never started writes to the outbox while the jobs' engine is down", async () => {
      const redis = await redisServer()
      onTestFinished(() => redis.stop())
      const options = () => ({
        database: drivers.postgres(server.url),
        otherwise: drivers.redis(redis.url),
      })
      await redis.kill()
      const sender = nodeWith(options())
      const { id } = await commit((tx) => job(sender, 'mail').beginIn(tx, 1))
      await redis.restart()
      const worker = nodeWith({ ...options(), namespace: sender.namespace })
      const mail = job(worker, 'mail')
      await worker.start()
      expect(await mail.find(id)).toMatchObject({ status: 'waiting' })
    })
  })
}
