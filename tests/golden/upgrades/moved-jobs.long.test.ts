/** Jobs that release 0.3 wrote are moved whole, and can be worked on in the target. */

import { engineSuiteWith } from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { neverMs } from '../../../src/core/ports/jobs/stored-job.ts'
import { callsOn, end, fillStates, odd, statuses } from '../../tools/move/jobs/sample.ts'
import { contentsOf, copy, newContext, serverOf, sideOf } from '../../tools/move/jobs/sides.ts'
import { importEntry } from '../entry-point.mjs'
import { builtRelease, project, releases } from '../stores.mjs'

async function storeOf(build: string, engine: string, url: string, context) {
  const drivers = await importEntry(build, `drivers/${engine}`)
  const { jobs, close } = await drivers[engine](url).open(context)
  onTestFinished(close)
  return jobs
}

async function readsOf(store) {
  const reads = [await store.names()]
  for (const name of ['mail', 'order']) {
    for (const status of statuses) {
      const page = { status, fromMs: 0, toMs: neverMs, isNewestFirst: false, limit: 100 }
      for (const job of (await store.list(name, page)).jobs)
        reads.push([job, await store.journal(name, job.id, 0, 100)])
    }
  }
  return reads
}

for (const [from, to] of [
  ['sqlite', 'postgres'],
  ['postgres', 'sqlite'],
]) {
  engineSuiteWith(describe)('postgres', `from ${from} to ${to}`, () => {
    const [first, second] = [serverOf(from), serverOf(to)]

    test('the target has what 0.3 left in the source', async () => {
      const [sourceContext, targetContext] = [newContext(), newContext()]
      await fillStates(
        await storeOf(builtRelease(releases['0.3']), from, first.url(), sourceContext),
      )
      const reads = await readsOf(await storeOf(project, from, first.url(), sourceContext))
      expect(reads.length).toBeGreaterThan(30)

      const source = await sideOf(await first.driver(), sourceContext)
      const target = await sideOf(await second.driver(), targetContext)
      await copy(source, target)
      expect(await contentsOf(target)).toEqual(await contentsOf(source))

      const after = await storeOf(project, to, second.url(), targetContext)
      expect(await readsOf(after)).toEqual(reads)
      const mail = callsOn(after, 'mail')
      await mail.add({ id: 'later', group: 'a' })
      expect(await mail.take(20)).toEqual(['urgent', 'b9', 'requeued', 'b1', 'a9', 'a1', 'later'])
      expect(await mail.write({ id: 'running', lease: 'L', move: end() })).toEqual(['applied'])
      const repeat = { id: 'asleep', entries: [{ value: '', key: `step:${odd}` }] }
      expect(await callsOn(after, 'order').write(repeat)).toEqual(['repeated'])
    }, 900_000)
  })
}
