import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing/simulator/node.ts'
import { OutcomeUnknownError } from '../../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import type { Schema } from '../../../../src/core/values/schema.ts'
import { configuration } from '../../../../src/features/coordination/configuration/configuration.ts'
import {
  readConfiguration,
  replaceConfiguration,
} from '../../../../src/features/coordination/configuration/configuration-record.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { openUnreliableRecords } from '../../../scenarios/decision/unreliable-store.sim.ts'

interface Pricing {
  readonly vatPercent: number
}
const initial: Pricing = { vatPercent: 19 }
const name = 'pricing'

/** Standard Schema by hand: a whole percentage. */
const schema: Schema<Pricing> = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate(value) {
      const { vatPercent } = value as Partial<Pricing>
      if (Number.isInteger(vatPercent)) return { value: { vatPercent: Number(vatPercent) } }
      return { issues: [{ message: 'no whole number', path: ['vatPercent'] }] }
    },
  },
}

describe('configuration', () => {
  it(
    'is initial until it is changed, and outlives all processes',
    withNode(async ({ node, another }) => {
      const first = another()
      await configuration(first, name, { initial }).ready()
      expect(configuration(first, name, { initial }).current()).toEqual(initial)
      const raise = (present: Pricing): Pricing => ({ vatPercent: present.vatPercent + 1 })
      expect(await configuration(first, name, { initial }).update(raise)).toEqual({
        vatPercent: 20,
      })
      expect(configuration(first, name, { initial }).current().vatPercent).toBe(20)
      await first.stop()
      const later = configuration(node, name, { initial })
      expect(() => later.current()).toThrow('has not been read yet')
      await node.start()
      expect(later.current().vatPercent).toBe(20)
    }),
  )

  it(
    'no change is lost, however many processes change it at once',
    withNode(async ({ node, another }) => {
      const nodes = [node, another(), another()]
      const counts = nodes.map((each) => configuration(each, 'count', { initial: 0 }))
      const changes = Array.from({ length: 30 }, (_, index) =>
        counts[index % 3]?.update((present) => present + 1),
      )
      await Promise.all(changes)
      expect(await counts[0]?.update((present) => present)).toBe(30)
      for (const each of nodes.slice(1)) await each.stop()
    }),
  )

  it(
    'G-13: those who watch hear of a change at once; what did not last may be skipped',
    withNode(async ({ node, another }) => {
      const other = another()
      const seen: number[] = []
      const stop = new AbortController()
      const watching = (async () => {
        const { signal } = stop
        for await (const value of configuration(node, 'count', { initial: 0 }).watch({ signal })) {
          seen.push(value)
        }
      })()
      const there = configuration(other, 'count', { initial: 0 })
      await sleep(node.runtime.timers, 10)
      await there.update(() => 1)
      await sleep(node.runtime.timers, 1_500)
      expect(seen).toEqual([0, 1])
      for (const value of [2, 3, 4]) await there.update(() => value)
      await sleep(node.runtime.timers, 1_500)
      expect(seen.at(-1)).toBe(4)
      stop.abort()
      await watching
      await other.stop()
    }),
  )

  it(
    'a change that does not match the schema is refused, and a mutated copy changes nothing',
    withNode(async ({ node }) => {
      const pricing = configuration(node, name, { initial, schema })
      await pricing.ready()
      const wrong = pricing.update(() => ({ vatPercent: 19.5 }))
      await expect(wrong).rejects.toMatchObject({ code: 'schema-mismatch', outcome: 'invalid' })
      const failing = pricing.update((present) => {
        Object.assign(present, { vatPercent: 99 })
        throw new RangeError('on second thoughts')
      })
      await expect(failing).rejects.toThrow('on second thoughts')
      expect(pricing.current()).toEqual(initial)
      const late = pricing.update((async () => initial) as never)
      await expect(late).rejects.toMatchObject({ code: 'invalid-argument' })
      const bad = configuration(node, 'bad', { initial: { vatPercent: 0.5 }, schema })
      await expect(node.start()).rejects.toMatchObject({ code: 'schema-mismatch' })
      expect(() => bad.current()).toThrow('has not been read yet')
    }),
  )

  it(
    'G-10: old and new processes run side by side',
    withNode(async ({ node, another }) => {
      const options = { observe: [] }
      const old = another(options)
      const before = configuration(old, 'vat', { initial: 19 })
      await old.start()
      await before.update(() => 20)
      const upgrade = { 1: (percent: unknown) => ({ vatPercent: Number(percent) }) }
      const present = configuration(node, 'vat', { initial, version: 2, upgrade })
      await node.start()
      expect(present.current()).toEqual({ vatPercent: 20 })
      await present.update(() => ({ vatPercent: 21 }))
      await sleep(node.runtime.timers, 60_000)
      // The old one cannot read it: it keeps what it knows, and changes nothing.
      expect(before.current()).toBe(20)
      await expect(before.update(() => 7)).rejects.toMatchObject({ code: 'format-too-new' })
      await old.stop()
    }),
  )

  it(
    'G-9: what the types forbid is refused by name, and never a TypeError',
    withNode(async ({ node }) => {
      const refused = expect.objectContaining({ code: 'invalid-argument' })
      for (const value of [null, Number.NaN, -1, 1e300, '', '\ud800'] as never[]) {
        expect(() => configuration(node, value, { initial })).toThrow(refused)
        expect(() => configuration(node, 'odd', value)).toThrow(refused)
        expect(() => configuration(node, 'odd', { initial, version: value })).toThrow(refused)
        expect(() => configuration(node, 'odd', { initial, upgrade: value })).toThrow(refused)
      }
    }),
  )
})

describe('a change whose answer got lost', () => {
  const stored = (value: number) => ({ version: 1, value })
  const withRecords = (body: (records: RecordStore) => Promise<void>) => () =>
    inVirtualTime(async (_world, runtime) => body(await openUnreliableRecords(runtime)))

  /** Loses the first answer, or the request itself, after `meanwhile`. */
  function losing(
    records: RecordStore,
    isStored: boolean,
    meanwhile = async () => {},
  ): RecordStore {
    let isFirst = true
    return {
      ...records,
      async put(write) {
        if (!isFirst) return records.put(write)
        isFirst = false
        if (isStored) await records.put(write)
        await meanwhile()
        throw new OutcomeUnknownError('the answer got lost')
      },
    }
  }
  async function others(records: RecordStore, count: number): Promise<void> {
    for (let index = 0; index < count; index += 1) {
      const before = await readConfiguration(records, name)
      await replaceConfiguration(records, name, before, stored(-index), `other-${index}`)
    }
  }

  it(
    'G-1: is found, also below the changes of others',
    withRecords(async (records) => {
      const bad = losing(records, true, () => others(records, 3))
      const written = await replaceConfiguration(bad, name, undefined, stored(7), 'mine')
      expect(written?.writes).toEqual(['other-2', 'other-1', 'other-0', 'mine'])
    }),
  )

  it(
    'G-1: is known not to have happened if somebody else was faster',
    withRecords(async (records) => {
      await others(records, 20)
      const before = await readConfiguration(records, name)
      const bad = losing(records, false, () => others(records, 3))
      expect(await replaceConfiguration(bad, name, before, stored(7), 'mine')).toBeUndefined()
    }),
  )

  it(
    'G-1: is sent again if nothing happened, and said to be unknown if too much did',
    withRecords(async (records) => {
      const again = losing(records, false)
      const written = await replaceConfiguration(again, name, undefined, stored(7), 'mine')
      expect(written?.writes).toEqual(['mine'])
      const bad = losing(records, true, () => others(records, 20))
      const lost = replaceConfiguration(bad, name, written, stored(8), 'second')
      await expect(lost).rejects.toMatchObject({ outcome: 'unknown' })
    }),
  )
})
