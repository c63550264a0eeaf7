import { describe, expect, it } from 'vitest'
import type { RegistryEntry } from '../../../../src/core/ports/registry.ts'
import { leftValue } from '../../../../src/core/primitives/registration/membership-list.ts'
import { type Catalog, createCatalog } from '../../../../src/features/services/discovery/catalog.ts'
import { encodeEntry } from '../../../../src/features/services/discovery/service-entry.ts'

const holdMs = 1_000

const entryOf = (instance: string): RegistryEntry => ({
  key: `service/s/${instance}/1.1`,
  value: encodeEntry({ address: 'h:1', weight: 1, metadata: {} }),
  incarnation: 1n,
})
const vanishes = (instance: string) =>
  ({ kind: 'changes', put: [], gone: [entryOf(instance).key] }) as const

function ids(known: Catalog, nowMs = 0): string {
  const { endpoints } = known.view(nowMs)
  return endpoints
    .map(({ id }) => id)
    .sort()
    .join(' ')
}

describe('catalog', () => {
  it('RG-3: too few left, by the share asked for, holds those that vanished of late', () => {
    const known = createCatalog({ service: 's', holdMs, liveShareMin: 0.5 })
    known.apply({ kind: 'snapshot', entries: ['a', 'b', 'c', 'd'].map(entryOf) }, 0)
    known.apply(vanishes('a'), 0)
    known.apply(vanishes('b'), 100)
    expect(known.view(100).isProtected).toBe(false)
    known.apply(vanishes('c'), 200)
    expect(known.view(200)).toMatchObject({ isProtected: true, recheckAtMs: 1_000 })
    expect(ids(known, 200)).toBe('a@1.1 b@1.1 c@1.1 d@1.1')
    const left = { ...entryOf('d'), value: leftValue }
    known.apply({ kind: 'changes', put: [left], gone: [] }, 300)
    expect(ids(known, 300)).toBe('a@1.1 b@1.1 c@1.1')
    expect(ids(known, 1_150)).toBe('c@1.1')
    expect(ids(known, 1_200)).toBe('')
  })

  it('what a snapshot leaves out went without a word, and is held too', () => {
    const known = createCatalog({ service: 's', holdMs, liveShareMin: 0 })
    known.apply({ kind: 'snapshot', entries: [entryOf('a')] }, 0)
    known.apply({ kind: 'snapshot', entries: [] }, 0)
    expect(known.view(0).isProtected).toBe(true)
    expect(ids(known, holdMs)).toBe('')
  })
})
