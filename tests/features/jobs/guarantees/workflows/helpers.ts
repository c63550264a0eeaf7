/** Set-up that the tests of workflows share. */
import { workflow } from 'holdfast/jobs'

/** Defines the workflow, and lets the run `r` go as far as it can. */
export async function begun({ node, pass }, code, options = {}) {
  const runs = workflow(node, 'w', options, (input, flow) => code(flow, input))
  await runs.begin(0, { id: 'r' })
  await pass(300)
  return runs
}

/** Until the returned function is called, the runs that this node begins have the metadata of release 0.5. */
export const beginAsRelease05 = (node) => beginWithMeta(node, { rules: undefined, salt: undefined })
export const beginAsRelease06 = (node) => beginWithMeta(node, { rules: 2 })

async function beginWithMeta(node, changes) {
  const store = await node.port('jobs')
  const batch = store.batch ?? {}
  const [addOne, addBatch] = [store.add, batch.add]
  const asOld = (job) => ({ ...job, meta: JSON.stringify({ ...JSON.parse(job.meta), ...changes }) })
  store.add = (name, jobs) => addOne(name, jobs.map(asOld))
  batch.add = (jobs, options) =>
    addBatch(
      jobs.map((named) => ({ ...named, job: asOld(named.job) })),
      options,
    )
  return () => {
    store.add = addOne
    batch.add = addBatch
  }
}

/** Calls `action` once, between the next read of a journal and its response. */
export async function afterJournalRead(node, action) {
  const store = await node.port('jobs')
  const { journal } = store
  store.journal = async (...parameters) => {
    store.journal = journal
    const entries = await journal(...parameters)
    await action()
    return entries
  }
}
