/** A test fixture: 20 rows in "a" that are about to move to "b", which has a standby. */
import { expect } from 'vitest'
import { byHash, readWriteSplit, shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'
import { type Connected, connect } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { committed, countIn, numbers } from './moving.ts'

const table = 'CREATE TABLE orders (user_id INT PRIMARY KEY)'
const layout = { tables: { orders: 'user_id' }, placement: byHash({ buckets: 2 }) }

export async function connected({ defer }: Fixture, url: string): Promise<Connected> {
  const database = await connect(url)
  defer(database.close)
  return database
}

export async function movingTo(fixture: Fixture, b: Connected) {
  const { a } = await fixture.databases(['a'], table)
  await a.ask(`INSERT INTO orders SELECT n FROM ${numbers(20)}`)
  await b.ask(table)
  const first = fixture.open({ ...layout, databases: { a } })
  await first.node.start()
  await first.node.stop()

  /** @param replicas of a read-write split on "b". */
  return async function start(replicas: Connected[] = [], primary = b) {
    const events: string[] = []
    const observe = [{ event: (name: string) => void events.push(name) }]
    const node = holdfast({ namespace: 'test', records: sqlite(fixture.records()), observe })
    fixture.defer(() => node.stop())
    const target = replicas[0] ? readWriteSplit(node, 'b', { primary, replicas }) : primary
    const options = { ...layout, databases: { a, b: target }, guard: false, timeoutMs: 2_000 }
    const { resharding } = shards(node, 'orders', options)
    await node.start()
    const input = { databases: ['b'], pauseMaxMs: 10_000 }
    return {
      node,
      events,
      run: (more = {}) => resharding.run({ ...input, ...more }),
      async expectRefused(reason: RegExp): Promise<void> {
        const end = await resharding.run(input)
        expect(end).toEqual({ status: 'rolled-back', reason: expect.stringMatching(reason) })
      },
      /** The source keeps its rows until the standby continues. */
      async expectWait(resume: () => unknown): Promise<void> {
        const { id } = await resharding.begin(input)
        const progress = async () => (await resharding.find(id))?.steps[0]
        // The second attempt begins with the deletion.
        await expect.poll(progress, { timeout: 120_000 }).toMatchObject({
          attempts: expect.toSatisfy((count) => count > 2),
          error: expect.stringMatching(/standby .* of "b" has not received/),
        })
        expect(await countIn(a, 'orders')).toBe(20)
        await resume()
        expect(await resharding.wait(id)).toEqual(committed)
        expect([await countIn(a, 'orders'), await countIn(b, 'orders')]).toEqual([0, 20])
      },
    }
  }
}
