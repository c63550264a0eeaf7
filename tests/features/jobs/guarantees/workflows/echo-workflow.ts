/** A workflow that replies to the request `echo`, ignores `drop`, and returns at the signal `end`. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { hang } from '../virtual-time.ts'

export const define = (concurrency) => (on) =>
  workflow(on, 'w', { concurrency }, async (undo, flow) => {
    if (undo)
      await flow.step('a', () => {}, { compensate: undo === 'hangs' ? hang : () => refuse('no') })
    for (;;) {
      const next = await flow.waitForAny('next', { signals: ['end'], requests: ['echo', 'drop'] })
      if (next.kind === 'signal') return
      if (next.name === 'echo') next.reply(next.payload)
    }
  })

/** The run `r` waits in another process. `reads` has the start of each journal read of the client. */
export async function begin({ node, deploy, pass }, input = null) {
  const { app: worker } = await deploy(define(1))
  const runs = define(0)(node)
  await runs.begin(input, { id: 'r' })
  await pass(300)
  const store = await node.port('jobs')
  const { journal } = store
  const reads = []
  const faults = []
  store.journal = (...parameters) => {
    reads.push(parameters[2])
    return faults.length > 0 ? Promise.reject(faults.shift()) : journal(...parameters)
  }
  return { runs, worker, store, reads, faults }
}
