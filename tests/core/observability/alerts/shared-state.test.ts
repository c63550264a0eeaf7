import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { alert } from '../../../../src/core/observability/alerts/alert.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

const test = (name, body) =>
  it(name, () =>
    inVirtualTime(async (world, runtime) => {
      const [sent, nodes] = [new Map(), []]
      const pass = (seconds) => sleep(runtime.timers, seconds * 1_000)
      async function start(value, options = {}) {
        const process = { value, isMuted: false, isStoreDown: false }
        const identity = { ...runtime.identity, process: `process-${nodes.length}` }
        const node = world.node(
          { ...runtime, identity },
          { otherwise: sqlite('/a.db'), observe: [] },
        )
        nodes.push(node)
        const port = (name) =>
          process.isStoreDown ? Promise.reject(new UnavailableError('down')) : node.port(name)
        async function send({ state }, { id }) {
          if (process.isMuted) throw new UnavailableError('down')
          sent.set(id, state)
        }
        alert({ ...node, port }, 'wait', {
          when: () => process.value,
          above: 100,
          forMs: 10_000,
          everyMs: 1_000,
          notify: { webhook: { send }, to: 'https://pager.example' },
          ...options,
        })
        await node.start()
        return Object.assign(process, { stop: () => node.stop({ drainMs: 0 }) })
      }
      await body({ start, pass, sent: () => [...sent.values()] }).finally(() =>
        Promise.all(nodes.map((node) => node.stop({ drainMs: 0 }))),
      )
    }),
  )

test('three processes notify once, and it clears with the last of them', async (given) => {
  const { start, pass, sent } = given
  const [one, two] = [await start(500), await start(500), await start(0)]
  await pass(200)
  one.value = 0
  await pass(200)
  expect(sent()).toEqual(['raised'])
  two.value = 0
  await pass(200)
  expect(sent()).toEqual(['raised', 'cleared'])
})

test('a restart neither repeats a raise nor forgets to clear', async ({ start, pass, sent }) => {
  for (const downSeconds of [1, 600]) {
    const process = await start(500)
    await pass(30).then(process.stop)
    await pass(downSeconds)
  }
  expect(sent()).toEqual(['raised'])
  await start(0)
  await pass(15)
  expect(sent()).toEqual(['raised', 'cleared'])
})

test('forMs counts across restarts', async ({ start, pass, sent }) => {
  for (const _ of [1, 2, 3]) await start(500).then(({ stop }) => pass(4).then(stop))
  expect(sent()).toEqual(['raised'])
})

test('another process clears the alert of one that is gone, and sends what it could not', async (given) => {
  const { start, pass, sent } = given
  const [gone] = [await start(500), await start(0)]
  gone.isMuted = true
  await pass(20).then(gone.stop)
  await pass(200)
  expect(sent()).toEqual(['raised', 'cleared'])
})

test('it notifies while the store is down, and not again afterwards', async (given) => {
  const { start, pass, sent } = given
  const process = await start(500)
  process.isStoreDown = true
  await pass(20)
  expect(sent()).toEqual(['raised'])
  process.isStoreDown = false
  await pass(100)
  process.value = 0
  await pass(20)
  expect(sent()).toEqual(['raised', 'cleared'])
})

test('with shared: false, each process notifies', async ({ start, pass, sent }) => {
  for (const _ of [1, 2]) await start(500, { shared: false })
  await pass(20)
  expect(sent()).toEqual(['raised', 'raised'])
})
