/** Two names share a quota in three processes, while workers are killed and the limiter's server is cut off. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { job } from 'holdfast/jobs'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connect, engines } from '../workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })
const program = new URL('./quota-worker.live-child.mjs', import.meta.url)
const rate = { count: 200, everyMs: 1_000, burst: 40 }
const concurrency = 4
const groupCount = 3

export function testQuotas(
  jobsEngine: string,
  ratesEngine: string,
  count: number,
  kills: number,
): void {
  const needs = [...engines[jobsEngine].needs, ...engines[ratesEngine].needs]
  engineSuite(needs, `jobs on ${jobsEngine}, with a limiter on ${ratesEngine}:`, () => {
    test('a quota holds through kills and an outage, and costs no attempt', async () => {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-quotas-'))
      const startsPath = join(folder, 'starts')
      writeFileSync(startsPath, '')
      const jobsServer = await engines[jobsEngine].start(servers, folder)
      const ratesServer = await engines[ratesEngine].start(servers, folder)
      const proxy = await servers.cutter(ratesServer.url)
      const { node, close } = await connect(jobsEngine, jobsServer.url)
      const workers = []
      onTestFinished(async () => {
        for (const worker of workers) worker.kill('SIGKILL')
        await close()
        await Promise.all([proxy.close(), jobsServer.stop(), ratesServer.stop()])
        rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
      })
      const jobs = { engine: jobsEngine, url: jobsServer.url }
      const rates = { engine: ratesEngine, url: proxy.url }
      function startWorker(name: string) {
        const settings = JSON.stringify({ name, jobs, rates, rate, concurrency, startsPath })
        workers.push(fork(program, [settings], { execArgv: [] }))
        return workers.at(-1)
      }
      const readStarts = () =>
        readFileSync(startsPath, 'utf8')
          .split('\n')
          .slice(0, -1)
          .map((line) => JSON.parse(line))
      const untilStarted = (least: number) =>
        expect.poll(() => readStarts().length, { timeout: 120_000 }).toBeGreaterThanOrEqual(least)

      const [cheap, costly] = [job(node, 'cheap'), job(node, 'costly')]
      const ids = Array.from({ length: count }, (_, at) => `${at}`)
      await cheap.beginAll(ids.map((id, at) => ({ id, input: 1, group: `g${at % groupCount}` })))
      const beganMs = Date.now()
      let [first, second] = [startWorker('cheap'), startWorker('cheap')]
      startWorker('costly')
      for (let kill = 1; kill <= kills; kill += 1) {
        await untilStarted((kill * count) / (4 * kills))
        second.kill('SIGKILL')
        second = startWorker('cheap')
      }

      proxy.hold()
      await Promise.race([once(first, 'message'), once(second, 'message')])
      await setTimeout(500)
      const beforeOutage = readStarts().length
      first.kill('SIGKILL')
      first = startWorker('cheap')
      await setTimeout(1_000)
      // A worker that was stalled may still start the jobs that it had taken their quota for.
      expect(readStarts().length - beforeOutage).toBeLessThanOrEqual(concurrency)
      proxy.heal()

      await costly.begin(rate.burst, { id: 'costly' })
      await untilStarted(count / 2)
      await Promise.all([costly.wait('costly'), ...ids.map((id) => cheap.wait(id))])

      const starts = readStarts().sort((one, other) => one.atMs - other.atMs)
      let used = 0
      for (const { cost, atMs } of starts) {
        used += cost
        expect(used).toBeLessThanOrEqual(
          rate.burst + ((atMs - beganMs) * rate.count) / rate.everyMs,
        )
      }
      // Only a job that a killed worker had admitted has used an attempt.
      expect(starts.filter(({ attempt }) => attempt > 1).length).toBeLessThanOrEqual(
        kills * concurrency,
      )
      const isLate = ({ id }, at) => at - Number(id) > 60
      expect(starts.filter(isLate).length).toBeLessThanOrEqual((kills + 3) * concurrency)
      expect(await cheap.stats()).toMatchObject({ completed: count, running: 0, ready: 0 })
    }, 240_000)
  })
}
