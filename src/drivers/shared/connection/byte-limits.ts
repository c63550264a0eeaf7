/**
 * How many bytes one batch may change. Servers limit the size and duration of a transaction without saying how, so a failure
 * lowers the limit for the names of that batch, and each success raises it a little.
 */
import { maintenanceBytesMax } from '../../../core/ports/jobs/job-exchange.ts'

export interface ByteLimits {
  /** Runs one batch. After a failure, the next batch with one of these names is smaller. */
  use<Result>(names: readonly string[], run: (bytes: number) => Promise<Result>): Promise<Result>
  current(names: readonly string[]): number
}

/** A batch has at least one row, whatever its size. */
export const batchBytesMin: number = maintenanceBytesMax / 256
const shrinkFactor = 4
const growthFactor = 1.1

/** @param mayBeTooLarge whether a smaller batch could have avoided this error. */
export function createByteLimits(mayBeTooLarge: (error: unknown) => boolean): ByteLimits {
  const lowered = new Map<string, number>()
  const current = (names: readonly string[]): number =>
    names.reduce((least, name) => Math.min(least, lowered.get(name) ?? least), maintenanceBytesMax)
  return {
    current,
    async use(names, run) {
      const bytes = current(names)
      try {
        const result = await run(bytes)
        for (const name of lowered.size === 0 ? [] : names) {
          const raised = Math.ceil(current([name]) * growthFactor)
          if (raised < maintenanceBytesMax) lowered.set(name, raised)
          else lowered.delete(name)
        }
        return result
      } catch (error) {
        const smaller = Math.max(batchBytesMin, Math.floor(bytes / shrinkFactor))
        if (mayBeTooLarge(error)) for (const name of names) lowered.set(name, smaller)
        throw error
      }
    },
  }
}
