import { expect, it } from 'vitest'
import { onEachEngine } from '../fixture.ts'
import { expectSameBroadcasts } from './differential.ts'

onEachEngine((fixture) => {
  it.each([false, true])(
    'SH-4: 300 seeded broadcasts equal one database, with triggers: %s',
    async (hasTriggers) => {
      expect(await expectSameBroadcasts(fixture, 300, hasTriggers)).toBeGreaterThan(100)
    },
    900_000,
  )
})
