/**
 * A service on MariaDB or MySQL, for tests. It stops when the test ends.
 */
import { createPool, type PoolOptions } from 'mysql2/promise'
import { expect, onTestFinished, vi } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { job } from '../../../src/api/jobs.ts'
import { outbox, queue, topic } from '../../../src/api/messaging.ts'
import { holdfast } from '../../../src/index.ts'
import { driverOn, type MysqlEngine } from './conformance.ts'

export const eventually = (check: () => unknown) =>
  vi.waitFor(check, { timeout: 40_000, interval: 50 })

export function serviceOn(engine: MysqlEngine, uri: string, options: PoolOptions = {}) {
  const pool = createPool({ uri, ...options })
  const events: Record<string, unknown>[] = []
  const driver = driverOn(engine)(pool)
  const observe = [{ event: (name, fields) => void events.push({ name, ...fields }) }]
  const node = holdfast({ namespace: 'shop', otherwise: driver, observe })
  onTestFinished(async () => {
    await node.stop({ drainMs: 1_000 })
    await pool.end().catch(() => {}) // a connection was cut
  })
  const named = (wanted: string) => events.filter(({ name }) => name === wanted)
  return { pool, driver, node, named }
}

export function collect(source, options = {}): unknown[] {
  const got: unknown[] = []
  source.consume((value) => void got.push(value), { concurrency: 1, ...options })
  return got
}

/** Uses a lock, a queue with keys, a topic, an outbox and a job. */
export async function expectAllWork({ node, driver }: ReturnType<typeof serviceOn>): Promise<void> {
  const [orders, news, mail] = [queue(node, 'orders'), topic(node, 'news'), outbox(node, 'mail')]
  const [ordered, read] = [collect(orders), collect(news.group('all'))]
  const echo = job(node, 'echo')
  echo.consume((value) => value, { concurrency: 1 })
  await node.start()
  await (await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')).release()
  const text = `it's \\ "🏔" `
  await orders.send(text, { key: 'k', id: 'one' })
  await driver.transaction((tx) => mail.send(tx, orders, 'by outbox'))
  await news.send(text)
  const { id } = await driver.transaction((tx) => echo.beginIn(tx, text))
  expect(await echo.wait(id)).toMatchObject({ status: 'completed', result: text })
  await eventually(() => expect([ordered, read]).toEqual([[text, 'by outbox'], [text]]))
  await eventually(async () => expect((await news.group('all').stats()).waiting).toBe(0))
}
