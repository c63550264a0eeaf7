/** Integers keep every digit from the input file to the result. */
import { expect, it } from 'vitest'
import { csv, jsonLines, mapReduce } from '../../../../src/api/compute.ts'
import { createParsers } from '../../../../src/features/batch/input/parquet/logical-types.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { listed, writeFile } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { rowsOf } from './reading.ts'

const id = 2n ** 53n + 1n

it(
  'a bigint passes through map, combine, the shuffle and the result',
  withNode(async ({ node }) => {
    await writeFile(node.runtime, '/in', `{"id":${id}}\n`.repeat(40))
    const others = { '1n': ['2n', '"3n,', '\\', '', -4n, 1e20, null] }
    const add = (_key: string, values: Iterable<{ sum: bigint; others: object }>) =>
      [...values].reduce((one, other) => ({ others: one.others, sum: one.sum + other.sum }))
    const map = (row: { id: bigint }) => [[`${row.id}`, { sum: row.id, others }] as const]
    const jobs = [
      mapReduce(node, 'plain', { map, reduce: add }),
      mapReduce(node, 'combined', { map, combine: add, reduce: add }),
    ]
    await node.start()
    for (const job of jobs)
      expect(await listed(await job.run(jsonLines('/in', { splitBytes: 48 })))).toEqual([
        [`${id}`, { sum: 40n * id, others }],
      ])
  }),
)

it('a typed column does not round an integer that is written with a fraction', async () => {
  const numbers = csv('a', { types: { id: 'number' } })
  await expect(rowsOf(numbers, `id,b\n${id}.00,x\n`)).rejects.toThrow('past 2^53')
  expect(await rowsOf(numbers, 'id,b\n10000000000000000.0,x\n')).toEqual([{ id: 1e16, b: 'x' }])
  await expect(
    rowsOf(jsonLines('a', { types: { id: 'bigint' } }), `{"id":${id}.0}\n`),
  ).rejects.toThrow('past 2^53')
})

it('a whole Parquet decimal is exact at a scale of 18', () => {
  const wholes = Array.from({ length: 500 }, (_, index) => 123_456_789_000 + index)
  const { dateFromDays: decimalOf } = createParsers(18, {})
  expect(wholes.map((whole) => decimalOf(BigInt(whole) * 10n ** 18n))).toEqual(wholes)
})
