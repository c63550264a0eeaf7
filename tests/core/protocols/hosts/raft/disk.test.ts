import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../../src/api/testing.ts'
import { outcomeOf } from '../../../../../src/core/errors/errors.ts'
import {
  type RaftHostParts,
  startRaftHost,
} from '../../../../../src/core/protocols/hosts/raft/raft-host.ts'
import { raftStorage } from '../../../../../src/core/protocols/hosts/raft/storage/storage.ts'
import { lockFolder } from '../../../../../src/core/runtime/disk.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import {
  bytes,
  firstMembers,
  leaderOf,
  listMachine,
  type Member,
  startMember,
  startMembers,
  until,
} from '../../../../scenarios/raft/members.sim.ts'

const ids = ['a', 'b', 'c']
const wait = { timeoutMs: 60_000 }
const outcome = (call: Promise<unknown>): Promise<unknown> => call.then(() => 'done', outcomeOf)
const othersOf = (all: readonly Member[], one: Member) =>
  all.filter((member) => member !== one) as [Member, Member]

/** Delays every write of every member. */
function slowWrites(delayMs: (id: string) => number): Partial<RaftHostParts> {
  return {
    async openStorage(runtime, options) {
      const storage = await raftStorage(runtime, options)
      return {
        ...storage,
        async write(batch) {
          await sleep(runtime.timers, delayMs(options.id))
          await storage.write(batch)
        },
      }
    },
  }
}

describe('RF-10: a hung disk', () => {
  it('makes the leader step down, fail its calls, and stay out of elections until the write ends', () =>
    inVirtualTime(async (world, runtime) => {
      const members = await startMembers(world, ids)
      const leader = await leaderOf(runtime, members)
      const { host, seen, machine } = leader
      await host.propose(bytes('before'), wait)
      const resume = world.faults.hangDisk(host.id)
      const beganMs = world.nowMs()
      const waiting = outcome(host.propose(bytes('during'), wait))
      await sleep(runtime.timers, 50)
      const reading = outcome(host.readBarrier('quorum', wait))
      expect(await waiting).toBe('unknown')
      expect(await reading).toBe('not-applied')
      expect(world.nowMs() - beganMs).toBeLessThan(450)
      expect(host.status()).toMatchObject({ role: 'follower', diskStalled: true })
      expect(await outcome(host.propose(bytes('refused'), wait))).toBe('not-applied')

      const next = await leaderOf(runtime, members)
      await next.host.propose(bytes('after'), wait)
      expect(await outcome(next.host.transfer(host.id, wait))).toBe('not-applied')
      for (const { host: other } of othersOf(members, leader))
        world.faults.partition(host.id, other.id)
      await sleep(runtime.timers, 2_000)
      expect(host.status().role).toBe('follower')

      resume()
      world.faults.heal()
      await until(runtime, () => machine.list.length === 3)
      expect(machine.list).toEqual(['before', 'during', 'after'])
      expect(host.status().diskStalled).toBe(false)
      expect([seen.get('raftDiskStalled'), seen.get('raftDiskRecovered')]).toEqual([1, 1])
    }))

  it('does not keep an idle leader from serving reads', () =>
    inVirtualTime(async (world, runtime) => {
      const { host } = await leaderOf(runtime, await startMembers(world, ids))
      await sleep(runtime.timers, 1_000)
      world.faults.hangDisk(host.id)
      await sleep(runtime.timers, 5_000)
      await host.readBarrier('quorum', wait)
      expect(host.status().role).toBe('leader')
    }))

  it.each([[['a']], [['a', 'b']]])(
    'leaves the leader of %j in office, because nobody could follow it',
    (few) =>
      inVirtualTime(async (world, runtime) => {
        const { host } = await leaderOf(runtime, await startMembers(world, few))
        const resume = world.faults.hangDisk(host.id)
        const waiting = outcome(host.propose(bytes('x'), wait))
        await sleep(runtime.timers, 5_000)
        expect(host.status()).toMatchObject({ role: 'leader', diskStalled: true })
        resume()
        expect(await waiting).toBe('done')
      }),
  )

  it('of a follower is reported, and neither its log nor its replies grow without limit', () =>
    inVirtualTime(async (world, runtime) => {
      const held = new Map<string, number>()
      const members = await startMembers(world, ids, {
        raft: { electionMs: 200, heartbeatMs: 50, inflightMessagesMax: 8 },
        parts: {
          outputs(outputs) {
            for (const { message } of outputs.sendAfter)
              held.set(message.from, (held.get(message.from) ?? 0) + 1)
            return outputs
          },
        },
      })
      const leader = await leaderOf(runtime, members)
      const [{ host, seen, machine }] = othersOf(members, leader)
      await sleep(runtime.timers, 500)
      const resume = world.faults.hangDisk(host.id)
      const sizes = []
      for (let round = 0; round < 2; round++) {
        for (let n = 0; n < 20; n++) {
          await leader.host.propose(bytes('x'), wait)
          await sleep(runtime.timers, 50)
        }
        sizes.push({ lastIndex: host.status().lastIndex, held: held.get(host.id) })
      }
      expect(sizes[1]).toEqual(sizes[0])
      expect(seen.get('raftDiskStalled')).toBe(1)
      expect(await outcome(host.readBarrier('quorum', wait))).toBe('not-applied')
      resume()
      await until(runtime, () => machine.list.length === 40)
    }))

  it('does not keep close() waiting', () =>
    inVirtualTime(async (world, runtime) => {
      const { host, seen } = await leaderOf(runtime, await startMembers(world, ids))
      await sleep(runtime.timers, 1_000)
      world.faults.hangDisk(host.id)
      const beganMs = world.nowMs()
      await host.close()
      expect(world.nowMs() - beganMs).toBeLessThan(6_000)
      expect(seen.get('raftDiskStalled')).toBe(1)
    }))

  it('keeps the folder locked after close(), until the write has ended', () =>
    inVirtualTime(async (_world, runtime) => {
      let delayMs = 0
      const options = { id: 'a', clusterId: 'test', folder: '/raft', listen: '0.0.0.0:7000' }
      const host = await startRaftHost(
        { ...options, runtime, bootstrap: firstMembers(['a']), machine: listMachine() },
        { ...slowWrites(() => delayMs), trustsNetwork: true },
      )
      await host.propose(bytes('x'), wait)
      delayMs = 20_000
      const waiting = outcome(host.propose(bytes('y'), wait))
      await sleep(runtime.timers, 50)
      await host.close()
      expect(await waiting).toBe('unknown')
      await expect(lockFolder(runtime.disk, '/raft')).rejects.toThrow('already in use')
      await sleep(runtime.timers, 20_000)
      await lockFolder(runtime.disk, '/raft')
    }))

  it('is not suspected after a pause of the process', () =>
    inVirtualTime(async (world, runtime) => {
      let delayMs = 0
      const { host, seen, process } = await startMember(world, 'a', {
        ids: ['a'],
        parts: slowWrites(() => delayMs),
      })
      await host.propose(bytes('x'), wait)
      delayMs = 100
      const waiting = host.propose(bytes('y'), wait)
      await sleep(runtime.timers, 50)
      process.pause(5_000)
      await waiting
      expect(seen.get('raftDiskStalled')).toBeUndefined()
    }))
})

describe('RF-10: slow disks keep the leader', () => {
  it.each([
    ['its own takes almost two election timeouts', 350, 0],
    ['all take more than two election timeouts', 900, 500],
  ])('if %s for each write', (_, ownMs, othersMs) =>
    inVirtualTime(async (world, runtime) => {
      let delayMs = (_id: string): number => 0
      const members = await startMembers(world, ids, { parts: slowWrites((id) => delayMs(id)) })
      const { host } = await leaderOf(runtime, members)
      const { term } = host.status()
      delayMs = (id) => (id === host.id ? ownMs : othersMs)
      for (let n = 0; n < 20; n++) await host.propose(bytes('x'), wait)
      expect(host.status()).toMatchObject({ role: 'leader', term })
    }),
  )
})

describe('RF-7: the log behind a snapshot', () => {
  it('is limited in bytes, in memory and on disk', () =>
    inVirtualTime(async (world, runtime) => {
      const options = { ids: ['a'], keepBytes: 35_000, segmentBytes: 32_768 }
      const { host } = await startMember(world, 'a', options)
      for (let n = 0; n < 40; n++) await host.propose(bytes('x'.repeat(10_000)), wait)
      await host.compact()
      await sleep(runtime.timers, 1_000)
      const { firstIndex, lastIndex, logBytes } = host.status()
      expect(lastIndex - firstIndex + 1).toBe(3)
      expect(logBytes).toBeLessThan(options.keepBytes + options.segmentBytes)
    }))
})

describe('RF-10: a follower that has lost acknowledged entries', () => {
  it('is reported by the leader once, and catches up', () =>
    inVirtualTime(async (world, runtime) => {
      let liar: string | undefined
      const members = await startMembers(world, ids, {
        parts: {
          async openStorage(on, options) {
            const storage = await raftStorage(on, options)
            const write: typeof storage.write = async (batch) =>
              options.id === liar ? undefined : storage.write(batch)
            return { ...storage, write }
          },
        },
      })
      const leader = await leaderOf(runtime, members)
      const [follower, honest] = othersOf(members, leader)
      await sleep(runtime.timers, 500)
      liar = follower.host.id
      for (let n = 0; n < 5; n++) await leader.host.propose(bytes('x'), wait)
      await sleep(runtime.timers, 500)
      honest.process.kill()
      honest.process.restart()
      await sleep(runtime.timers, 1_000)
      expect(leader.seen.get('raftFollowerLostEntries')).toBeUndefined()
      follower.process.kill()
      liar = undefined
      follower.process.restart()
      await sleep(runtime.timers, 2_000)
      const { followers, lastIndex } = leader.host.status()
      expect(followers.map(({ match }) => match)).toEqual([lastIndex, lastIndex])
      expect(leader.seen.get('raftFollowerLostEntries')).toBe(1)
    }))
})
