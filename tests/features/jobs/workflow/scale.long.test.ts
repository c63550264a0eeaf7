import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { job, workflow } from 'holdfast/jobs'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connect, engines } from './engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })
const sleepers = Number(process.env.HOLDFAST_SLEEPERS ?? 100_000)
const size = 10_000
const timeout = 3_600_000

for (const engine of ['sqlite', 'postgres', 'redis']) {
  engineSuite(engines[engine].needs, `workflows on ${engine}:`, () => {
    async function startedUrl() {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-workflows-'))
      const server = await engines[engine].start(servers, folder)
      onTestFinished(async () => {
        await server.stop()
        rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
      })
      return server.url
    }

    test('many that sleep cost no more memory or idle queries than ten', { timeout }, async () => {
      const child = fileURLToPath(new URL('./sleepers.live-child.mjs', import.meta.url))
      const command = ['--expose-gc', child, engine, await startedUrl(), '10', String(sleepers)]
      const { stdout } = await promisify(execFile)(process.execPath, command)
      process.stdout.write(`${engine}:\n${stdout}\n`)
      const [few, many] = stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line))
      expect([few.running, many.running]).toEqual([10, sleepers])
      expect(many.idleCalls).toBeLessThanOrEqual(few.idleCalls + 2)
      // Optimized code takes a few megabytes.
      expect(many.heapBytes - few.heapBytes).toBeLessThan(4_000_000)
    })

    test(`${size} steps and ${size} children take linear work`, { timeout }, async () => {
      const { node, close } = await connect(engine, await startedUrl())
      onTestFinished(close)
      const numbers = Array.from({ length: size }, (_, number) => number)
      let executions = 0
      const double = job(node, 'double')
      double.consume((number) => 2 * number, { concurrency: 16 })
      const made = workflow(node, 'large', {}, async (_, flow) => {
        executions += 1
        let sum = 0
        for (const number of numbers) {
          sum += await flow.step('add', () => number)
          if (number % 1_000 === 999) await flow.sleep('nap', 150)
        }
        const doubled = await Promise.all(
          numbers.map((number) => flow.run(`double ${number}`, double, number)),
        )
        return doubled.reduce((all, one) => all + one, sum)
      })
      await node.start()
      expect(await made.run(null, { id: 'r' })).toEqual({
        status: 'completed',
        result: (3 * size * (size - 1)) / 2,
      })
      expect(executions).toBe(1)
      expect((await made.find('r')).steps).toHaveLength(2 * size + 10)
    })
  })
}
