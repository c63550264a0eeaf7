import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { queue } from '../../../../src/api/messaging.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { configuration } from '../../../../src/features/coordination/configuration/configuration.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const seconds = z.number().transform((count) => count * 1_000)

describe('a configuration with a schema', () => {
  it(
    'applies a transform once, to initial, to untouched fields and to changed ones',
    withNode(async ({ node }) => {
      const rule = z.object({ name: z.string(), timeout: seconds, isOn: z.boolean() })
      const schema = z.object({
        timeout: seconds,
        pause: seconds.prefault(2),
        banner: z.string(),
        rules: z.array(rule),
      })
      const rules = ['a', 'b', 'c'].map((name, index) => ({ name, timeout: index + 1, isOn: true }))
      const settings = configuration(node, 'settings', {
        schema,
        initial: { timeout: 5, banner: '', rules },
      })
      await node.start()
      expect(settings.current().timeout).toBe(5_000)
      await settings.update((now) => ({ ...now, banner: 'a' }))
      await settings.update((now) => ({
        ...now,
        rules: [{ ...now.rules[2], isOn: false }, now.rules[1]],
      }))
      expect(await settings.update((now) => ({ ...now, timeout: 7 }))).toEqual({
        timeout: 7_000,
        pause: 2_000,
        banner: 'a',
        rules: [
          { name: 'c', timeout: 3_000, isOn: false },
          { name: 'b', timeout: 2_000, isOn: true },
        ],
      })
    }),
  )

  it(
    'removes the right element of an array that the schema sorts',
    withNode(async ({ node }) => {
      const schema = z.object({ blocked: z.array(z.string()).transform((all) => all.toSorted()) })
      const shop = configuration(node, 'shop', {
        schema,
        initial: { blocked: ['eve', 'bob', 'ada'] },
      })
      const without = await shop.update(({ blocked }) => ({
        blocked: blocked.filter((one) => one !== 'ada'),
      }))
      expect(without.blocked).toEqual(['bob', 'eve'])
    }),
  )

  it(
    'keeps fields that an old process does not know, and deletes those that it removes',
    withNode(async ({ node, another }) => {
      const tax = z.object({ percent: z.number() })
      const before = z.object({ tax, note: z.string().optional() })
      const after = before.extend({
        tax: tax.extend({ region: z.string() }),
        blocked: z.array(z.string()),
      })
      const initial = { tax: { percent: 19, region: 'eu' }, note: 'x', blocked: [] }
      const newer = configuration(node, 'shop', { schema: after, initial })
      await newer.update((now) => ({ ...now, blocked: ['eve'] }))
      const old = another()
      await configuration(old, 'shop', { schema: before, initial }).update((_) => ({
        tax: { percent: 20 },
      }))
      expect(await newer.update((now) => now)).toEqual({
        tax: { percent: 20, region: 'eu' },
        blocked: ['eve'],
      })
      await old.stop()
    }),
  )

  it(
    'refuses a change that the schema would drop',
    withNode(async ({ node }) => {
      const schema = z
        .object({ seconds: z.number() })
        .transform((given) => ({ ms: given.seconds * 1_000 }))
      const pause = configuration(node, 'pause', { schema, initial: { seconds: 1 } })
      await expect(pause.update((_) => ({ ms: 5 }))).rejects.toThrow(
        'would ignore the change of "ms"',
      )
      expect(await pause.update(() => ({ seconds: 2 }))).toEqual({ ms: 2_000 })
    }),
  )

  it(
    'replaces a value that a tightened schema rejects, but does not build on it',
    withNode(async ({ node, another }) => {
      const old = another()
      await configuration(old, 'sale', { initial: { percent: 0 } }).update(() => ({ percent: 200 }))
      await old.stop()
      const sale = configuration(node, 'sale', {
        initial: { percent: 0 },
        schema: z.object({ percent: z.number().max(100) }),
      })
      await expect(sale.update((now) => now)).rejects.toMatchObject({ code: 'schema-mismatch' })
      expect(await sale.update(() => ({ percent: 50 }))).toEqual({ percent: 50 })
    }),
  )

  it(
    'does not pass initial off as the stored value',
    withNode(async ({ node }) => {
      await node.start()
      const flags = configuration(node, 'flags', { initial: { isOn: true } })
      expect(() => flags.current()).toThrow('has not been read yet')
      await flags.ready()
      expect(flags.current()).toEqual({ isOn: true })
    }),
  )

  it(
    'is read before a consumer gets its first message',
    withNode(async ({ node }) => {
      const orders = queue(node, 'orders')
      await orders.send(1)
      const { port } = node
      node.port = (name) =>
        sleep(node.runtime.timers, name === 'records' ? 500 : 0).then(() => port(name))
      const attempts = []
      orders.consume((_, { attempt }) => void attempts.push([flags.current(), attempt]))
      const flags = configuration(node, 'flags', { initial: 'on' })
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(attempts).toEqual([['on', 1]])
    }),
  )
})
