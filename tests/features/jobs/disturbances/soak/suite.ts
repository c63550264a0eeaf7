/** What the soaks of all features share. They are skipped without `HOLDFAST_SOAK_MINUTES`. */
import { beforeAll, describe, expect } from 'vitest'
import { engineSuiteWith } from '../../../../../src/api/testing/engines.ts'
import { builtRelease, releases } from '../../../../golden/stores.mjs'

const { HOLDFAST_SOAK_MINUTES, HOLDFAST_LONG_SEED } = process.env

/** The time after the upgrade. */
export const minutes = Number(HOLDFAST_SOAK_MINUTES ?? 0)
export const seed = Number(HOLDFAST_LONG_SEED ?? 2)
export const timeout = (minutes + 15) * 60_000
/** The engines of one soak run side by side. */
export const engineSuite = engineSuiteWith(describe.concurrent, { controlled: true })

/** The folder of the previous release, which runs first. */
export const oldBuild = (): string => builtRelease(Object.values(releases).at(-1))

export function describeSoak(suites: () => void): void {
  describe.skipIf(!HOLDFAST_SOAK_MINUTES)(`a soak with seed ${seed}`, () => {
    beforeAll(() => {
      expect(minutes, 'HOLDFAST_SOAK_MINUTES').toBeGreaterThan(0)
      oldBuild()
    }, 900_000)
    suites()
  })
}

export function progressPrinter(subject: string): (text: string) => void {
  const startMs = Date.now()
  return (text) => {
    const minute = ((Date.now() - startMs) / 60_000).toFixed(1)
    process.stdout.write(`soak ${subject}, minute ${minute}: ${text}\n`)
  }
}
