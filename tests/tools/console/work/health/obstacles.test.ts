import { expect, it } from 'vitest'
import { tokenBucket } from '../../../../../src/core/resilience/limiter/rate.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { schedules } from '../../../../../src/features/jobs/schedules/schedules.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createScheduleSource } from '../../../../../src/tools/console/work/schedules/source.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const test = (name, body) => it(name, withNode(body, { observe: [] }))
const healthOf = async (node, kind) => (await createJobSource(node, kind).names())[0].health

test('reports a job whose version no worker has, until it ends', async ({ node, another }) => {
  await using sender = another()
  job(node, 'pdf').consume(() => {})
  await node.start()
  const newer = job(sender, 'pdf', { version: 2 })
  await newer.begin(1, { id: 'a' })
  await pass(node, 12_000)
  expect((await healthOf(node, 'job')).stranded).toBeUndefined()
  await pass(node, 200_000)
  expect((await healthOf(node, 'job')).stranded).toEqual({ id: 'a', version: 2 })
  expect((await createJobSource(node, 'job').show('pdf', 'a')).notes[0]).toMatch(/has version 2/)
  await newer.cancel('a')
  expect((await healthOf(node, 'job')).stranded).toBeUndefined()
})

test('reports a run of an old version, until a worker has it', async ({ node, another }) => {
  await using old = another()
  workflow(node, 'order', { version: 2 }, () => {})
  await node.start()
  await workflow(old, 'order', {}, (_, flow) => flow.waitForSignal('paid')).begin(1, { id: 'o' })
  await pass(node, 22_000)
  expect((await healthOf(node, 'workflow')).stranded).toEqual({ id: 'o', version: 1 })
  await old.start()
  expect((await healthOf(node, 'workflow')).stranded).toBeUndefined()
})

test('reports a job that its worker cannot decrypt', async ({ node, another }) => {
  await using sender = another({ secrets: ['0123456789abcdefghijklmnopqrstuvwxyzABCDEFGH'] })
  job(node, 'pdf').consume(() => {})
  await node.start()
  await job(sender, 'pdf').begin(1, { id: 'a' })
  await pass(node, 22_000)
  expect((await healthOf(node, 'job')).stranded).toEqual({ id: 'a' })
})

test('tells the limits of the workers to a console without the definition', async ({
  node,
  another,
}) => {
  await using other = another()
  const rate = tokenBucket({ count: 10, everyMs: 60_000 })
  job(node, 'sync', { permits: 20, rate, groups: { permits: 2 } }).consume(() => {})
  await node.start()
  const text = '20 at once, 10 per 1 min, 2 at once in each group'
  expect((await healthOf(other, 'job')).limits).toEqual({ text, permits: 20, hasOthers: true })
})

test('says that a late schedule waits for its last run', async ({ node }) => {
  const digests = schedules(node, 'digest', { to: job(node, 'digest') })
  await digests.set('a', { everyMs: 10_000 })
  const note = async () => (await createScheduleSource(node).show('digest', 'a')).notes[0]
  await pass(node, 75_000)
  expect(await note()).toMatch(/no process has begun it/)
  await node.start()
  await pass(node, 75_000)
  expect(await note()).toMatch(/its last run is still waiting/)
})
