/** Every kind of disturbance once on each engine, with another seed than CI's: `HOLDFAST_LONG_SEED`. */
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { run } from './run.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const seed = Number(process.env.HOLDFAST_LONG_SEED ?? 2)

describe(`seed ${seed}`, () => {
  for (const engine of ['mariadb', 'mysql'] as const) {
    engineSuite(['postgres', engine], `transactions on postgres and ${engine}`, () => {
      it('withstand every kind of disturbance', { timeout: 2_400_000 }, async () => {
        expect(await run(engine, seed, 1)).toEqual({})
      })
    })
  }
})
