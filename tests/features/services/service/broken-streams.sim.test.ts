import { expect, it } from 'vitest'
import { z } from 'zod'
import {
  client,
  procedure,
  roundRobin,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const prices = service('prices', { procedures: { list: procedure({ output: streamOf(z.int()) }) } })

it.each([
  ['a bug', new Error('a bug'), 5],
  ['a refusal', refuse('no more'), 10],
])('a stream that ends with %s is judged by that end', async (_, thrown, expected) => {
  let counted = 0
  const count = (name: string, labels: unknown) => {
    if (name === 'rpcCalls' && Object(labels).outcome !== 'ok') counted += 1
  }
  await withNode(
    async ({ node, another }) => {
      const hosts = ['well', 'broken'].map((process) => {
        const host = another({
          runtime: { ...node.runtime, identity: { ...node.runtime.identity, process } },
        })
        serve(host, prices, {
          async *list() {
            yield 1
            if (process === 'broken') throw thrown
          },
        })
        return host
      })
      await Promise.all(hosts.map((host) => host.start()))
      await sleep(node.runtime.timers, 500)
      const { list } = client(node, prices, { timeoutMs: 1_000, balancer: roundRobin() })
      let failed = 0
      for (let call = 0; call < 20; call++) {
        try {
          for await (const item of await list(undefined)) void item
        } catch {
          failed += 1
        }
      }
      await Promise.all(hosts.map((host) => host.stop()))
      expect([failed, counted]).toEqual([expected, expected])
    },
    { observe: [{ count }] },
  )()
})
