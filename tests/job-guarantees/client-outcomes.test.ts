/** What a call on a run reports when only a part of it succeeds. */
import { UnavailableError } from 'holdfast/errors'
import { workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { test } from './virtual-time.ts'

const waiting = (concurrency) => (on) =>
  workflow(on, 'w', { concurrency }, (_, flow) => flow.waitForSignal('go'))

for (const [method, cancel] of [
  ['cancel', (made) => made.cancel('r')],
  ['cancelAll', (made) => made.cancelAll()],
]) {
  test(`${method} is unknown if the store fails after its write`, async ({
    node,
    deploy,
    pass,
  }) => {
    const { app: worker } = await deploy(waiting(1))
    const client = waiting(0)(node)
    await client.begin(null, { id: 'r' })
    await pass(1_000)
    const store = await node.port('jobs')
    const { journal } = store
    let reads = 0
    store.journal = (...parameters) =>
      ++reads === 1 ? journal(...parameters) : Promise.reject(new UnavailableError('down'))
    const error = await cancel(client).catch((thrown) => thrown)
    expect(await worker.wait('r')).toEqual({ status: 'cancelled' })
    expect(error).toMatchObject({ code: 'outcome-unknown', outcome: 'unknown' })
  })
}
