import { expect, it } from 'vitest'
import { z } from 'zod'
import { parseJsonInput } from '../../../../src/features/services/api-endpoints/json-input.ts'

const Order = z.object({
  id: z.bigint(),
  sku: z.string(),
  count: z.int().max(5),
  parts: z.array(z.union([z.object({ id: z.bigint() }), z.null()])),
})
const order = { id: '-9007199254740993', sku: '12', count: 1, parts: [{ id: 7 }, null] }
const read = (change: object) =>
  parseJsonInput(Order, structuredClone({ ...order, ...change }), 'input')

it('RP-10: digits and integers become a bigint only where the schema wants one', async () => {
  expect(await read({})).toEqual({ ...order, id: -9007199254740993n, parts: [{ id: 7n }, null] })
  expect(await parseJsonInput(z.bigint(), '12', 'input')).toBe(12n)
})

it.each([
  [{ id: 2 ** 53 }, /id: .*expected bigint/],
  [{ id: '1.5' }, /id: .*expected bigint/],
  [{ id: '9'.repeat(401) }, /id: .*expected bigint/],
  [{ count: 6 }, /count: Too big/],
])('RP-10: rejects case %#, and names the real fault', async (change, message) => {
  await expect(read(change)).rejects.toThrow(message)
})
