/**
 * A process that wants a lease, for the tests to stop and to kill. With `turns` it acquires the lease in a loop, and logs
 * the interval in which it may rely on it: first until the lease's deadline, then again until its release.
 *
 *   node holder.js redis|postgres|sqlite URL NAME TTL_MS FOLDER turns|hold
 */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { Redis } from 'ioredis'
import { Pool } from 'pg'
import type { Lease, LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { notifier } from '../../../../src/core/runtime/notifier.ts'
import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { postgresLeases } from '../../../../src/drivers/postgres/leases.ts'
import { createRedisConnection } from '../../../../src/drivers/redis/client.ts'
import { redisLeases } from '../../../../src/drivers/redis/leases.ts'
import { sqliteLeases } from '../../../../src/drivers/sqlite/leases/leases.ts'
import { script as leaseTables } from '../../../../src/drivers/sqlite/migrations/002-leases.sql'

const [engine, url = '', name = '', ttl, folder = '', task] = process.argv.slice(2)
const runtime = nodeRuntime()
const options = { namespace: 'test', runtime }
const ttlMs = Number(ttl)

async function open(): Promise<LeaseStore> {
  if (engine === 'sqlite') {
    const file = await runtime.sql.open({ path: url, migrations: [leaseTables] })
    return sqliteLeases(file, options)
  }
  if (engine === 'redis') {
    const client = new Redis(url, { lazyConnect: true })
    return redisLeases(createRedisConnection(client, runtime), options)
  }
  const pool = new Pool({ connectionString: url, max: 3 })
  return postgresLeases(createPostgresConnection(pool, runtime), options)
}

async function acquired(store: LeaseStore): Promise<Lease> {
  const turn = notifier(runtime.timers)
  const line = { fair: false, wake: () => turn.notify() }
  const request = { name, ttlMs, attemptId: runtime.random.id('holder'), line }
  for (;;) {
    turn.clear()
    const result = await store.acquire(request)
    if (result.lease) return result.lease
    await turn.wait({ timeoutMs: result.askAgainInMs })
  }
}

/** The monotonic clock that all processes of the machine share. */
const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6
const log = (entry: object): void =>
  appendFileSync(join(folder, 'log'), `${JSON.stringify(entry)}\n`)

const store = await open()
if (task === 'hold') {
  const lease = await acquired(store)
  process.send?.({ token: String(lease.token) })
  process.once('message', async () => {
    const isValid = runtime.clock.monotonicMs() < lease.validUntilMs
    const { held } = await store.release(lease)
    const renewed = await store.renew(lease, ttlMs).then(
      () => 'renewed',
      (error: Error) => error.name,
    )
    process.send?.({ isValid, held, renewed }, () => process.exit())
  })
} else {
  for (;;) {
    const lease = await acquired(store)
    const fromMs = machineMs()
    const untilMs = fromMs + lease.validUntilMs - runtime.clock.monotonicMs()
    const turn = { token: String(lease.token), pid: process.pid, fromMs, untilMs }
    log(turn)
    await new Promise((resolve) => setTimeout(resolve, 2))
    log({ ...turn, untilMs: Math.min(untilMs, machineMs()) })
    await store.release(lease)
  }
}
