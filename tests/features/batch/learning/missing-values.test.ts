import { expect, it } from 'vitest'
import { z } from 'zod'
import { csv, jsonLines, linearRegression, training } from '../../../../src/api/compute.ts'
import { requireNoCoercion } from '../../../../src/features/batch/learning/missing-values.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { writeFile } from '../../../scenarios/map-reduce/fixture.sim.ts'

type Parcel = { kg: number; cents: number }

it(
  'ML-4: a record with a missing value is a bad record, however the program reads it',
  withNode(async ({ node }) => {
    // cents = 100 + 20 kg, with one true zero
    await writeFile(node.runtime, '/a.csv', 'kg,cents,note\n0,100,\n1,120,x\n,900,\n5,200,\n7, ,\n')
    const lines = [
      '0,"cents":100',
      '1,"cents":120',
      'null,"cents":900',
      '5,"cents":200',
      '7,"cents":null',
    ]
    await writeFile(node.runtime, '/a.jsonl', lines.map((line) => `{"kg":${line}}`).join('\n'))
    const coercing = z.object({ kg: z.coerce.number(), cents: z.coerce.number() })
    const variants = [
      { read: (cell: number) => cell },
      { read: Number },
      { read: Number, schema: coercing },
    ]
    const trainings = variants.map(({ read, ...rest }, index) =>
      training(node, `postage-${index}`, {
        ...rest,
        learner: linearRegression(),
        features: (parcel: Parcel) => [read(parcel.kg)],
        label: (parcel) => read(parcel.cents),
      }),
    )
    await node.start()
    for (const postage of trainings) {
      for (const input of [csv('/a.csv', { skipMax: 2 }), jsonLines('/a.jsonl', { skipMax: 2 })]) {
        const model = await postage.run(input)
        expect(model).toMatchObject({ records: 3, skipped: 2 })
        expect(model.predict({ kg: 10, cents: 0 })).toBeCloseTo(300)
        expect(() => model.predict({ kg: null as never, cents: 0 })).toThrow('is missing')
      }
    }
  }),
)

it('tells a coercion from a default that the program gives', () => {
  const item = { note: '', price: '', size: { kg: null as unknown as number } }
  const check = (value: (given: typeof item) => number) => () =>
    requireNoCoercion(item, (given) => [given.note.length, value(given)])
  expect(check(({ size }) => size.kg * 2 + 1)).toThrow('"size.kg" is missing')
  expect(check(({ price }) => Number(price.replace(',', '.')))).toThrow('"price" is missing')
  expect(check(({ size }) => size.kg ?? 0)).not.toThrow()
  expect(check(({ price }) => Number(price) || 0)).not.toThrow()
  expect(check(({ price }) => Number(price || 0))).not.toThrow()
})
