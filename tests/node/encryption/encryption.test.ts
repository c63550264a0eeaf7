/** Encryption at rest in virtual time: the format, key rotation, and somebody who can write to the store. */
import { inspect } from 'node:util'
import { describe, expect, it } from 'vitest'
import { counter } from '../../../src/api/coordination.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { outbox, queue, topic } from '../../../src/api/messaging.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { EncryptedRecords } from '../../../src/node/encryption/records.ts'
import { holdfast } from '../../../src/node/holdfast.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { userDatabase } from '../../scenarios/user-database.sim.ts'

const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
const place = ['record', 'cards', 'ada']
const keys = (...secrets: string[]) => holdfast({ namespace: 'shop', secrets }).encryption
const failure = (code: string) => expect.objectContaining({ code })
const card = { space: 'cards', expected: 'absent', value: '"4111 1111"' } as const

function consumed(node: HoldfastNode): unknown[] {
  const seen: unknown[] = []
  const see = (payload: unknown) => void seen.push(payload)
  queue(node, 'orders').consume(see, { concurrency: 1 })
  topic(node, 'news').group('all').consume(see, { concurrency: 1 })
  return seen
}

describe('the keyring', () => {
  it('reads a value of format 1 that was made with Web Crypto', () => {
    const stored =
      'hf1.a82f1a7e.0123456789abcdef0123456789abcdef.BwcHBwcHBwcHBwcHA0R7YtuDvM4U_heV6tNvUq__NKLvRA'
    expect(keys(newer, older).decrypt(stored, place)).toBe('"Zoë"')
  })

  it('SC-5: no two values share a nonce, and no two processes a data key', () => {
    const values = [keys(older), keys(older)].flatMap((one) =>
      Array.from({ length: 600 }, () => one.encrypt('1', place).split('.')),
    )
    expect(new Set(values.map((parts) => parts[2])).size).toBe(2)
    expect(new Set(values.map((parts) => parts[3]?.slice(0, 16))).size).toBe(1_200)
  })

  it('SC-5: a value that was changed, cut or moved is refused', () => {
    const ring = keys(older)
    // Of this length, the last letter of Base64 has no spare bits.
    const stored = ring.encrypt(card.value, place)
    const refusal = expect.objectContaining({ code: expect.stringMatching(/corrupt|unavailable/) })
    for (const [at, letter] of [...stored].entries()) {
      const changed = [...stored].with(at, letter === 'a' ? 'b' : 'a').join('')
      expect(() => ring.decrypt(changed, place)).toThrow(refusal)
      expect(() => ring.decrypt(stored.slice(0, at), place)).toThrow(refusal)
    }
    expect(() => ring.decrypt(stored, place.with(2, 'bob'))).toThrow(failure('corrupt-data'))
    const { encryption } = holdfast({ namespace: 'other', secrets: [older] })
    expect(() => encryption.decrypt(stored, place)).toThrow(refusal)
  })

  it('SC-7: neither a logged node nor an error shows a secret', () => {
    const node = holdfast({ namespace: 'shop', secrets: [older] })
    expect(inspect(node, { depth: null, showHidden: true })).not.toContain(older)
    expect(() => keys('hunter2')).toThrow(/^(?!.*hunter2)secrets\[0\] has 7 characters; expected/)
  })
})

describe('encrypted stores', () => {
  it(
    'SC-5: after a rotation old records are read, and after re-encryption the old secret can go',
    withNode(async ({ node, another }) => {
      const records = (...secrets: string[]) => another({ secrets }).port('records')
      await (await node.port('records')).put({ ...card, key: 'plain' })
      const before = await records(older)
      for (let key = 0; key < 120; key++) await before.put({ ...card, key: `${key}`, dueInMs: 0 })
      const after = await records(newer)
      await expect(after.get('cards', '7')).rejects.toEqual(failure('unavailable'))
      await expect(after.get('cards', 'plain')).rejects.toEqual(failure('corrupt-data'))
      const both = (await records(newer, older, 'unencrypted')) as EncryptedRecords
      expect((await both.get('cards', '7'))?.value).toBe(card.value)
      expect([await both.reencrypt(), await both.reencrypt()]).toEqual([121, 0])
      const values = (await after.list('cards', { limit: 1_000 })).map(({ value }) => value)
      expect(values).toEqual(Array(121).fill(card.value))
      expect((await after.take('cards', { limit: 100, holdMs: 1_000 })).records).toHaveLength(100)
    }),
  )

  it(
    'a forged record does not hold up those that are due beside it, and counters count',
    withNode(async ({ node, another }) => {
      const secured = another({ secrets: [older] })
      const records = await secured.port('records')
      await (await node.port('records')).put({ ...card, key: 'forged', dueInMs: 0 })
      await records.put({ ...card, key: 'ada', dueInMs: 0 })
      const taken = await records.take('cards', { limit: 10, holdMs: 1_000 })
      expect(taken.records).toMatchObject([{ key: 'ada', value: card.value }])
      await counter(secured, 'sold').add('soap', 2)
      expect(await counter(secured, 'sold').get('soap')).toBe(2n)
    }),
  )

  it(
    'a process without the secret leaves messages to one that has it',
    withNode(async ({ node, another }) => {
      const [behind, ahead] = [another({ secrets: [older] }), another({ secrets: [newer, older] })]
      await queue(ahead, 'orders').send('order')
      await topic(ahead, 'news').send('news')
      for (const lacking of [node, behind]) {
        const seen = consumed(lacking)
        await lacking.start()
        await sleep(node.runtime.timers, 3_000)
        await lacking.stop()
        expect(seen).toEqual([])
      }
      const seen = consumed(ahead)
      await ahead.start()
      await sleep(node.runtime.timers, 15_000)
      expect(seen.sort()).toEqual(['news', 'order'])
    }),
  )

  it(
    'SC-4: a message that was put into the store without a secret reaches no handler',
    withNode(async ({ another }) => {
      const own = userDatabase()
      const database = sqlite(own as never)
      const [forger, node] = [another({ database }), another({ database, secrets: [older] })]
      const seen = consumed(node)
      const mail = outbox(node, 'mail')
      await node.start()
      await queue(forger, 'orders').send('forged')
      await topic(forger, 'news').send('forged')
      own.transact((tx) => {
        outbox(forger, 'mail').send(tx, queue(forger, 'orders'), 'forged')
        mail.send(tx, queue(node, 'orders'), 'real')
      })
      await sleep(node.runtime.timers, 5_000)
      expect(seen).toEqual(['real'])
      expect((await queue(node, 'orders').stats()).dead).toBe(1)
      expect((await topic(node, 'news').group('all').stats()).dead).toBe(1)
      expect(await mail.redrive('all')).toBe(1)
    }),
  )

  it(
    'a forged copy in the cache is absent, and can be filled again',
    withNode(async ({ node, another }) => {
      const [raw, cache] = [
        await node.port('cache'),
        await another({ secrets: [older] }).port('cache'),
      ]
      await raw.put('cards', 'ada', 'forged', 60_000)
      expect((await cache.read('cards', 'ada')).value).toBeUndefined()
      const { right } = await cache.read('cards', 'ada', { ttlMs: 1_000, staleMs: 0 })
      expect(right && (await cache.fill(right, card.value, 60_000))).toBe(true)
      expect((await cache.read('cards', 'ada')).value).toBe(card.value)
      expect((await raw.read('cards', 'ada')).value).not.toContain(card.value)
    }),
  )

  it(
    'the largest values fit, and larger ones are refused with their own size',
    withNode(
      async ({ node }) => {
        const orders = queue(node, 'orders')
        await orders.send('x'.repeat(159_998), { headers: { a: '€'.repeat(7_999) } })
        await expect(orders.send('€'.repeat(60_000))).rejects.toThrow('has 180002 bytes; expected')
        const records = await node.port('records')
        const value = `"${'x'.repeat(records.capabilities.valueMaxBytes - 2)}"`
        expect(await records.put({ ...card, key: 'ada', value })).toBeDefined()
      },
      { secrets: [older] },
    ),
  )
})
