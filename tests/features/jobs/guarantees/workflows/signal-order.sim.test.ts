/** A signal that is stored while a step runs reaches its wait before the function gets the result of that step. */
import { workflow } from 'holdfast/jobs'
import { describe, expect, vi } from 'vitest'
import { test } from '../virtual-time.ts'

const listeners = {
  'a listener': (flow, onSignal) => void flow.waitForSignal('withdrawn').then(onSignal),
  'the loser of a race': (flow, onSignal) =>
    Promise.race([flow.waitForSignal('withdrawn').then(onSignal), flow.sleep('paid', 10)]),
}

describe.each(Object.entries(listeners))('%s', (_, listen) => {
  for (const outcome of ['returns', 'throws']) {
    test(`gets the signal of another process before a step that ${outcome}`, async (fixture) => {
      const { app: sender } = await fixture.deploy((node) =>
        workflow(node, 'order', { concurrency: 0 }, () => {}),
      )
      const orders = workflow(fixture.node, 'order', async (_, flow) => {
        const seen = []
        flow.waitForSignal('noted').then(() => void seen.push('noted'))
        await listen(flow, () => void seen.push('withdrawn'))
        async function pack() {
          await sender.signal(flow.id, 'noted')
          await sender.signal(flow.id, 'withdrawn')
          if (outcome === 'throws') throw new Error('no box')
        }
        await flow.step('pack', pack, { attemptsMax: 1 }).catch(() => {})
        return [...seen]
      })
      expect((await orders.run(null)).result).toEqual(['noted', 'withdrawn'])
    })
  }
})

test('a step ends although signals keep coming', async (fixture) => {
  let isSending = true
  const orders = workflow(fixture.node, 'order', async (_, flow) => {
    const listen = () => flow.waitForSignal('tick').then(listen)
    listen()
    await flow.step('pack', () => fixture.pass(50))
    await flow.step('ship', () => {
      isSending = false
    })
  })
  const { id } = await orders.begin(null)
  const fromMs = fixture.nowMs()
  const tick = () => orders.signal(id, 'tick').catch(() => {})
  while (isSending && fixture.nowMs() < fromMs + 3_000)
    await Promise.all([tick(), tick(), tick(), fixture.pass(1)])
  expect(isSending).toBe(false)
})

test('steps read nothing while no wait can take a message', async (fixture) => {
  const journal = vi.spyOn(await fixture.node.port('jobs'), 'journal')
  const orders = workflow(fixture.node, 'order', async (_, flow) => {
    await Promise.race([flow.waitForSignal('paid'), flow.sleep('patience', 10)])
    for (const name of ['pack', 'ship', 'mail']) await flow.step(name, () => {})
  })
  await orders.run(null)
  expect(journal).not.toHaveBeenCalled()
})
