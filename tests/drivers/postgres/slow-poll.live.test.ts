import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { job, schedules } from '../../../src/api/jobs.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'

/** A runtime whose monotonic clock starts at 0, and can skip ahead. */
function skippingRuntime() {
  const real = nodeRuntime()
  onTestFinished(real.close)
  let offsetMs = -real.clock.monotonicMs()
  const monotonicMs = () => real.clock.monotonicMs() + offsetMs
  const pending = new Set<{ atMs: number; callback(): void }>()
  function fire(): void {
    for (const timer of [...pending])
      if (timer.atMs <= monotonicMs() && pending.delete(timer)) timer.callback()
  }
  const ticks = setInterval(fire, 5)
  onTestFinished(() => clearInterval(ticks))
  function schedule(delayMs: number, callback: () => void) {
    const timer = { atMs: monotonicMs() + delayMs, callback }
    pending.add(timer)
    return { cancel: () => void pending.delete(timer) }
  }
  return {
    runtime: {
      ...real,
      clock: { ...real.clock, monotonicMs },
      timers: { ...real.timers, schedule },
    },
    skip(ms: number): void {
      offsetMs += ms
      fire()
    },
  }
}

engineSuiteWith(describe)('postgres', 'a Postgres worker with a long pollMs', () => {
  it('sends nothing while it is idle, even after its connections were closed', async () => {
    await using server = await postgresServer()
    const { runtime, skip } = skippingRuntime()
    const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
    const otherwise = postgres(pool, { pollMs: 86_400_000 })
    const node = holdfast({ namespace: 'shop', runtime, otherwise, observe: [] })
    const mail = job(node, 'mail')
    mail.consume(() => 'sent')
    schedules(node, 'digest', { to: mail })
    await node.start()
    const admin = new pg.Client(server.url)
    await admin.connect()
    const query = admin.query.bind(admin)
    const sent = vi.spyOn(pg.Client.prototype, 'query')
    onTestFinished(() => sent.mockRestore())
    async function statementsInFiveMinutes(): Promise<unknown[]> {
      sent.mockClear()
      for (let second = 0; second < 300; second += 2) {
        skip(2_000)
        await query('select 1')
        await Promise.allSettled(sent.mock.results.map(({ value }) => value))
      }
      return sent.mock.calls.map(([statement]) => statement)
    }
    const patience = { timeout: 30_000 }
    await expect.poll(statementsInFiveMinutes, patience).toEqual([])
    const others =
      "from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()"
    await query(`select pg_terminate_backend(pid) ${others}`)
    await expect.poll(async () => (await query(`select ${others}`)).rowCount, patience).toBe(0)
    expect(await statementsInFiveMinutes()).toEqual([])

    expect(await mail.run(null)).toMatchObject({ result: 'sent' })
    await expect.poll(() => JSON.stringify(sent.mock.calls), patience).toContain('listen ')
    await node.stop()
    await Promise.all([admin.end(), pool.end()])
  })
})
