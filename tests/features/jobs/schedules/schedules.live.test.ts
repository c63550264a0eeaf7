/** Schedules that replace their jobs, in two processes on real servers. */
import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { job, schedules } from 'holdfast/jobs'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { connect, engines } from '../workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })

for (const engine of ['postgres', 'redis', 'mariadb']) {
  engineSuite(engines[engine].needs, `schedules on ${engine}:`, () => {
    test('replace waits for a handler in another process', async () => {
      const server = await engines[engine].start(servers)
      onTestFinished(() => server.stop())
      const [runner, worker] = [
        await connect(engine, server.url),
        await connect(engine, server.url),
      ]
      onTestFinished(async () => {
        await worker.node.stop({ drainMs: 0 })
        await Promise.all([runner.close(), worker.close()])
      })
      const steps = []
      async function handler(_, { signal, log }) {
        steps.push('start')
        await log('started')
        if (!signal.aborted) await once(signal, 'abort')
        await setTimeout(300)
        steps.push(signal.reason.code)
      }
      job(worker.node, 'rebuild').consume(handler, { concurrency: 4 })
      const to = job(runner.node, 'rebuild')
      await worker.node.start()
      await schedules(runner.node, 'rebuild', { to, overlap: 'replace' }).set('a', { everyMs: 500 })
      await runner.node.start()
      await vi.waitUntil(() => steps.length >= 5, { timeout: 30_000 })
      expect(steps.slice(0, 5)).toEqual(['start', 'cancelled', 'start', 'cancelled', 'start'])
    })
  })
}
