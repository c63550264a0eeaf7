/** An operator's cancel of a child job does not let a compensation overtake its handler. */
import { job } from 'holdfast/jobs'
import { expect } from 'vitest'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

async function prepare(fixture, compensates = true) {
  const log = []
  let finish = () => {}
  const finished = new Promise<void>((resolve) => {
    finish = resolve
  })
  await fixture.deploy((on) =>
    job(on, 'create').consume(() => finished.then(() => log.push('created'))),
  )
  const child = job(fixture.node, 'create')
  const options = compensates ? { compensate: () => void log.push('deleted') } : {}
  const runs = await begun(fixture, (flow) => flow.run('server', child, 0, options))
  await fixture.pass(1_000)
  return { log, finish, child, runs, id: (await runs.find('r')).steps[0].child.id }
}

for (const method of ['cancel', 'cancelAll']) {
  for (const afterMs of [0, 20_000]) {
    test(`${method} waits for a handler that returns after ${afterMs} ms`, async (fixture) => {
      const { log, finish, child, runs, id } = await prepare(fixture)
      expect(Number(await (method === 'cancel' ? child.cancel(id) : child.cancelAll()))).toBe(1)
      await fixture.pass(afterMs)
      finish()
      await runs.wait('r')
      expect([log, (await child.find(id)).status]).toEqual([['created', 'deleted'], 'cancelled'])
    })
  }
}

test('a second cancel ends a child whose handler hangs', async (fixture) => {
  const { log, child, runs, id } = await prepare(fixture)
  expect([await child.cancel(id), await child.cancelAll(), await child.cancel(id)]).toEqual([
    true,
    0,
    true,
  ])
  await runs.wait('r')
  expect(log).toEqual(['deleted'])
})

test('the child of a run without compensations ends at once', async (fixture) => {
  const { child, id } = await prepare(fixture, false)
  await child.cancel(id)
  expect((await child.find(id)).status).toBe('cancelled')
})
