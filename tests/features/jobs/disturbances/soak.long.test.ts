/** Soaks jobs, workflows and schedules on Postgres and Redis. */
import { it } from 'vitest'
import { soak } from './soak/soak.ts'
import { describeSoak, engineSuite, minutes, oldBuild, seed, timeout } from './soak/suite.ts'

describeSoak(() => {
  for (const engine of ['postgres', 'redis'] as const) {
    engineSuite(engine, `jobs, workflows and schedules on ${engine}`, () => {
      it('lose nothing, and level off', { timeout }, async ({ expect }) => {
        expect(await soak({ engine, seed, minutes, oldBuild: oldBuild() })).toEqual({})
      })
    })
  }
})
