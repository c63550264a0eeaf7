import { expect, it } from 'vitest'
import { createSizedPages } from '../../../../src/core/primitives/calls/sized-pages.ts'

/** Reads a table of rows with these sizes. @returns the total size of each response. */
async function responsesOf(sizes: readonly number[]): Promise<number[]> {
  const read = createSizedPages<number>(256, (size) => size)
  const responses: number[] = []
  let offset = 0
  for (let isFull = true; isFull;) {
    const page = await read(async (limit) => {
      const rows = sizes.slice(offset, offset + limit)
      responses.push(rows.reduce((sum, size) => sum + size, 0))
      return rows
    })
    offset += page.rows.length
    isFull = page.isFull
  }
  expect(offset).toBe(sizes.length)
  return responses
}

it('reads a backlog of large rows in short pages', async () => {
  expect(Math.max(...(await responsesOf(Array(1_000).fill(200_000))))).toBeLessThan(10_000_000)
})

it('reads a backlog of small rows in full pages, with one more request', async () => {
  expect(await responsesOf(Array(1_000).fill(100))).toHaveLength(5)
})
