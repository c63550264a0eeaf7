import { inspect } from 'node:util'
import { describe, expect, it } from 'vitest'
import { simulatedCertificate } from '../../../../src/api/testing/simulator.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { client } from '../../../../src/features/services/service/client.ts'
import { type Call, serve } from '../../../../src/features/services/service/serve.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const named = procedure<void, string | undefined>()
const bank = service('bank', { procedures: { read: named, pay: named, wipe: named } })
const who = (_: unknown, { caller }: Call) => caller
const handlers = { read: who, pay: who, wipe: who }
const allow = { read: ['order', 'search'], pay: ['order'] }
const times = { timeoutMs: 5_000 }
const as = (...names: string[]) => ({ tls: simulatedCertificate(names) })

describe('calls over TLS', () => {
  it(
    'SC-3: only those on the list of a procedure reach its handler',
    withNode(async ({ node, another }) => {
      const seen: unknown[] = []
      node.on('callerRefused', (event) => seen.push(event))
      const pay = (_: unknown, { caller }: Call) => void seen.push(caller)
      serve(node, bank, { ...handlers, pay }, { allow })
      await node.start()
      await using order = another(as('order'))
      await using search = another(as('search', 'order'))
      await client(order, bank, times).pay()
      const refused = { code: 'refused', outcome: 'not-applied' }
      await expect(client(search, bank, times).pay()).rejects.toMatchObject(refused)
      await expect(client(order, bank, times).wipe()).rejects.toMatchObject(refused)
      expect(seen).toEqual([
        'order',
        { service: 'bank', procedure: 'pay', caller: 'search' },
        { service: 'bank', procedure: 'wipe', caller: 'order' },
      ])
    }, as('bank')),
  )

  it(
    'ten refusals of one caller within a minute raise one event and an alert',
    withNode(async ({ node, another }) => {
      const sections = new Map<string, () => unknown>()
      const snapshot = (name: string, read: () => unknown) => {
        sections.set(name, read)
        return () => {}
      }
      await using server = another({ ...as('bank'), observe: [{ snapshot }] })
      await using search = another(as('search'))
      const raised: string[] = []
      server.on('callerRefusedOften', ({ caller }) => raised.push(caller))
      serve(server, bank, handlers, { allow })
      await server.start()
      async function wipe(caller: typeof node, count: number, everyMs: number) {
        for (let done = 0; done < count; done++) {
          await expect(client(caller, bank, times).wipe()).rejects.toThrow('not allowed')
          await sleep(node.runtime.timers, everyMs)
        }
      }
      await wipe(search, 12, 7_000)
      await wipe(node, 9, 0)
      expect(raised).toEqual([])
      await wipe(node, 1, 0)
      expect(raised).toEqual(['order'])
      await wipe(node, 20, 0)
      expect(raised).toEqual(['order'])
      expect(sections.get('refused-callers')?.()).toMatchObject([
        { caller: 'order', procedure: 'wipe' },
      ])
    }, as('order')),
  )

  it(
    'SC-1: without a list nobody may call, and without a certificate nobody connects',
    withNode(async ({ node, another }) => {
      serve(node, bank, handlers)
      await node.start()
      await expect(client(node, bank, times).read()).rejects.toMatchObject({ code: 'refused' })
      await using plain = another({ tls: false })
      await expect(client(plain, bank, times).read()).rejects.toMatchObject({ code: 'unavailable' })
    }, as('bank')),
  )

  it(
    'SC-3: the id of another caller does not fetch its answer',
    withNode(async ({ node, another }) => {
      serve(node, bank, handlers, { allow })
      await node.start()
      for (const name of allow.read) {
        await using caller = another(as(name))
        expect(await client(caller, bank, times).read(undefined, { id: 'same' })).toBe(name)
      }
    }, as('bank')),
  )

  it(
    'SC-2: a process cannot pose as a service that its certificate does not name',
    withNode(async ({ node }) => {
      serve(node, bank, handlers, { allow })
      await node.start()
      await expect(client(node, bank, times).read()).rejects.toThrow(
        '["order"]; expected the subjectAltName DNS:bank',
      )
    }, as('order')),
  )

  it(
    'SC-2: a call names an expired certificate, and works when it is renewed',
    withNode(async ({ node, another }) => {
      serve(node, bank, handlers, { allow })
      await node.start()
      let tls = simulatedCertificate(['order'], { validUntilMs: 1_000 })
      await using order = another({ tls: () => tls })
      await expect(client(order, bank, times).pay()).rejects.toMatchObject({
        code: 'unavailable',
        message: expect.stringContaining('"order" expired at 1970-01-01T00:00:01'),
      })
      tls = as('order').tls
      await sleep(node.runtime.timers, 2_000)
      expect(await client(order, bank, times).pay()).toBe('order')
    }, as('bank')),
  )

  it(
    'SC-1: a list that could not be enforced is refused',
    withNode(async ({ node }) => {
      expect(() => serve(node, bank, handlers, { allow })).toThrow('expected holdfast({ tls })')
      expect(() => serve(node, bank, handlers, { allow: { pya: [] } as never })).toThrow('"pya"')
      expect(() => serve(node, bank, handlers, { allow: { pay: 'order' as never } })).toThrow(
        'expected a list',
      )
    }),
  )

  it('SC-1, SC-7: other machines need tls or tls: false, and a logged node shows no key', async () => {
    const open = { namespace: 'test', listen: '0.0.0.0:7000' }
    expect(() => holdfast(open)).toThrow('listen is "0.0.0.0:7000": without tls')
    await holdfast({ ...open, tls: false }).stop()
    await using node = holdfast({ ...open, tls: { ca: 'a', cert: 'b', key: 'PRIVATE' } })
    expect(inspect(node, { depth: 9 })).not.toContain('PRIVATE')
  })
})
