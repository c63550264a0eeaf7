/** What happens to entries in SQLite when their process is killed, or their machine loses power. */
import { describe, expect, it } from 'vitest'
import { expectClean, inVirtualTime, simulate } from '../../../../src/api/testing.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { script as registryTables } from '../../../../src/drivers/sqlite/migrations/002-registry.sql'
import { sqliteRegistry } from '../../../../src/drivers/sqlite/registry/registry.ts'

const path = '/registry.db'
const namespace = 'test'

describe('the registry in SQLite, in virtual time', () => {
  it('G-13: entries of a killed process vanish from watches', () =>
    inVirtualTime(async (world, runtime) => {
      const member = world.machine('machine').process('member', async (own) => {
        const file = await own.sql.open({ path, migrations: [registryTables] })
        const registry = sqliteRegistry(file, { namespace, runtime: own })
        const session = await registry.openSession({ ttlMs: 1_000, owner: 'member' })
        await session.register('member', '1')
        await sleep(own.timers, 3_600_000)
      })
      await sleep(runtime.timers, 5_000)
      const file = await runtime.sql.open({ path, migrations: [registryTables] })
      const registry = sqliteRegistry(file, { namespace, runtime })
      const over = new AbortController()
      const watch = registry.watch('', over.signal)[Symbol.asyncIterator]()
      expect((await watch.next()).value).toMatchObject({ entries: [{ key: 'member' }] })
      member.kill()
      const killedMs = runtime.clock.monotonicMs()
      expect((await watch.next()).value).toEqual({ kind: 'changes', put: [], gone: ['member'] })
      const tookMs = runtime.clock.monotonicMs() - killedMs
      expect(tookMs).toBeLessThan(1_000 + registry.capabilities.noticeMs)
      over.abort()
      await watch.next()
      await file.close()
    }))

  it('RG-1: a power cut ends all sessions and takes no incarnation back', async () => {
    const report = await simulate({ seeds: 10 }, (world) => {
      const host = world.machine('host')
      let last = 0n
      let boots = 0
      host.process('member', async (runtime) => {
        boots += 1
        const file = await runtime.sql.open({ path, migrations: [registryTables] })
        const registry = sqliteRegistry(file, { namespace, runtime })
        if ((await registry.list('')).length > 0) world.fail('alive', 'a session outlived its boot')
        const session = await registry.openSession({ ttlMs: 3_600_000, owner: 'member' })
        if (session.incarnation <= last) world.fail('order', `${session.incarnation} after ${last}`)
        last = session.incarnation
        await session.register('member', '1')
        await sleep(runtime.timers, 3_600_000)
      })
      world.client('clock', async (runtime) => {
        for (let disconnects = 0; disconnects < 3; disconnects += 1) {
          await sleep(runtime.timers, 500)
          host.crash()
          world.faults.stepWallClock('host', -3_600_000)
          host.restart()
        }
        await sleep(runtime.timers, 500)
        if (boots !== 4 || last === 0n) world.fail('idle', `${boots} boots`)
      })
    })
    expectClean(report, 10)
  })
})
