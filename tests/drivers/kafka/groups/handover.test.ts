/** The handover against record-based members, in virtual time. */
import { describe, expect, test } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { handover } from '../../../../src/drivers/kafka/groups/handover.ts'
import { positionOf } from '../../../../src/drivers/shared/logs/offsets.ts'
import { recordGroups } from '../../../../src/drivers/shared/logs/record-groups.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const identity = { partitions: 2, id: 'first' }
const ttlMs = 1_000

function sides(node: HoldfastNode) {
  const records = () => node.port('records')
  const old = recordGroups({ records, identity: async () => identity, ends: async () => [] })
  const attendance = { member: 'old', ttlMs, begin: 'oldest', keeps: [], ends: [] } as const
  return {
    attend: () => old.heartbeat('orders', 'billing', attendance),
    commit: (offset: number) =>
      old.commit('orders', 'billing', [{ number: 0, epoch: 1, position: positionOf(0, offset) }]),
    leave: () => old.leave('orders', 'billing', 'old'),
    expire: () => sleep(node.runtime.timers, ttlMs + 1),
    /** Of a new process each time. */
    claim: (partitions = [0, 1], of = identity) =>
      handover(records, { log: 'orders', group: 'billing', groupId: 'id' }).claim(partitions, of),
  }
}

describe('the handover of a group', () => {
  test(
    'KO-2: waits for members and leases, and fences the late commit of a stalled member',
    withNode(async ({ node }) => {
      const { attend, commit, leave, expire, claim } = sides(node)
      await attend()
      await commit(5)
      expect((await claim()).free).toEqual([])
      await leave() // its handlers may still run
      expect((await claim()).free).toEqual([])
      await expire()
      expect(await claim()).toMatchObject({
        free: [0, 1],
        offsets: new Map([[0, 5]]),
        unstarted: [1],
      })
      expect(await commit(6)).toEqual([false])
    }),
  )

  test(
    'is repeated after a crash before Kafka has the offsets, and never after that',
    withNode(async ({ node }) => {
      const { attend, commit, expire, claim } = sides(node)
      await attend()
      await commit(5)
      await expire()
      await claim()
      const second = await claim()
      expect(second.offsets).toEqual(new Map([[0, 5]]))
      await second.copied()
      expect(await claim()).toMatchObject({
        free: [0, 1],
        offsets: new Map(),
        unstarted: [],
        hasBegun: false,
      })
    }),
  )

  test('KO-1: never gives a partition to both sides, whichever is some steps ahead', async () => {
    const winners = new Set<string>()
    for (let lead = -12; lead <= 12; lead += 1) {
      await withNode(async ({ node }) => {
        const { attend, claim } = sides(node)
        const records = await node.port('records')
        async function delayed<Value>(reads: number, step: () => Promise<Value>): Promise<Value> {
          for (let read = 0; read < reads; read += 1) await records.get('other', 'key')
          return step()
        }
        const [old, { free }] = await Promise.all([
          delayed(lead, attend).then(
            ({ taken }) => taken.map(({ number }) => number),
            (): number[] => [],
          ),
          delayed(-lead, claim),
        ])
        expect(free.filter((number) => old.includes(number))).toEqual([])
        winners.add(old.length > free.length ? 'records' : 'kafka')
      })()
    }
    expect(winners.size).toBe(2)
  })

  test(
    'leaves out the checkpoints of a deleted topic',
    withNode(async ({ node }) => {
      const { attend, commit, expire, claim } = sides(node)
      await attend()
      await commit(5)
      await expire()
      expect((await claim([0], { ...identity, id: 'second' })).offsets).toEqual(new Map())
    }),
  )

  test(
    'makes a record-based member say where the group has gone',
    withNode(async ({ node }) => {
      const { attend, claim } = sides(node)
      await claim([1])
      await expect(attend()).rejects.toThrow(/moved to the Kafka group "id"/)
    }),
  )
})
