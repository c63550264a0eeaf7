import { expect, it } from 'vitest'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { withWorkflows } from '../../../../scenarios/workflow/fixture.sim.ts'

/** Idle workers in processes of their own. The answers to all but the first are slower. */
async function workers({ deploy, pass }, count, handler) {
  const seen = { exchanges: 0 }
  for (let number = 0; number < count; number++) {
    const { node } = await deploy((own) =>
      job(own, 'mail').consume((input) => handler(input, number)),
    )
    const store = await node.port('jobs')
    const { exchange } = store.batch
    store.batch.exchange = async (...values) => {
      seen.exchanges += 1
      if (number > 0) await pass(2)
      return exchange(...values)
    }
  }
  await pass(10)
  seen.exchanges = 0
  return seen
}

it(
  'does not ask the store once for each idle worker and job, and delays no job while the fastest is free',
  withWorkflows(async (fixture) => {
    const { node, pass } = fixture
    const handled = []
    const seen = await workers(fixture, 5, (input) => void handled.push(input))
    const mail = job(node, 'mail')
    for (let number = 0; number < 70; number++) {
      if (number === 50) seen.exchanges = 0
      await mail.begin(number)
      await pass(30)
      expect(handled).toHaveLength(number + 1)
    }
    // Two of the worker that runs it, and one of each other without the backoff.
    expect(seen.exchanges / 20).toBeLessThan(4)
  }),
)

it(
  'lets a waiting worker take over within 250 ms when the fastest is busy, and at once from then on',
  withWorkflows(async (fixture) => {
    const { node, pass } = fixture
    const handled = []
    await workers(fixture, 2, (input, number) =>
      input === 'long' ? pass(2_000) : void handled.push(number),
    )
    const mail = job(node, 'mail')
    for (let number = 0; number < 80; number++) await mail.begin(number).then(() => pass(30))
    expect(handled.splice(0)).toEqual(Array(80).fill(0))
    await mail.begin('long')
    await mail.begin('next')
    await pass(270)
    expect(handled).toHaveLength(1)
    await mail.begin('another')
    await pass(20)
    expect(handled).toHaveLength(2)
  }),
)

it(
  'starts a delayed job of another process on time while this one keeps adding its own',
  withWorkflows(async ({ node, deploy, pass }) => {
    const handled = []
    let own: ReturnType<typeof job>
    await deploy((worker) => {
      own = job(worker, 'mail')
      own.consume((input) => void handled.push(input), { concurrency: 8 })
    })
    await own.begin('local')
    await job(node, 'mail').begin('remote', { delayMs: 200 })
    for (let count = 0; count < 80; count++) await Promise.all([own.begin('local'), pass(3)])
    expect(handled).toContain('remote')
  }),
)

it(
  'starts each of a stream of briefly delayed jobs on time',
  withWorkflows(async (fixture) => {
    const handled = []
    await workers(fixture, 1, (input) => void handled.push(input))
    const mail = job(fixture.node, 'mail')
    for (let number = 0; number < 10; number++) {
      await mail.begin(number, { delayMs: 10 })
      await fixture.pass(45)
      expect(handled).toHaveLength(number + 1)
    }
  }),
)
