import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import { policy, timeout } from '../../../../../src/api/resilience.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { dynamicRules, holdfast } from '../../../../../src/index.ts'
import { createMergedWork } from '../../../../../src/tools/console/server/work/merged-work.ts'
import { createRemoteWork } from '../../../../../src/tools/console/server/work/remote-work.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

/** `web` and `mail` share a store, and `order` has its own. Both stores have jobs named `send`. */
async function system() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-merged-'))
  const nodes = ['shared.db', 'own.db'].map((file) =>
    holdfast({ namespace: 'shop', process: file, otherwise: sqlite(join(folder, file)) }),
  )
  onTestFinished(async () => {
    await Promise.all(nodes.map((node) => node.stop()))
    rmSync(folder, { recursive: true })
  })
  const [shared, own] = nodes
  for (const id of ['s1', 's2', 's3']) await job(shared, 'send').begin({}, { id })
  for (const id of ['o1', 'o2']) await job(own, 'send').begin({}, { id })
  await job(own, 'place').begin({}, { id: 'order-42' })
  const workOf = (node) =>
    createStoredWork(node, { job: async (one) => createJobSource(one, 'job') })
  const works = { web: workOf(shared), mail: workOf(shared), order: workOf(own) }
  const services = Object.keys(works)
  const source = {
    processes: () => services.map((service) => ({ instance: service, service, state: 'ready' })),
    snapshots: async () =>
      Object.fromEntries(services.map((name) => [name, { commands: { 'work/call': 'act' } }])),
  }
  const acted = []
  const work = await createRemoteWork(source, async (instance, { input: { method, args } }) => {
    if (method === 'act') acted.push(instance)
    const { log, rules } = works[instance]
    const lent = {
      ...works[instance],
      actions: log.list,
      rules: rules.list,
      ruleHistory: rules.history,
      setRule: rules.set,
      unsetRule: rules.unset,
    }
    return { json: JSON.stringify((await lent[method](...args)) ?? null) }
  })()
  return { work, acted, nodes }
}

it('counts, lists and finds the work of every store once', async () => {
  const { work } = await system()
  const { names } = await work.names('job')
  expect(names.map(({ name, counts }) => [name, counts.waiting])).toEqual([
    ['send', 5],
    ['place', 1],
  ])
  for (const limit of [1, 2, 3, 50]) {
    const ids = []
    let after: string | undefined
    do {
      const page = await work.list('job', 'send', { status: 'waiting', limit, after })
      ids.push(...page.entries.map(({ id }) => id))
      after = page.next
    } while (after !== undefined)
    expect(ids.sort()).toEqual(['o1', 'o2', 's1', 's2', 's3'])
  }
  for (const id of ['order-42', 's1']) expect((await work.find(id)).entries).toMatchObject([{ id }])
  expect(await work.show('job', 'place', 'order-42')).toMatchObject({ status: 'waiting' })
})

it.each([{}, { next: 'a' }, { failure: { message: 'down' } }])(
  'an action reports the inputs that were not searched, with %o',
  async (end) => {
    const act = async () => ({ applied: 1, skipped: 0, unsearched: 2, ...end })
    const work = createMergedWork(() => [{ service: 'web', work: { act } }])
    const request = { kind: 'job', name: 'send', action: 'cancel', filter: { status: 'waiting' } }
    expect(await work.act(request)).toMatchObject({ applied: 1, unsearched: 2 })
  },
)

it('lists the workers of every store once', async () => {
  const { work, nodes } = await system()
  for (const node of nodes) {
    job(node, 'send').consume(() => {})
    await node.start()
  }
  for (const name of ['send', undefined])
    expect((await work.workers(name)).map((worker) => worker.name)).toEqual(['send', 'send'])
})

it('adds up the history of every store once', async () => {
  const { work, nodes } = await system()
  const startMs = Date.now() - (Date.now() % 60_000)
  const bucket = {
    name: 'send',
    widthMs: 60_000,
    startMs,
    failed: 0,
    cancelled: 0,
    failedAttempts: 0,
  }
  const counts = [
    { started: 1, completed: 1, waitSumMs: 500, waitMaxMs: 500 },
    { started: 3, completed: 2, waitSumMs: 300, waitMaxMs: 200 },
  ]
  for (const [at, node] of nodes.entries())
    await (await node.port('jobs')).admin.addHistory([{ ...bucket, ...counts[at] }])
  for (const name of ['send', undefined]) {
    const [{ fromMs, series }, ...others] = await work.history('job', { name, period: 'hour' })
    const at = (startMs - fromMs) / 60_000
    const { completed, waitMeanMs, waitMaxMs } = series
    expect([completed[at], waitMeanMs[at], waitMaxMs[at], others]).toEqual([3, 200, 500, []])
  }
})

it('acts once in each store, and merges the action logs', async () => {
  const { work, acted } = await system()
  const cancel = { kind: 'job', name: 'send', action: 'cancel' }
  expect(await work.act({ ...cancel, ids: ['s1', 'o1'] })).toEqual({ applied: 2, skipped: 0 })
  const filter = { status: 'waiting' }
  expect(await work.act({ ...cancel, filter })).toEqual({ applied: 3, skipped: 0 })
  expect(await work.act({ ...cancel, ids: ['absent'] })).toMatchObject({ applied: 0, skipped: 1 })
  expect(acted).toEqual(['web', 'order', 'web', 'order', 'web'])
  const first = await work.log.list({ limit: 3 })
  const rest = await work.log.list({ limit: 3, after: first.next })
  expect(new Set([...first.actions, ...rest.actions].map(({ key }) => key)).size).toBe(5)
  expect(rest.next).toBeUndefined()
})

it('sends a form to one store only, and to the one that has its job', async () => {
  const { work } = await system()
  const send = { kind: 'job', name: 'send' }
  await work.submit({ ...send, form: 'begin', fields: { id: 'new', version: 1 } })
  const { entries } = await work.list('job', 'send', { status: 'waiting', limit: 10 })
  expect(entries.filter(({ id }) => id === 'new')).toHaveLength(1)
  const change = { ...send, form: 'reschedule', id: 'o1', fields: { priority: 9 } }
  expect(await work.submit(change)).toEqual({ id: 'o1', isApplied: true })
})

it('changes a rule once in each store that has its target', async () => {
  const { work, nodes } = await system()
  for (const node of nodes) {
    dynamicRules(node)
    policy(node, 'bank', [timeout({ timeoutMs: 2_000 })])
    await node.start()
  }
  const target = 'policy/bank'
  await work.rules.set({ target, values: { circuit: 'open' } })
  for (const node of nodes) expect(await dynamicRules(node).history()).toHaveLength(1)
  expect(await work.rules.list()).toMatchObject([{ target, processes: [{}, {}] }])
  await expect(work.rules.unset({ target: 'policy/bnak' })).rejects.toThrow('did you mean')
  expect(await work.rules.unset({ target })).toBe(true)
  for (const node of nodes) expect(await dynamicRules(node).history()).toHaveLength(2)
})
