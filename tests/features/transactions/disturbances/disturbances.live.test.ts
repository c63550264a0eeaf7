/** Every kind of disturbance once, with a fixed seed. */
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { run } from './run.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite(['postgres', 'mariadb'], 'transactions on postgres and mariadb', () => {
  it('withstand every kind of disturbance', { timeout: 1_200_000 }, async () => {
    expect(await run('mariadb', 1, 1)).toEqual({})
  })
})
