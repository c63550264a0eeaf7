import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../../src/api/testing.ts'
import { createApplier } from '../../../../../src/core/protocols/hosts/raft/applier.ts'
import { raftStorage } from '../../../../../src/core/protocols/hosts/raft/storage/storage.ts'
import type { ReplicatedMachine } from '../../../../../src/core/protocols/hosts/raft/types.ts'
import type { Entry } from '../../../../../src/core/protocols/raft/log/entry.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import {
  bytes,
  leaderOf,
  listMachine,
  type StartOptions,
  startMember,
  startMembers,
  until,
} from '../../../../scenarios/raft/members.sim.ts'

const wait = { timeoutMs: 5_000 }

/** Storage from which each piece of a snapshot takes this long to read. */
function slowPieces(pieceMs: number): NonNullable<StartOptions['parts']> {
  return {
    async openStorage(runtime, options) {
      const storage = await raftStorage(runtime, options)
      return {
        ...storage,
        async readSnapshot() {
          const stored = await storage.readSnapshot()
          if (stored === undefined) return undefined
          return {
            ...stored,
            async *pieces() {
              for await (const piece of stored.pieces()) {
                await sleep(runtime.timers, pieceMs)
                yield piece
              }
            },
          }
        },
      }
    },
  }
}

describe('a large state', () => {
  it('is applied in batches that are bounded in bytes', () =>
    inVirtualTime(async (_, { timers }) => {
      const batches: number[] = []
      const applier = createApplier({
        timers,
        machine: { ...listMachine(), apply: () => new Uint8Array() },
        index: 0,
        onApplied() {},
        onConfiguration() {},
        onBatchApplied: (index) => void batches.push(index),
        failed: (error) => expect.unreachable(error.message),
      })
      const data = new Uint8Array(2_000_000)
      applier.push([1, 2, 3].map((index): Entry => ({ kind: 'command', index, term: 1, data })))
      await sleep(timers, 10)
      expect(batches).toEqual([1, 2, 3])
    }))

  it('RF-7: reaches a new member once, in pieces, while writes and snapshots go on', () =>
    inVirtualTime(async (world, runtime) => {
      const limits = { snapshotEveryEntries: 10, keepEntries: 0 }
      const members = await startMembers(world, ['a'], limits)
      const leader = await leaderOf(runtime, members)
      for (let n = 0; n < 10; n += 1) await leader.host.propose(new Uint8Array(50_000), wait)
      await leader.host.compact()

      const list = listMachine()
      const pieces: Uint8Array[] = []
      const machine: ReplicatedMachine = {
        ...list,
        restore: () => expect.unreachable('the host must use beginRestore'),
        beginRestore: () => ({
          add: (piece) => void pieces.push(piece),
          finish: () => list.restore(pieces.splice(0)),
        }),
      }
      const options = { ...limits, ids: [], machine, parts: slowPieces(200) }
      const learner = await startMember(world, 'b', options)
      await leader.host.change({ kind: 'add-learner', member: 'b', address: 'b:7000' }, wait)
      for (let n = 0; n < 100; n += 1) {
        await leader.host.propose(bytes(`${n}`), wait)
        await sleep(runtime.timers, 40)
      }
      await until(runtime, () => list.list.length === 110)
      expect(learner.seen.get('raftSnapshotInstalled')).toBe(1)
      expect(learner.seen.get('raftDiskStalled')).toBeUndefined()
      expect(leader.host.status().snapshotIndex).toBeGreaterThan(100)
    }))
})
