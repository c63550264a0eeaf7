/** Every kind of disturbance once, with a fixed seed. The engines run side by side, because they mostly wait. */
import { describe, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { engines, run } from './run.ts'

const engineSuite = engineSuiteWith(describe.concurrent, { controlled: true })

for (const engine of engines) {
  engineSuite(engine, `jobs, workflows and schedules on ${engine}`, () => {
    it('withstand every kind of disturbance', { timeout: 1_200_000 }, async ({ expect }) => {
      expect(await run(engine, 1, 1)).toEqual({})
    })
  })
}
