/** A bulk command takes only what matched when it was called. */
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { test } from '../virtual-time.ts'

for (const kind of ['job', 'workflow']) {
  test(`cancelAll leaves a ${kind} that is retried during the call`, async ({ node, pass }) => {
    const work = kind === 'job' ? job(node, 'w') : workflow(node, 'w', {}, async () => 1)
    const retry = kind === 'job' ? work.retry : work.resume
    await work.pause()
    for (const id of ['before', 'during']) {
      await work.begin(1, { id })
      await (kind === 'job' ? work.cancel(id) : work.force(id, 'stuck'))
    }
    await retry('before')
    const { batch } = await node.port('jobs')
    const { exchange } = batch
    const store = await node.port('jobs')
    const { list } = store
    let retrying: Promise<boolean>
    batch.exchange = (requests, options) => {
      if (requests[0].exchange.writes.length > 0) retrying ??= pass(10).then(() => retry('during'))
      return exchange(requests, options)
    }
    store.list = async (name, page) => {
      await retrying
      return list(name, page)
    }
    expect([await work.cancelAll(), await retrying]).toEqual([1, true])
  })
}
