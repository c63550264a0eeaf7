/**
 * What users do with queues, on RabbitMQ: ids that take effect once, delays that are taken back, dead letters, and an
 * outbox whose messages change a database once.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { inbox, outbox, queue } from '../../../src/api/messaging.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  rabbitmqServer,
} from '../../../src/api/testing/engines.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { rabbitmq } from '../../../src/drivers/rabbitmq/driver.ts'
import { type HoldfastOptions, holdfast } from '../../../src/node/index.ts'
import { userDatabase } from '../../scenarios/user-database.sim.ts'

const engineSuite = engineSuiteWith(describe)
const patience = { timeout: 60_000, interval: 50 }
const pauseMs = (durationMs: number) => new Promise((resolve) => setTimeout(resolve, durationMs))

function suite(engine: 'rabbitmq' | 'rabbitmq4'): void {
  let server: EngineServer
  const namespace = `messaging-${Date.now()}`
  beforeAll(async () => {
    server = await rabbitmqServer({ engine })
  })
  afterAll(() => server.stop())

  function open(url: string, more: Partial<HoldfastOptions> = {}): HoldfastNode {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-rabbitmq-'))
    const records = sqlite(join(folder, 'records.db'))
    const node = holdfast({ namespace, queues: rabbitmq(url), otherwise: records, ...more })
    onTestFinished(async () => {
      await node.stop()
      rmSync(folder, { recursive: true, force: true })
    })
    return node
  }

  test('a wrong password is a mistake in the set-up, by name', async () => {
    const url = new URL(server.url)
    url.username = 'guest'
    url.password = 'wrong'
    await expect(queue(open(url.href, { observe: [] }), 'orders').send(1)).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringContaining('check the user and the password'),
    })
  })

  test('QU-6, QD-3, DL-1: an id takes effect once, a reminder is taken back, a refusal is a dead letter', async () => {
    const events: object[] = []
    const event = (name: string, fields?: object) => void events.push({ name, ...fields })
    const node = open(server.url, { observe: [{ event }] })
    const orders = queue<{ sku: string }>(node, 'orders')
    const handled: string[] = []
    let isRepaired = false
    orders.consume(
      ({ sku }) => (sku === '' && !isRepaired ? refuse('no sku') : void handled.push(sku)),
      { concurrency: 4 },
    )
    await node.start()
    expect(events).toContainEqual({
      name: 'queuesComposed',
      added: 'onceRemembered, onceWhileWaiting, cancel',
      writes: 3,
    })
    await orders.send({ sku: 'later' }, { id: 'later', delayMs: 1_500 })
    await orders.send({ sku: 'soap' }, { id: 'order-1' })
    await orders.send({ sku: 'soap' }, { id: 'order-1' })
    await orders.send({ sku: '' }, { id: 'order-2' })
    expect(await orders.cancel('later')).toBe(true)
    await expect.poll(async () => (await orders.stats()).dead, patience).toBe(1)
    const letters: object[] = []
    for await (const letter of orders.deadLetters()) letters.push(letter)
    expect(letters).toMatchObject([{ id: 'order-2', payload: { sku: '' }, reason: 'no sku' }])
    isRepaired = true
    expect(await orders.redrive('all')).toBe(1)
    await pauseMs(2_000)
    expect(handled.toSorted()).toEqual(['', 'soap'])
    await expect(orders.send({ sku: 'a' }, { key: 'customer-1' })).rejects.toThrow('orderByKey')
  })

  test('OB-4, IB-1: what is committed changes the other side once, though connections are cut', async () => {
    await using proxy = await cutter(server.url)
    const database = userDatabase()
    database.exec('CREATE TABLE invoice (item INTEGER)')
    const node = open(proxy.url, { database: sqlite(database as never), observe: [] })
    const orders = queue<number>(node, 'invoices')
    const mail = outbox(node, 'mail')
    const billed = inbox(node, 'billing')
    orders.consume(
      (item, { id, attempt }) => {
        database.transact((tx) => {
          if (billed.first(tx, id)) tx.prepare('INSERT INTO invoice VALUES (?)').all(item as never)
        })
        if (attempt === 1 && item % 5 === 0) throw new Error('it could not say that it is done')
      },
      { concurrency: 8, backoff: { baseMs: 100, capMs: 1_000 } },
    )
    await node.start()
    const count = 60
    for (let item = 0; item < count; item++) {
      database.transact((tx) => mail.send(tx, orders, item))
      if (item % 15 === 10) proxy.reset()
      await pauseMs(20)
    }
    const invoices = () => database.prepare('SELECT item FROM invoice ORDER BY item').all()
    await expect.poll(() => invoices().length, patience).toBe(count)
    await pauseMs(1_000)
    expect(invoices()).toEqual(Array.from({ length: count }, (_, item) => ({ item })))
  })
}

engineSuite('rabbitmq', 'messaging on RabbitMQ', () => suite('rabbitmq'))
engineSuite('rabbitmq4', 'messaging on RabbitMQ 4', () => suite('rabbitmq4'))
