import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { RegistryEntry } from '../../../../src/core/ports/registry.ts'
import {
  leftValue,
  type MembershipList,
  membershipList,
  registrationKey,
} from '../../../../src/core/primitives/registration/membership-list.ts'

const entryOf = (name: string, incarnation: number, value = `${name}${incarnation}`) => {
  const id = { incarnation: BigInt(incarnation), sequence: 1 }
  const entry: RegistryEntry = {
    key: registrationKey('p/', name, id),
    value,
    incarnation: id.incarnation,
  }
  return entry
}
const put = (...entries: RegistryEntry[]) => ({ kind: 'changes', put: entries, gone: [] }) as const
const gone = (...entries: RegistryEntry[]) =>
  ({ kind: 'changes', put: [], gone: entries.map(({ key }) => key) }) as const
const snapshot = (...entries: RegistryEntry[]) => ({ kind: 'snapshot', entries }) as const

const fresh = (): MembershipList<string> =>
  membershipList({ prefix: 'p/', read: (text) => (text === 'damaged' ? undefined : text) })
const shown = (known: MembershipList<string>): string => known.present().toSorted().join(' ')

describe('membershipList', () => {
  it('RG-1: the last born counts, whatever comes or goes of the older one', () => {
    const known = fresh()
    known.apply(snapshot(entryOf('a', 1), entryOf('a', 2)), 0)
    expect(shown(known)).toBe('a2')
    known.apply(gone(entryOf('a', 1)), 0)
    expect(shown(known)).toBe('a2')
    known.apply(put(entryOf('a', 1, 'late')), 0)
    expect(shown(known)).toBe('a2')
    known.apply(gone(entryOf('a', 2)), 0)
    known.apply(put(entryOf('a', 1)), 0)
    expect(shown(known)).toBe('')
    known.apply(put(entryOf('a', 3)), 0)
    expect(shown(known)).toBe('a3')
  })

  it('RG-4: who said that it leaves does not come back by old news; who vanished may', () => {
    const known = fresh()
    known.apply(snapshot(entryOf('a', 1), entryOf('b', 1)), 0)
    known.apply(put(entryOf('a', 1, leftValue)), 5)
    known.apply(gone(entryOf('a', 1), entryOf('b', 1)), 7)
    expect(known.vanished()).toEqual([{ value: 'b1', sinceMs: 7 }])
    expect(known.apply(put(entryOf('a', 1)), 8)).toEqual(['resurrectionRefused'])
    expect(known.apply(put(entryOf('b', 1)), 8)).toEqual([])
    expect(shown(known)).toBe('b1')
    expect(known.vanished()).toEqual([])
  })

  it('what a snapshot leaves out has vanished; what cannot be read is passed over', () => {
    const known = fresh()
    known.apply(snapshot(entryOf('a', 1), entryOf('b', 1)), 0)
    const strange = { ...entryOf('c', 1), key: 'p/c' }
    const doubts = known.apply(snapshot(entryOf('b', 1), strange, entryOf('d', 1, 'damaged')), 3)
    expect(doubts).toEqual(['entryUnreadable', 'entryUnreadable'])
    expect(shown(known)).toBe('b1')
    expect(known.vanished()).toEqual([{ value: 'a1', sinceMs: 3 }])
    expect(known.entries().map(({ key }) => key)).toEqual(['p/b/1.1', 'p/a/1.1'])
  })

  it('G-11: what is remembered of those gone is bounded', () => {
    const known = fresh()
    for (let index = 0; index < 25_000; index++) {
      known.apply(put(entryOf(`i${index}`, 1, leftValue)), 0)
    }
    expect(known.apply(put(entryOf('i24999', 1)), 0)).toEqual(['resurrectionRefused'])
    expect(known.apply(put(entryOf('i0', 1)), 0)).toEqual([])
  })

  it('RG-2: changes after a snapshot give the same as a later snapshot', async () => {
    const steps = fc.array(
      fc.record({
        name: fc.constantFrom('a', 'b', 'c'),
        step: fc.constantFrom('comes', 'changes', 'leaves', 'vanishes'),
      }),
      { maxLength: 60 },
    )
    await fc.assert(
      fc.property(steps, fc.nat(), (history, cut) => {
        const store = new Map<string, RegistryEntry>()
        const [byChanges, bySnapshots] = [fresh(), fresh()]
        history.forEach(({ name, step }, index) => {
          const before = store.get(name)
          const isHere = before !== undefined && before.value !== leftValue
          if (isHere && step === 'vanishes') {
            store.delete(name)
            byChanges.apply(gone(before), 0)
          } else if (isHere && step !== 'comes') {
            const value = step === 'leaves' ? leftValue : `${index}`
            store.set(name, { ...before, value })
            byChanges.apply(put({ ...before, value }), 0)
          } else if (!isHere && step === 'comes') {
            store.set(name, entryOf(name, index + 1))
            byChanges.apply(put(entryOf(name, index + 1)), 0)
          }
          if (index === cut % history.length) bySnapshots.apply(snapshot(...store.values()), 0)
        })
        bySnapshots.apply(snapshot(...store.values()), 0)
        expect(shown(bySnapshots)).toBe(shown(byChanges))
      }),
      { numRuns: 500 },
    )
  })
})
