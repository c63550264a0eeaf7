/** A run outlasts a store that refuses its statements for a while, as after a revoked privilege. */
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { ConfigurationError, InvalidArgumentError } from '../../../../../src/core/errors/errors.ts'
import { test } from '../virtual-time.ts'

/** Fails the first call of `method` that names `name`. */
async function failOnce(node, method, name, error) {
  const { batch } = await node.port('jobs')
  const original = batch[method]
  const state = { hasFailed: false }
  batch[method] = (requests, ...rest) => {
    if (state.hasFailed || !requests.some((one) => one.name === name))
      return original(requests, ...rest)
    state.hasFailed = true
    return Promise.reject(error)
  }
  return state
}

for (const [cause, error] of [
  ['a changed password', new ConfigurationError('cannot log in')],
  ['a missing privilege', new InvalidArgumentError('denied', { cause: { code: '42501' } })],
] as const) {
  test(`a child is begun after ${cause}`, async ({ node, events }) => {
    const child = job(node, 'child')
    child.consume(() => 'done')
    const runs = workflow(node, 'w', {}, (_, flow) => flow.run('child', child, null))
    await failOnce(node, 'add', 'child', error)
    expect(await runs.run(null)).toMatchObject({ status: 'completed', result: 'done' })
    expect(events('workflowStoreFailed')).toHaveLength(1)
  })

  test(`a signal is sent after ${cause}`, async ({ node, deploy }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'other', { concurrency }, (_, flow) => flow.waitForSignal('go'))
    const { app } = await deploy(define(1))
    await app.begin(null, { id: 'r' })
    const other = define(0)(node)
    const runs = workflow(node, 'w', {}, (_, flow) => flow.signal('send', other, 'r', 'go', 7))
    const state = await failOnce(node, 'exchange', 'other', error)
    expect([(await runs.run(null)).status, state.hasFailed]).toEqual(['completed', true])
    expect(await app.wait('r')).toMatchObject({ result: 7 })
  })
}
