/** The warning for a caller that waits for a job which nobody takes. */
import { job } from 'holdfast/jobs'
import { expect } from 'vitest'
import { test } from './virtual-time.ts'

test('run() without a worker warns after 10 s and then once a minute, and goes on waiting', async ({
  node,
  pass,
  events,
  deploy,
}) => {
  job(node, 'other').consume(() => {})
  const mail = job(node, 'mail')
  const ends = Promise.all([mail.run(1, { id: 'a' }), mail.run(2, { id: 'b' })])
  await pass(9_900)
  expect(events('jobWorkerMissing')).toEqual([])
  await pass(2_000)
  expect(events('jobWorkerMissing')).toMatchObject([{ kind: 'job', name: 'mail', id: 'a' }])
  await pass(60_000)
  expect(events('jobWorkerMissing')).toHaveLength(2)
  await deploy((worker) => job(worker, 'mail').consume((input) => input))
  expect(await ends).toMatchObject([{ result: 1 }, { result: 2 }])
})

test('neither a delay nor a busy worker causes that warning', async ({
  node,
  pass,
  events,
  deploy,
}) => {
  const mail = job(node, 'mail')
  const ends = Promise.all([1, 2].map((input) => mail.run(input, { delayMs: 30_000 })))
  await pass(25_000)
  await deploy((worker) => job(worker, 'mail').consume(() => pass(20_000)))
  await ends
  expect(events('jobWorkerMissing')).toEqual([])
})
