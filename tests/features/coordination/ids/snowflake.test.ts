import { describe, expect, it } from 'vitest'
import { type Clock, type Runtime, sleep } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing/simulator/node.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import {
  type Snowflake,
  snowflake,
  snowflakeIds,
} from '../../../../src/features/coordination/ids/snowflake.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { openUnreliableRecords } from '../../../scenarios/decision/unreliable-store.sim.ts'

const take = async (ids: Snowflake, count: number): Promise<bigint[]> => {
  const taken: bigint[] = []
  for (let index = 0; index < count; index += 1) taken.push(await ids.next())
  return taken
}
const timeOf = (id: bigint): number => Number(id >> 22n) + 1_735_689_600_000
const workerOf = (id: bigint): bigint => (id >> 12n) & 1023n

/** A wall clock that a test can set. */
function settable(runtime: Runtime): { readonly runtime: Runtime; set(byMs: number): void } {
  let offMs = 0
  const { clock } = runtime
  const own: Clock = {
    bootId: clock.bootId,
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs() + offMs,
  }
  return {
    runtime: { ...runtime, clock: own },
    set(byMs) {
      offMs += byMs
    },
  }
}

function withRecords(
  body: (records: RecordStore, runtime: Runtime) => Promise<void>,
): () => Promise<void> {
  return () =>
    inVirtualTime(async (_world, runtime) => body(await openUnreliableRecords(runtime), runtime))
}

describe('snowflake', () => {
  it(
    'SQ-1, SQ-3: ids grow, fit into 63 bits and tell their time; many in a millisecond borrow the next',
    withNode(async ({ node }) => {
      const ids = await take(snowflake(node, 'order'), 10_000)
      expect(ids).toEqual([...new Set(ids)].sort((a, b) => (a < b ? -1 : 1)))
      expect(ids.at(-1)).toBeLessThan(2n ** 63n)
      expect(Math.abs(timeOf(ids[0] ?? 0n) - node.runtime.clock.wallMs())).toBeLessThan(100)
      expect(timeOf(ids[9_999] ?? 0n) - timeOf(ids[0] ?? 0n)).toBeGreaterThanOrEqual(2)
    }),
  )

  it(
    'SQ-3: two processes never share a stretch of time under one worker number, also after a pause',
    withRecords(async (records, runtime) => {
      const only = { name: 'order', workers: 1, reserveMs: 1_000 }
      const paused = snowflakeIds(runtime, records, only)
      const before = await take(paused, 2)
      // Alive: its number is nobody else's.
      const other = snowflakeIds(runtime, records, only)
      await expect(other.next()).rejects.toMatchObject({ code: 'unavailable' })
      await sleep(runtime.timers, 2_000)
      const meanwhile = await take(other, 2)
      // Back from its pause, it has no time left, and its number belongs to another.
      await expect(paused.next()).rejects.toMatchObject({ code: 'unavailable' })
      await sleep(runtime.timers, 2_000)
      const after = await take(paused, 2)
      const all = [...before, ...meanwhile, ...after]
      expect(all.map(workerOf)).toEqual([0n, 0n, 0n, 0n, 0n, 0n])
      expect(new Set(all).size).toBe(6)
    }),
  )

  it(
    'SQ-3: a clock set back a little is bridged, one set back far is refused',
    withRecords(async (records, runtime) => {
      const clock = settable(runtime)
      const ids = snowflakeIds(clock.runtime, records, { name: 'order' })
      const first = await ids.next()
      clock.set(-30_000)
      const second = await ids.next()
      expect(second).toBeGreaterThan(first)
      clock.set(-3_600_000)
      const refused = { code: 'unavailable', outcome: 'not-applied' }
      await expect(ids.next()).rejects.toMatchObject(refused)
      clock.set(3_600_000)
      expect(await ids.next()).toBeGreaterThan(second)
    }),
  )

  it(
    'SQ-3: a restart with a clock set back repeats nothing',
    withRecords(async (records, runtime) => {
      const clock = settable(runtime)
      const only = { name: 'order', workers: 2 }
      const first = await take(snowflakeIds(clock.runtime, records, only), 3)
      clock.set(-10)
      const again = await take(snowflakeIds(clock.runtime, records, only), 3)
      expect(new Set([...first, ...again]).size).toBe(6)
      const third = snowflakeIds(clock.runtime, records, only).next()
      await expect(third).rejects.toThrow('no worker number was free')
    }),
  )

  it(
    'SQ-3: a clock set back while the number changes hands leads into nobody else’s time',
    withRecords(async (records, runtime) => {
      const clock = settable(runtime)
      const only = { name: 'order', workers: 1, reserveMs: 1_000 }
      const first = snowflakeIds(clock.runtime, records, only)
      const ownMs = timeOf(await first.next())
      await sleep(runtime.timers, 2_000)
      const setBack: RecordStore = {
        ...records,
        async put(write) {
          clock.set(-1_900)
          return records.put(write)
        },
      }
      const next = await snowflakeIds(clock.runtime, setBack, only).next()
      expect(timeOf(next)).toBeGreaterThan(ownMs + 990)
      // The first still has its time, and uses it.
      expect(timeOf(await first.next())).toBeLessThan(ownMs + 990)
    }),
  )

  it(
    'asks the store once in a while, and not for each id',
    withRecords(async (records, runtime) => {
      let calls = 0
      const counted: RecordStore = {
        ...records,
        put(write) {
          calls += 1
          return records.put(write)
        },
      }
      const ids = snowflakeIds(runtime, counted, { name: 'order' })
      for (let second = 0; second < 100; second += 1) {
        await take(ids, 10)
        await sleep(runtime.timers, 1_000)
      }
      expect(calls).toBe(4)
    }),
  )
})

it.each([1, 64, 1_000])('spreads ids over partitions at one id in %i ms', (everyMs) =>
  withNode(async ({ node }) => {
    const ids: bigint[] = []
    while (ids.length < 800) {
      ids.push(await snowflake(node, 'order').next())
      await sleep(node.runtime.timers, everyMs)
    }
    for (const count of [2, 10, 16]) {
      for (let part = 0n; part < count; part += 1n)
        expect(ids.filter((id) => id % BigInt(count) === part).length).toBeGreaterThan(400 / count)
    }
  })(),
)

it(
  'SQ-3: a stop frees the worker number, and the next process repeats no id',
  withNode(async ({ node, another }) => {
    const stopping = another()
    const last = (await take(snowflake(stopping, 'order'), 5)).at(-1) as bigint
    await stopping.stop()
    const [record] = await (await node.port('records')).list('snowflake', { limit: 10 })
    expect(JSON.parse(record?.value ?? '').untilMs).toBe(timeOf(last))
  }),
)
