import { expect, it } from 'vitest'
import { ExecutionCache } from '../../../../../src/features/jobs/workflow/worker/execution-cache.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withWorkflows } from '../../../../scenarios/workflow/fixture.sim.ts'

/** Collects words after a long start. */
function collector(node) {
  const state = { executions: 0, undone: [] }
  const made = workflow(node, 'w', {}, async (first, flow) => {
    state.executions += 1
    const compensate = (word) => void state.undone.push(word)
    const words = [await flow.step('first', () => first, { compensate })]
    await Promise.all(Array.from({ length: 32 }, (_, index) => flow.step(`s${index}`, () => {})))
    for (;;) {
      const word = await flow.waitForSignal('word')
      if (word === 'end') return words
      if (word === 'again') return flow.continueAsNew('afresh')
      words.push(await flow.step('add', () => word))
    }
  })
  return { made, state }
}

it(
  'resumes many long runs without a replay, and can still compensate them',
  withWorkflows(async ({ node, pass }) => {
    const { made, state } = collector(node)
    const ids = Array.from({ length: 40 }, (_, index) => `run ${index}`)
    await made.beginAll(ids.map((id) => ({ id, input: id })))
    await pass(5_000)
    for (const id of ids) await made.signal(id, 'word', 'one')
    await pass(5_000)
    for (const id of ids) await made.cancel(id)
    await pass(5_000)
    expect(state.undone.sort()).toEqual(ids.sort())
    expect(state.executions).toBe(40)
  }),
)

async function discard(made) {
  await made.cancel('run')
  await made.wait('run')
  await made.discard('run')
}

it.each([
  ['advanced it', (made) => made.signal('run', 'word', 'one'), ['old', 'one'], 1],
  ['continued it as new', (made) => made.signal('run', 'word', 'again'), ['afresh'], 2],
  [
    'reused its id',
    (made) => discard(made).then(() => made.begin('new', { id: 'run' })),
    ['new'],
    2,
  ],
  [
    'forked another run under its id',
    async (made, pass) => {
      await made.begin('source', { id: 'source' })
      await Promise.all([pass(1_000), discard(made)])
      await made.fork('source', { before: 'word', id: 'run' })
    },
    ['source'],
    2,
  ],
])('follows the stored run after another worker has %s', (_, change, result, executions) =>
  withWorkflows(async ({ node, pass, deploy }) => {
    const { batch } = await node.port('jobs')
    const { exchange } = batch
    const { made, state } = collector(node)
    await made.begin('old', { id: 'run' })
    await pass(1_000)

    const withoutTake = (one) => ({ ...one, exchange: { ...one.exchange, take: undefined } })
    batch.exchange = (requests, options) => exchange(requests.map(withoutTake), options)
    const other = await deploy(collector)
    await change(other.app.made, pass)
    await pass(5_000)
    await other.node.stop()
    batch.exchange = exchange

    await made.signal('run', 'word', 'end')
    expect(await made.wait('run')).toMatchObject({ result })
    expect(state.executions).toBe(executions)
  })(),
)

it(
  'replays a run whose tail was lost and written again, although the last entry is the same',
  withWorkflows(async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, async (_, flow) => {
      await Promise.all(Array.from({ length: 32 }, (_, index) => flow.step(`s${index}`, () => {})))
      const seat = await flow.step('reserve', () => 'lost seat')
      flow.emit('status', 'reserved')
      await flow.waitForSignal('end')
      return seat
    })
    await made.begin(null, { id: 'run' })
    await pass(1_000)

    // After a failover, another worker has run the last step again.
    const store = await node.port('jobs')
    const stored = await store.journal('w', 'run', 0, 100)
    const from = stored.findIndex(({ value }) => value.includes('lost seat'))
    const rerun = (value) =>
      value.replace('lost seat', 'new seat').replace(/(?<="atMs":)\d+/, (ms) => Number(ms) + 500)
    const entries = stored.map((one, at) => (at < from ? one : { ...one, value: rerun(one.value) }))
    await store.exchange('w', { writes: [{ id: 'run', clears: true, entries }] })

    await made.signal('run', 'end', null)
    await pass(1_000)
    expect(await made.find('run')).toMatchObject({ result: 'new seat' })
  }),
)

const executionOf = (stored, textLength = 0) => ({
  replay: {
    history: { stored, length: stored.length, lastTimedAt: stored.length - 1, textLength },
  },
})
const entries = Array.from({ length: 50 }, (_, index) => ({ value: `${index}` }))

it(
  'shares one limit in bytes among the workflows of a node',
  withWorkflows(async ({ node }) => {
    const caches = ['a', 'b'].map((name) => new ExecutionCache({ options: { node, name } }))
    const ids = [...'0123456789']
    const count = () => caches.flatMap((cache) => ids.filter((id) => cache.has(id))).length
    for (const cache of caches)
      for (const id of ids) cache.keep({ id, input: '' }, executionOf(entries, 10_000_000))
    expect(count()).toBe(6)
    caches[0].keep({ id: 'huge', input: '' }, executionOf(entries, 100_000_000))
    expect([caches[0].has('huge'), count()]).toEqual([false, 6])
  }),
)

it(
  'drops an execution whose last entry the store has lost and replaced',
  withWorkflows(async ({ node }) => {
    let stored = entries
    const journal = async (_, after) => stored.slice(after)
    const open = async () => ({ journal: async () => stored.slice(0, 1) })
    const kept = new ExecutionCache({ options: { node }, journal, open })
    const job = { id: 'run', input: '', attempt: 1, entries: 50 }
    function resume() {
      kept.keep(job, executionOf(entries))
      return kept.take({ node, claim: { job } })
    }
    expect(await resume()).toMatchObject({ later: [] })
    stored = entries.with(-1, { value: 'a later signal' })
    expect(await resume()).toBeUndefined()
  }),
)
