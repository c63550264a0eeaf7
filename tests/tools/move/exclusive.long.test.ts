/** The keys of `flow.exclusive` under `holdfast move`, `erase` and `uninstall`. */
import { expect, it } from 'vitest'
import { workflow } from '../../../src/api/jobs.ts'
import { command, newStore, nodeOn } from '../erase/application.ts'

async function deploy(store: string, entered: string[]) {
  const node = nodeOn(store)
  const turns = workflow(node, 'turn', {}, (_, flow) =>
    flow.exclusive('till', async () => {
      await flow.step('enter', () => void entered.push(flow.id))
      if (flow.id === 'first') await flow.waitForSignal('go')
    }),
  )
  await node.start()
  return { node, turns }
}

it('moves a queue, reports its runs to erase, and is no obstacle to uninstall', async () => {
  const from = await newStore('sqlite')
  const to = await newStore('redis')
  const entered = []
  const before = await deploy(from, entered)
  for (const id of ['first', 'ann@mail.test', 'third']) {
    await before.turns.begin(null, { id })
    await expect.poll(async () => (await before.turns.find(id)).steps.length).toBeGreaterThan(0)
    await expect.poll(async () => (await before.turns.stats()).inFlight).toBe(0)
  }
  await expect.poll(() => entered).toEqual(['first'])
  await before.node.stop()
  const moved = await command(['move', '--namespace', 'shop', '--from', from, '--to', to])
  expect(moved.output).toContain('Both sides are equal')
  const listed = await command(['erase', '--store', to, '--text', 'ann@mail.test'])
  expect(listed.output).toContain('"holdfast:exclusive": 1 found')

  const after = await deploy(to, entered)
  await after.turns.signal('first', 'go')
  await after.turns.wait('third')
  expect(entered).toEqual(['first', 'ann@mail.test', 'third'])
  // The node stops before it has deleted the key, or at the same time.
  await after.turns.run(null, { id: 'last' })
  await after.node.stop()
  const removed = await command(['uninstall', '--namespace', 'shop', '--store', to, '--confirm'])
  expect(removed.code, removed.output).toBe(0)
}, 120_000)
