/**
 * What logs in SQLite cost while nothing happens, in virtual time.
 */
import { expect, test } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SqlFile } from '../../../../src/core/runtime/sql.ts'
import { sqliteLogs } from '../../../../src/drivers/sqlite/logs/logs.ts'
import { migrations } from '../../../../src/drivers/sqlite/migrations.ts'

test('QU-8: a member with nothing to do asks once in five seconds, whatever it has', () =>
  inVirtualTime(async (_, runtime) => {
    const file = await runtime.sql.open({ path: '/idle.db', migrations })
    let batches = 0
    const run: SqlFile['run'] = (batch) => {
      batches += 1
      return file.run(batch)
    }
    const store = sqliteLogs({ ...file, run }, { runtime, namespace: 'test' })
    await store.declare('idle', { partitions: 16 })
    const member = store.join('idle', 'g', { ttlMs: 30_000 }, async (part) => {
      while (!part.revoked.aborted) await part.read({ limit: 10, waitMs: 30_000 })
    })
    await sleep(runtime.timers, 10_000)
    batches = 0
    await sleep(runtime.timers, 300_000)
    const heartbeats = 300 / 5
    // And once a minute it removes what is over.
    expect(batches - heartbeats).toBeLessThanOrEqual(300 / 5 + 5 + 2)
    await member.leave()
    await store.close()
    await file.close()
  }))
