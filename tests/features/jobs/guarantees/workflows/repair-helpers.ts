/** Runs that have failed, for the tests of `retry` and `resume`. */
import { expect } from 'vitest'
import { nothing } from '../helpers.ts'
import { begun } from './helpers.ts'

/** Records the calls of steps. Those in `down` fail. */
export function services(...names) {
  const down = new Set(names)
  const calls = []
  const call = (name, { id }) => {
    calls.push({ name, id })
    if (down.has(name)) throw new Error(`${name} is down`)
    return name
  }
  return {
    down,
    call,
    log: () => calls.map(({ name }) => name).join(' '),
    idCount: (name) => new Set(calls.flatMap((one) => (one.name === name ? one.id : []))).size,
    step: (flow, name, options = {}) =>
      flow.step(name, (context) => call(name, context), { attemptsMax: 1, ...options }),
    undo: (name) => ({ compensate: (_, context) => void call(`undo-${name}`, context) }),
  }
}

/** After a pivot a failure parks the run, and otherwise it ends the run. */
export const brokenFor = (command) => async (fixture, code, options?) => {
  const runs = await begun(
    fixture,
    async (flow) => {
      await flow.step('first', nothing, { pivot: command === 'retry' })
      return code(flow)
    },
    options,
  )
  await fixture.pass(2_000)
  expect((await runs.find('r')).status).toBe(command === 'retry' ? 'parked' : 'failed')
  async function repair() {
    expect(await runs[command]('r')).toBe(true)
    await fixture.pass(2_000)
    return (await runs.find('r')).status
  }
  return { runs, repair }
}
