/** Broadcasts as row events. `differential.long.test.ts` has more seeds. */
import { expect, it, vi } from 'vitest'
import { onEachEngine } from '../fixture.ts'
import { expectSameBroadcasts } from './differential.ts'
import { eventCases } from './event-cases.ts'
import { growthCases } from './growth-cases.ts'
import { recoveryCases } from './recovery-cases.ts'

vi.setConfig({ testTimeout: 120_000 })

onEachEngine((fixture) => {
  it('SH-4: seeded broadcasts equal one database', async () => {
    expect(await expectSameBroadcasts(fixture, 15, true)).toBeGreaterThan(5)
  })
  eventCases(fixture)
  recoveryCases(fixture)
  growthCases(fixture)
})
