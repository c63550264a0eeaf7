/**
 * An adaptive page size, which limits a response in bytes as well as in count. A store cannot truncate a lookup, so the size
 * is estimated from the previous pages.
 */
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'

export interface PageSize {
  readonly current: number
  /** Awaits a page of at most `current` items, and adjusts the size to their lengths. */
  read<Page>(page: Promise<Page>, lengthsOf: (page: Page) => readonly number[]): Promise<Page>
}

const responseLengthMax = 8_000_000
const firstSize = 32

export function createPageSize(sizeMax: number): PageSize {
  let current = Math.min(sizeMax, firstSize)
  return {
    get current() {
      return current
    },
    async read(reading, lengthsOf) {
      const page = await reading.catch((error: unknown) => {
        // It may have been too large to arrive in time.
        current = Math.min(current, Math.max(8, Math.ceil(current / 4)))
        throw error
      })
      const lengths = lengthsOf(page)
      const total = lengths.reduce((sum, length) => sum + length, 0)
      const fitting = Math.ceil((responseLengthMax * lengths.length) / Math.max(1, total))
      // Grow gradually, because a few small items are a poor sample.
      if (lengths.length > 0)
        current = Math.min(sizeMax, fitting, Math.max(current, 16 * lengths.length))
      return page
    },
  }
}

export const jobLengths = (jobs: readonly StoredJob[]): readonly number[] =>
  jobs.map(({ input, result }) => input.length + (result?.length ?? 0))
