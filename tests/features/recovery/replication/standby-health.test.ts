import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { createReplicatedDatabase } from '../../../../src/features/recovery/replication/replicated-database.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { modelMember, ServerModel } from '../../../scenarios/replication/server-model.sim.ts'

it(
  'RW-4: a standby that answers but does not stream is reported, and is not promoted',
  withNode(async ({ node }) => {
    const [a, b, c] = [
      new ServerModel('a', 'primary'),
      new ServerModel('b', 'standby'),
      new ServerModel('c', 'standby'),
    ]
    const reported: string[] = []
    const event = (name: string, fields?: Readonly<Record<string, unknown>>) =>
      void (name.startsWith('standby') && reported.push(`${name} ${fields?.server}`))
    // The model loses no responses at this fraction.
    const random = { ...node.runtime.random, fraction: () => 0.5 }
    const database = createReplicatedDatabase(
      { ...node, observer: { ...node.observer, event } },
      {
        name: 'orders',
        names: ['a', 'b', 'c'],
        confirmedBy: 1,
        ttlMs: 4_000,
        server: (name) =>
          modelMember({ ...node.runtime, random }, { a, b, c }[name as 'a'], () => true),
      },
    )
    async function stream(seconds: number, ...standbys: ServerModel[]): Promise<void> {
      for (let second = 0; second < seconds; second += 1) {
        a.reported.clear()
        for (const standby of standbys) standby.streamFrom(a)
        await sleep(node.runtime.timers, 1_000)
      }
    }
    await Promise.all([database.start?.(), stream(30, b, c)])
    await stream(10, b)
    await stream(2, b, c)
    expect(reported).toEqual([])

    await stream(20, b)
    expect(reported).toEqual(['standbyStalled c'])
    await expect(database.switchTo('c')).rejects.toThrow('"c" does not stream from "a"')
    expect(a.role).toBe('primary')
    await stream(2, b, c)
    expect(reported.at(-1)).toBe('standbyResumed c')
    await database.stop()
  }),
)
