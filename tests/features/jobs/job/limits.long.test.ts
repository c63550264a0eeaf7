/** Permits and fair groups with real processes and a large backlog, on every engine. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { job } from 'holdfast/jobs'
import * as servers from 'holdfast/testing/engines'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { connect, engines } from '../workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })
const jobsOf = (length, groupOf) =>
  Array.from({ length }, (_, input) => ({ input, group: groupOf(input) }))

/** The most jobs that ran at once, in all and in one group. A killed process runs none. */
function peakConcurrency(notes) {
  let running = []
  const peak = { all: 0, group: 0 }
  for (const [pid, word, id, group] of notes
    .trim()
    .split('\n')
    .map((line) => line.split(' '))) {
    if (word === 'began') running.push({ pid, id, group })
    else running = running.filter((one) => one.pid !== pid || (word === 'ended' && one.id !== id))
    peak.all = Math.max(peak.all, running.length)
    peak.group = Math.max(peak.group, running.filter((one) => one.group === group).length)
  }
  return peak
}

for (const [engine, { needs, start }] of Object.entries(engines)) {
  engineSuite(needs, `jobs on ${engine}:`, () => {
    const own = {}
    beforeAll(async () => {
      own.folder = mkdtempSync(join(tmpdir(), 'holdfast-jobs-'))
      own.server = await start(servers, own.folder)
      Object.assign(own, await connect(engine, own.server.url))
      await own.node.start()
    })
    afterAll(async () => {
      await own.close()
      await own.server.stop()
      rmSync(own.folder, { recursive: true, force: true, maxRetries: 5 })
    })

    test('permits hold across four processes, one of which is killed', async () => {
      const notesPath = join(own.folder, 'notes')
      const program = new URL('./worker.live-child.mjs', import.meta.url)
      const workers = [0, 1, 2, 3].map(() =>
        fork(program, [engine, own.server.url, notesPath], { execArgv: [] }),
      )
      onTestFinished(() => void workers.map((worker) => worker.kill('SIGKILL')))
      await Promise.all(workers.map((worker) => once(worker, 'message')))
      const limited = job(own.node, 'limited')
      // The first handlers wait, so that the limits are reached however slow the machine is.
      for (const path of [notesPath, `${notesPath}.hold`]) writeFileSync(path, '')
      const begun = await limited.beginAll(jobsOf(200, (input) => `g${input % 4}`))
      await expect.poll(() => peakConcurrency(readFileSync(notesPath, 'utf8')).all).toBe(5)
      rmSync(`${notesPath}.hold`)
      const { result: pid } = await limited.wait(begun[40].id)
      const victim = workers.find((worker) => worker.pid === pid)
      victim.kill('SIGKILL')
      await once(victim, 'exit')
      appendFileSync(notesPath, `${pid} killed\n`)
      const ends = await Promise.all(begun.map(({ id }) => limited.wait(id)))
      expect(new Set(ends.map(({ status }) => status))).toEqual(new Set(['completed']))
      expect(peakConcurrency(readFileSync(notesPath, 'utf8'))).toEqual({ all: 5, group: 2 })
    })

    test("one tenant's 100,000 jobs delay another tenant's job by one round", async () => {
      const fair = job(own.node, 'fair')
      for (let added = 0; added < 100_000; added += 10_000)
        await fair.beginAll(jobsOf(10_000, () => 'large'))
      const order = []
      let small: Promise<unknown> | undefined
      const worker = fair.consume(async (_, { group }) => {
        if (order.push(group) !== 20) return
        small = fair.begin(0, { id: 'small', group: 'small' })
        await small
      })
      await expect.poll(() => small).toBeDefined()
      await fair.wait('small')
      await worker.stop()
      expect(order.indexOf('small')).toBe(20)
    })
  })
}
