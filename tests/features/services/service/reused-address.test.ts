import { expect, it } from 'vitest'
import {
  client,
  discovery,
  procedure,
  registration,
  serve,
  service,
} from '../../../../src/api/services.ts'
import { nodeSession } from '../../../../src/core/primitives/registration/node-session.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { registerOn } from '../../../../src/features/services/discovery/registration.ts'
import { rpcServer } from '../../../../src/features/services/rpc/server.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const stock = service('stock', { procedures: { who: procedure() } })
const timeoutMs = 2_000

const withNodes = (body) =>
  withNode(async ({ node, another }) => {
    const { runtime } = node
    const nodes = []
    function named(process, namespace = 'test') {
      const identity = { ...runtime.identity, process }
      nodes.push(another({ namespace, runtime: { ...runtime, identity } }))
      return nodes.at(-1)
    }
    async function serving(namespace) {
      const own = named(`of-${namespace}`, namespace)
      serve(own, stock, { who: () => namespace })
      const found = discovery(own, 'stock')
      await own.start()
      await sleep(runtime.timers, 500)
      return found.current().find(({ instance }) => instance === `of-${namespace}`)
    }
    await body({ node, named, serving }).finally(() => Promise.all(nodes.map((one) => one.stop())))
  })

it.each(['another namespace', 'a server that names none'])(
  'the address of a crashed server gets no call after it has passed to %s',
  (owner) =>
    withNodes(async ({ node, serving }) => {
      const unnamed = await rpcServer(node.runtime, { address: node.endpoint.listen })
      unnamed.serve(stock, { who: () => 'unnamed' })
      const { address } = owner === 'another namespace' ? await serving('staging') : unnamed
      const entry = { ...(await serving('test')), service: 'stock', address, ttlMs: 5_000 }
      await registerOn(node, nodeSession(node, 5_000), entry, new AbortController().signal)
      const calls = client(node, stock, { timeoutMs, attemptsMax: 1 })
      const results = await Promise.all(Array.from({ length: 20 }, () => calls.who()))
      await unnamed.close()
      expect(new Set(results)).toEqual(new Set(['test']))
    })(),
)

it(
  'a server of another namespace is called if its address is given or registered on purpose',
  withNodes(async ({ node, named, serving }) => {
    const { address } = await serving('partner')
    registration(node, 'stock', { address })
    await node.start()
    const fixed = client(named('fixed'), stock, { timeoutMs, endpoints: [address] })
    const found = client(node, stock, { timeoutMs })
    expect([await fixed.who(), await found.who()]).toEqual(['partner', 'partner'])
  }),
)
