/** Jobs on every engine while their workers are killed. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { job } from 'holdfast/jobs'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connect, engines } from '../workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })
const program = new URL('./dying-worker.live-child.mjs', import.meta.url)
const count = 200
/** Each worker but the last sends itself SIGKILL inside its nth handler. */
const killedAt = [1, 17, 40]

for (const [engine, { needs, start }] of Object.entries(engines)) {
  engineSuite(needs, `jobs on ${engine}:`, () => {
    test('all complete through kills, with the result of their last attempt', async () => {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-jobs-'))
      const startsPath = join(folder, 'starts')
      const server = await start(servers, folder)
      const { node, close } = await connect(engine, server.url)
      const workers = []
      onTestFinished(async () => {
        for (const worker of workers) worker.kill('SIGKILL')
        await close()
        await server.stop()
        rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
      })
      function startWorker(dieAt: number) {
        workers.push(fork(program, [engine, server.url, startsPath, `${dieAt}`], { execArgv: [] }))
        return workers.at(-1)
      }
      const ids = Array.from({ length: count }, (_, at) => `j${at}`)
      const mail = job(node, 'mail')
      await mail.beginAll(ids.map((id, at) => ({ id, input: at, group: `g${at % 4}` })))

      for (const dieAt of killedAt)
        expect(await once(startWorker(dieAt), 'exit')).toEqual([null, 'SIGKILL'])
      startWorker(0)
      await Promise.all(ids.map((id) => mail.wait(id)))

      const starts = readFileSync(startsPath, 'utf8').trim().split('\n')
      const found = await Promise.all(ids.map((id) => mail.find(id)))
      expect(found.map(({ result }) => result)).toEqual(
        ids.map((id) => starts.findLast((line) => line.startsWith(`${id} `))),
      )
      expect(new Set(starts).size).toBe(starts.length)
      const errors = found.flatMap(({ attempts }) => attempts.map(({ error }) => error.code))
      expect(new Set(errors)).toEqual(new Set(['lease-lost']))
      expect(errors.length).toBeGreaterThanOrEqual(killedAt.length)
      expect(await mail.stats()).toMatchObject({ completed: count, running: 0, ready: 0 })
    })
  })
}
