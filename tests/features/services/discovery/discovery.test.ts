import { describe, expect, it } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { discovery } from '../../../../src/features/services/discovery/discovery.ts'
import { registration } from '../../../../src/features/services/discovery/registration.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { client } from '../../../../src/features/services/service/client.ts'
import { serve } from '../../../../src/features/services/service/serve.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const address = '10.0.0.5:7000'

describe('discovery', () => {
  it(
    'a registration is listed from the start of its node to its end',
    withNode(async ({ node, another }) => {
      const identity = { ...node.runtime.identity, process: 'resizer-1' }
      const owner = another({ runtime: { ...node.runtime, identity } })
      registration(owner, 'resizer', { address, metadata: { zone: 'b' } })
      const resizers = discovery(node, 'resizer')
      await node.start()
      expect(resizers.current()).toEqual([])
      const lists: string[][] = []
      const stop = new AbortController()
      const watching = (async () => {
        for await (const list of resizers.watch({ signal: stop.signal })) {
          lists.push(list.map(({ instance, metadata }) => `${instance} ${metadata.zone}`))
        }
      })()
      await owner.start()
      await sleep(node.runtime.timers, 2_000)
      expect(resizers.current()).toMatchObject([{ address, instance: 'resizer-1' }])
      await owner.stop()
      await sleep(node.runtime.timers, 2_000)
      stop.abort()
      await watching
      expect(lists).toEqual([[], ['resizer-1 b'], []])
    }),
  )

  it(
    'who only looks is told soon, without a start',
    withNode(async ({ node, another }) => {
      const owner = another()
      registration(owner, 'resizer', { address })
      await owner.start()
      expect(discovery(node, 'resizer').current()).toEqual([])
      await sleep(node.runtime.timers, 1_000)
      expect(discovery(node, 'resizer').current()).toHaveLength(1)
      await owner.stop()
    }),
  )

  it(
    'starts from its file while the registry cannot be opened, and then follows the registry',
    withNode(async ({ node, another }) => {
      const owner = another()
      registration(owner, 'resizer', { address })
      await owner.start()
      const file = '/resizers.json'
      discovery(node, 'resizer', { file })
      await node.start()
      await sleep(node.runtime.timers, 2_000)
      await node.stop()

      const restarted = another()
      const { port } = restarted
      let isDown = true
      Object.assign(restarted, {
        port: (name) => (isDown ? Promise.reject(new UnavailableError('no registry')) : port(name)),
      })
      const resizers = discovery(restarted, 'resizer', { file })
      await restarted.start()
      expect(resizers.current()).toMatchObject([{ address }])
      isDown = false
      await sleep(node.runtime.timers, 10_000)
      await owner.stop()
      await sleep(node.runtime.timers, 2_000)
      expect(resizers.current()).toEqual([])
      await restarted.stop()
    }),
  )

  it(
    'a client can be sent elsewhere',
    withNode(async ({ node, another }) => {
      const echo = service('echo', { procedures: { say: procedure<string, string>() } })
      const host = another({ listen: 'machine:7000' })
      serve(host, echo, { say: (text) => text })
      registration(host, 'elsewhere', { address: 'machine:7000' })
      await host.start()
      const endpoints = discovery(node, 'elsewhere')
      expect(await client(node, echo, { timeoutMs: 1_000, endpoints }).say('hi')).toBe('hi')
      await host.stop()
    }),
  )

  it(
    'an address that nobody can reach is refused',
    withNode(async ({ node }) => {
      for (const wrong of ['0.0.0.0:80', ':80', 'host', 'host:0', 'host:99999', '::1:80', '']) {
        expect(() => registration(node, 'web', { address: wrong })).toThrow('address')
      }
      for (const fine of ['host:80', '[::1]:80']) registration(node, fine, { address: fine })
      expect(() => discovery(node, 'a/b')).toThrow('expected no "/"')
    }),
  )
})
