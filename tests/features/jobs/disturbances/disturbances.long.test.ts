/** Every kind of disturbance once on each engine, with another seed than CI's: `HOLDFAST_LONG_SEED`. */
import { describe, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { engines, run } from './run.ts'

const engineSuite = engineSuiteWith(describe.concurrent, { controlled: true })
const seed = Number(process.env.HOLDFAST_LONG_SEED ?? 2)

describe(`seed ${seed}`, () => {
  for (const engine of engines) {
    engineSuite(engine, `jobs, workflows and schedules on ${engine}`, () => {
      it('withstand every kind of disturbance', { timeout: 2_400_000 }, async ({ expect }) => {
        expect(await run(engine, seed, 1)).toEqual({})
      })
    })
  }
})
