/** What a power cut may take from leases in SQLite, what they cost, and a trial under faults. */
import { describe, expect, it } from 'vitest'
import { expectClean, inVirtualTime, simulate } from '../../../../src/api/testing.ts'
import type { Lease, LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { notifier } from '../../../../src/core/runtime/notifier.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { sqliteLeases } from '../../../../src/drivers/sqlite/leases/leases.ts'
import { script as leaseTables } from '../../../../src/drivers/sqlite/migrations/002-leases.sql'

const path = '/leases.db'

async function waited(runtime: Runtime, store: LeaseStore): Promise<Lease> {
  const turn = notifier(runtime.timers)
  const line = { fair: runtime.random.fraction('fair') < 0.5, wake: () => turn.notify() }
  const request = { name: 'a', attemptId: runtime.random.id('test'), ttlMs: 300, line }
  for (;;) {
    turn.clear()
    const result = await store.acquire(request)
    if (result.lease) return result.lease
    await turn.wait({ timeoutMs: result.askAgainInMs })
  }
}

describe('leases in SQLite', () => {
  it('LK-2: a power cut frees every name and takes no token back, though the clock is set back', async () => {
    const report = await simulate({ seeds: 20 }, (world) => {
      const host = world.machine('host')
      let largest = 0n
      let boots = 0
      host.process('holder', async (runtime) => {
        boots += 1
        const file = await runtime.sql.open({ path, migrations: [leaseTables] })
        const store = await sqliteLeases(file, { namespace: 'test', runtime })
        for (let round = 0; ; round += 1) {
          const attemptId = runtime.random.id('test')
          const { lease } = await store.acquire({ name: 'a', attemptId, ttlMs: 3_600_000 })
          if (!lease) return world.fail('held', `in boot ${boots}`)
          const { token = 0n } = lease
          if (token <= largest) world.fail('order', `${token} after ${largest}`)
          largest = token
          if (round > 5) await sleep(runtime.timers, 3_600_000)
          await store.release(lease)
        }
      })
      world.client('clock', async (runtime) => {
        for (let disconnects = 0; disconnects < 4; disconnects += 1) {
          await sleep(runtime.timers, 200 + 400 * runtime.random.fraction('cut'))
          host.crash()
          world.faults.stepWallClock('host', -3_600_000)
          await sleep(runtime.timers, 50)
          host.restart()
        }
        await sleep(runtime.timers, 2_000)
        if (boots !== 5 || largest === 0n) world.fail('idle', `${boots} boots, ${largest}`)
      })
    })
    expectClean(report, 20)
  })

  it('LK-1, LK-2: whatever fails, a name has one holder, and the line goes on', async () => {
    const faults = [
      'kill',
      'pause',
      'machine-crash',
      'hint-loss',
      'slow-disk',
      'wall-clock-step',
    ] as const
    const report = await simulate({ seeds: 8, faults, durationMs: 5_000 }, (world) => {
      const host = world.machine('host')
      let turns = 0
      let largest = 0n
      let inside: { readonly boot: string; readonly lease: Lease } | undefined
      async function turn(store: LeaseStore, runtime: Runtime): Promise<void> {
        const { bootId: boot } = runtime.clock
        const lease = await waited(runtime, store)
        const nowMs = runtime.clock.monotonicMs()
        // A process that was paused can hear of its lease when it is over.
        if (nowMs < lease.validUntilMs) {
          const { token = 0n } = lease
          if (inside?.boot === boot && nowMs < inside.lease.validUntilMs) {
            world.fail('overlap', `${token} beside ${inside.lease.token}`)
          }
          if (token <= largest) world.fail('order', `${token} after ${largest}`)
          largest = token
          inside = { boot, lease }
          await sleep(runtime.timers, 20 * runtime.random.fraction('work'))
          if (inside.lease === lease) inside = undefined
          turns += 1
        }
        await store.release(lease)
      }
      for (const name of ['one', 'two', 'three']) {
        const program = async (runtime: Runtime): Promise<void> => {
          const file = await runtime.sql.open({ path, migrations: [leaseTables] })
          const store = await sqliteLeases(file, { namespace: 'test', runtime })
          for (;;) await turn(store, runtime)
        }
        host.process(name, program, { mayThrow: 'misfortune' })
      }
      world.client('clock', (runtime) => sleep(runtime.timers, 5_000))
      world.afterHealing('progress', async (runtime) => {
        const before = turns
        await sleep(runtime.timers, 12_000)
        if (turns < before + 100) world.fail('stuck', `${turns - before} turns in 12 s`)
      })
    })
    expectClean(report, 6)
  })

  it('LK-2: a turn of the event loop costs one commit, and a minute one sync', () =>
    inVirtualTime(async (_, runtime) => {
      const file = await runtime.sql.open({ path, migrations: [leaseTables] })
      const durabilities: (string | undefined)[] = []
      const counted: typeof file = {
        ...file,
        run(batch) {
          durabilities.push(batch.durability)
          return file.run(batch)
        },
      }
      const store = await sqliteLeases(counted, { namespace: 'test', runtime })
      const work = async (name: string): Promise<void> => {
        for (let round = 0; round < 5; round += 1) {
          const attemptId = runtime.random.id('test')
          const { lease } = await store.acquire({ name, attemptId, ttlMs: 10_000 })
          if (lease) await store.release(lease)
        }
      }
      await Promise.all(Array.from({ length: 64 }, (_, index) => work(`name-${index}`)))
      // Two of them are the pages of the first sweep.
      expect(durabilities).toHaveLength(11 + 2)
      expect(durabilities.filter((one) => one !== 'relaxed')).toEqual(['full'])
      await file.close()
    }))

  it('LK-6: a dead waiter is looked after once, then nobody asks the file any more', () =>
    inVirtualTime(async (_, runtime) => {
      const file = await runtime.sql.open({ path, migrations: [leaseTables] })
      let batches = 0
      const run: typeof file.run = (batch) => {
        batches += 1
        return file.run(batch)
      }
      const store = await sqliteLeases({ ...file, run }, { namespace: 'test', runtime })
      const request = { name: 'a', ttlMs: 60_000 }
      const { lease } = await store.acquire({ ...request, attemptId: 'holder' })
      await store.acquire({ ...request, attemptId: 'dead', line: { fair: true, wake() {} } })
      if (lease) await store.release(lease)
      const before = batches
      await sleep(runtime.timers, 5_000)
      expect(batches - before).toBe(1)
      await file.close()
    }))

  it('G-11: leases of the dead leave no rows for ever', () =>
    inVirtualTime(async (_, runtime) => {
      const file = await runtime.sql.open({ path, migrations: [leaseTables] })
      const store = await sqliteLeases(file, { namespace: 'test', runtime })
      const take = (name: string) =>
        store.acquire({ name, attemptId: runtime.random.id('test'), ttlMs: 100 })
      for (let index = 0; index < 400; index += 1) await take(`dead-${index}`)
      await sleep(runtime.timers, 200)
      for (let index = 0; index < 1_100; index += 1) {
        const { lease } = await take('busy')
        if (lease) await store.release(lease)
      }
      await sleep(runtime.timers, 100)
      const sql = 'SELECT count(*) AS n FROM holdfast_lease_holder'
      const { results } = await file.run({ statements: [{ sql }], mode: 'read' })
      expect(results[0]?.rows[0]?.n).toBe(0)
      await file.close()
    }))
})
