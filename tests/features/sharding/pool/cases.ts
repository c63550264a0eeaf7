/** Runs each function whose name ends in `Cases` in the files `*-cases.ts` of this folder. Each starts with the first rows. */
import { beforeAll, describe, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

const files = import.meta.glob('./*-cases.ts', { eager: true })

/** Most of their cases build databases of their own or write thousands of rows, which is slow on MySQL. CI runs them on Postgres. */
const isSlow = (path: string): boolean =>
  /\/(constraint|existing-row|large|migration|rebuild)-cases/.test(path)

export const allCases = (fixture: PoolFixture): void => runCases(fixture, () => true)
export const slowCases = (fixture: PoolFixture): void => runCases(fixture, isSlow)
export const quickCases = (fixture: PoolFixture): void => runCases(fixture, (path) => !isSlow(path))

function runCases(fixture: PoolFixture, isSelected: (path: string) => boolean): void {
  const selected = Object.entries(files).filter(([path]) => isSelected(path))
  for (const [name, cases] of selected.flatMap(([, file]) => Object.entries(file))) {
    if (!name.endsWith('Cases')) continue
    describe(name, () => {
      beforeAll(() => fixture.reset())
      // Vitest fails a suite without tests, and some have none for an engine.
      it('starts with the rows of the twin', () => fixture.expectSameTables())
      cases(fixture)
    })
  }
}
