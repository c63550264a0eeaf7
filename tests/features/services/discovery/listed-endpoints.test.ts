import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { discovery } from '../../../../src/features/services/discovery/discovery.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { client } from '../../../../src/features/services/service/client.ts'
import { serve } from '../../../../src/features/services/service/serve.ts'
import { upstream } from '../../../../src/features/services/upstream/upstream.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

/** Follows a function whose answer the test replaces. */
function following(first, test) {
  const events = recordedEvents()
  return withNode(
    async ({ node }) => {
      let answer = () => first
      const stock = discovery(node, 'stock', { from: (options) => answer(options) })
      await node.start()
      async function listedAfter(next, waitMs = 45_000) {
        answer = next
        await sleep(node.runtime.timers, waitMs)
        return stock.current().map(({ address }) => address)
      }
      await test({ node, stock, events, listedAfter })
    },
    { observe: events.observe },
  )
}

describe('endpoints from a function', () => {
  it(
    'are known at the start, with their weights and labels, and follow changes',
    following(
      ['a:1', { address: '[fd00::1]:2', weight: 3, metadata: { zone: 'b' } }, 'a:1'],
      async ({ stock, listedAfter, events }) => {
        expect(stock.current()).toMatchObject([
          { address: 'a:1', weight: 1 },
          { address: '[fd00::1]:2', weight: 3, metadata: { zone: 'b' } },
        ])
        expect(await listedAfter(async () => ['c:3'], 6_000)).toEqual(['c:3'])
        expect(await listedAfter(() => [])).toEqual([])
        expect(events.of('endpointListEmpty')).toHaveLength(1)
      },
    ),
  )

  const faults = {
    throws: () => {
      throw new Error('the registry is down')
    },
    'returns no list': async () => ({ nodes: [] }),
    'returns only invalid entries': () => ['undefined:undefined', null],
    'returns too many': () => Array.from({ length: 10_001 }, (_, port) => `a:${port + 1}`),
    'never returns': () => new Promise(() => {}),
  }
  for (const [name, fault] of Object.entries(faults)) {
    it(
      `stay as they were while it ${name}`,
      following(['a:1'], async ({ listedAfter, events }) => {
        expect(await listedAfter(fault)).toEqual(['a:1'])
        expect(events.of('endpointListingFailed')[0]).toMatchObject({ service: 'stock' })
        expect(await listedAfter(() => ['b:2'])).toEqual(['b:2'])
      }),
    )
  }

  it(
    'leave out an invalid entry, and name it once without its password',
    following(['a:1'], async ({ listedAfter, events }) => {
      const entries = [
        'b:2',
        'no-port',
        'http://ann:secret@c:3',
        { address: 'd:4', weight: -1 },
        { address: 'e:5', metadata: { zone: 1 } },
      ]
      expect(await listedAfter(() => entries)).toEqual(['b:2'])
      const reports = JSON.stringify(events.of('endpointInvalid'))
      expect(events.of('endpointInvalid')).toHaveLength(4)
      expect(reports).toMatch(/no-port.*d:4.*e:5/s)
      expect(reports).not.toContain('secret')
    }),
  )

  it(
    'abort the signal of a call that hangs, at its timeout and at the stop',
    following(['a:1'], async ({ node, listedAfter }) => {
      const signals = []
      await listedAfter(({ signal }) => new Promise(() => signals.push(signal)), 14_000)
      expect(signals.map(({ aborted }) => aborted)).toEqual([true, false])
      await node.stop()
      expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
    }),
  )

  it(
    'serve an upstream and a client',
    withNode(async ({ node, another }) => {
      const echo = service('echo', { procedures: { echo: procedure() } })
      const server = another()
      serve(server, echo, { echo: (text) => text })
      const registered = discovery(server, 'echo')
      await server.start()
      await sleep(node.runtime.timers, 2_000)
      const addresses = registered.current().map(({ address }) => address)
      expect(await client(node, echo, { from: async () => addresses }).echo('hi')).toBe('hi')
      const stock = upstream(node, 'stock', { from: () => ['a:1'] })
      expect(await stock.run(async ({ address }) => address)).toBe('a:1')
      await server.stop()
    }),
  )

  it(
    'are refused beside endpoints, or if from is no function',
    withNode(async ({ node }) => {
      expect(() => upstream(node, 'a', { from: () => [], endpoints: ['a:1'] })).toThrow('both set')
      expect(() => upstream(node, 'b', { from: ['a:1'] })).toThrow('from of the upstream "b" is')
    }),
  )
})
