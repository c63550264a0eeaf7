/** Runs each function whose name ends in `Cases` in the files `*-cases.ts` of this folder. Each starts with the first rows. */
import { beforeAll, describe, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

const files = import.meta.glob('./*-cases.ts', { eager: true })

export function allCases(fixture: PoolFixture): void {
  for (const [name, cases] of Object.values(files).flatMap(Object.entries)) {
    if (!name.endsWith('Cases')) continue
    describe(name, () => {
      beforeAll(() => fixture.reset())
      // Vitest fails a suite without tests, and some have none for an engine.
      it('starts with the rows of the twin', () => fixture.expectSameTables())
      cases(fixture)
    })
  }
}
