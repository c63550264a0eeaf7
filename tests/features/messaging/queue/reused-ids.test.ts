import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { isOtherMessage, messageDigest } from '../../../../src/core/ports/data/message-digest.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const reused = { code: 'id-reused', outcome: 'invalid' }

describe('an id that is sent again', () => {
  it.for([{}, { secrets: ['a secret of at least thirty-two characters'] }])(
    'QU-6: a queue refuses another payload or key, and drops a repeat: %o',
    (options) =>
      withNode(async ({ node }) => {
        const bills = queue(node, 'bills')
        const sent = { id: '1', key: 'a' }
        await bills.send({ to: 'a', cents: 1 }, sent)
        await bills.send({ cents: 1, to: 'a' }, { ...sent, headers: { attempt: '2' } })
        await expect(bills.send({ to: 'a', cents: 2 }, sent)).rejects.toMatchObject(reused)
        await expect(bills.send({ to: 'a', cents: 1 }, { id: '1' })).rejects.toMatchObject(reused)
        await bills.send({ to: 'a', cents: 3 }, { ...sent, throttle: true })
        expect((await bills.stats()).waiting).toBe(1)
        await bills.cancel('1')
        await bills.send({ to: 'a', cents: 2 }, sent)
        await bills.send({ to: 'a', cents: 2 }, sent)
        expect((await bills.stats()).waiting).toBe(1)
      }, options)(),
  )

  it(
    'sendAll names the messages whose ids are reused',
    withNode(async ({ node }) => {
      const bills = queue(node, 'bills')
      const list = [1, 2, 1].map((payload) => ({ id: 'same', payload }))
      await expect(bills.sendAll(list)).rejects.toMatchObject({
        outcome: 'unknown',
        cause: reused,
        details: { indexes: [1] },
      })
      await expect(bills.sendAll(list.slice(1, 2))).rejects.toMatchObject(reused)
    }),
  )

  it(
    'the content of a collection counts, although its JSON is empty',
    withNode(async ({ node }) => {
      const bills = queue(node, 'bills')
      for (const _ of [1, 2]) await bills.send(new Set([1]), { id: '1' })
      await expect(bills.send(new Set([2]), { id: '1' })).rejects.toMatchObject(reused)
    }),
  )

  it(
    'a retry by the next version of a program is a repeat',
    withNode(async ({ node, another }) => {
      await queue(node, 'bills').send({ euros: 1 }, { id: '1' })
      const next = queue(another(), 'bills', { version: 2 })
      await next.send({ cents: 100 }, { id: '1' })
      expect((await next.stats()).waiting).toBe(1)
    }),
  )

  it(
    'a group gets each payload once, also across a takeover',
    withNode(async ({ node, another }) => {
      const got = []
      for (const payloads of ['aab', 'bac']) {
        for (const payload of payloads) await topic(node, 'sales').send(payload, { id: '1' })
        const own = another()
        topic(own, 'sales')
          .group('books')
          .consume((payload) => void got.push(payload))
        await own.start()
        await sleep(node.runtime.timers, 1_000)
        await own.stop()
      }
      expect(got).toEqual(['a', 'b', 'c'])
    }),
  )

  it(
    'a group takes a date for the text that release 0.6 sends for it',
    withNode(async ({ node }) => {
      const sales = topic(node, 'sales')
      const at = new Date(0)
      const got = []
      for (const payload of [{ at: at.toJSON() }, { at }]) await sales.send(payload, { id: '1' })
      sales.group('books').consume((payload) => void got.push(payload))
      await node.start()
      await sleep(node.runtime.timers, 1_000)
      expect(got).toHaveLength(1)
    }),
  )

  it.for([
    ['queue', { key: 'k' }],
    ['topic', { key: 'k' }],
    ['topic', {}],
    ['topic', { throttle: true }],
  ] as const)('is delivered once after each discard: %o', ([kind, options]) =>
    withNode(async ({ node }) => {
      const bills = queue(node, 'bills')
      const sales = topic(node, 'sales')
      const [sender, reader] = kind === 'queue' ? [bills, bills] : [sales, sales.group('books')]
      let calls = 0
      reader.consume(() => (++calls < 3 ? refuse('not yet') : undefined))
      await node.start()
      for (const round of [1, 2, 3]) {
        for (const _ of [1, 2]) await sender.send({ at: new Date(0) }, { id: '1', ...options })
        await sleep(node.runtime.timers, 5_000)
        expect(calls).toBe(round)
        expect(await reader.discard(['1'])).toBe(round < 3 ? 1 : 0)
      }
    })(),
  )
})

describe('the digest of a message', () => {
  const digest = (value) => messageDigest('1', [JSON.stringify(value)])

  it('is a stored format', () => {
    expect(digest({ id: 7, lines: ['a"', { b: null }] })).toMatchInlineSnapshot(`615138050387409`)
  })

  it('ignores only the order of members', () => {
    expect(digest([{ a: { b: 1, c: '",{' }, d: 2 }])).toBe(
      digest([{ d: 2, a: { c: '",{', b: 1 } }]),
    )
    const values: unknown[] = [
      { a: { b: 1 }, c: 2 },
      { a: { b: 1, c: 2 } },
      '{1,2}',
      '{2,1}',
      [[]],
      [{}],
    ]
    for (let a = 0; a < 30; a++) {
      for (let b = 0; b < 30; b++) values.push({ a, b }, [a, b], [{ a }, { a: b }], `${a} ${b}`)
    }
    expect(new Set(values.map(digest)).size).toBe(values.length)
    expect(isOtherMessage(digest(1), digest(2))).toBe(true)
  })
})
