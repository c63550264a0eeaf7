import { expect, it } from 'vitest'
import { windows } from './streams.ts'
import { expectDuckdbAnswer } from './virtual-stream.ts'

it.each(windows)(
  "SW-1, SW-2, SW-4: $window gives DuckDB's answer for lagging, idle and added partitions, with restarts",
  async (window) => {
    const { results, late } = await expectDuckdbAnswer(1, 36, window)
    expect(results.length).toBeGreaterThan(10)
    expect(late.length).toBeGreaterThan(0)
  },
)
