/** A rolling deploy and a rollback: workers of the previous release and of today's build take turns with one run. */
import { join } from 'node:path'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { nodeOf } from '../golden/runs/builds.mjs'
import { builtRelease, newStore, previousRelease, project, releases } from '../golden/stores.mjs'

const builds = { present: project, previous: '' }
beforeAll(() => {
  builds.previous = builtRelease(previousRelease)
}, 900_000)

type Build = keyof typeof builds

/** Each step fails until another deploy attempts it, so both builds compute every id. */
async function alternatingDeploys(order: readonly Build[]) {
  const store = await newStore('sqlite')
  onTestFinished(store.stop)
  const attempts = new Map<string, { build: Build; id: string }[]>()
  let turn = 0
  async function deploy() {
    const build = order[turn++ % 2]
    const node = nodeOf(builds[build], join(store.address.folder, 'runs.db'))
    onTestFinished(node.stop)
    const attempt = (label: string, id: string): void => {
      const seen = [...(attempts.get(label) ?? []), { build, id }]
      attempts.set(label, seen)
      if (seen.every((one) => one.build === build)) throw new Error('down')
    }
    const step = (flow, label: string, options = {}) =>
      flow.step(label.split(' ')[0], ({ id }) => attempt(label, id), {
        attemptsMax: 1_000,
        backoff: { baseMs: 20, capMs: 20 },
        compensate: (_, { id }) => attempt(label, id),
        ...options,
      })
    const child = node.workflow('child', {}, (_, flow) => step(flow, 'pack'))
    const runs = node.workflow('order', {}, async (pass: number, flow) => {
      if (pass === 1) {
        await flow.run('child', child, null)
        return flow.continueAsNew(2)
      }
      await step(flow, 'charge')
      await step(flow, `ship ${flow.id}`, {
        attemptsMax: 1,
        compensate: undefined,
        pivot: flow.id === 'run',
      })
    })
    await node.start()
    return { runs, stop: node.stop }
  }
  let current = await deploy()
  /** Deploys the other build until the run has this status. */
  async function until(id: string, status: string) {
    for (;;) {
      await new Promise((resolve) => setTimeout(resolve, 300))
      const isThere = (await current.runs.find(id)).status === status
      await current.stop()
      current = await deploy()
      if (isThere) return current.runs
    }
  }
  return { runs: current.runs, until, attempts }
}

for (const order of [
  ['present', 'previous'],
  ['previous', 'present'],
] as const) {
  it(`keeps the ids of a run that the ${order[0]} build began, through a child, a continuation, a fork and a repair`, async () => {
    const { runs, until, attempts } = await alternatingDeploys(order)
    await runs.begin(1, { id: 'run' })
    await (await until('run', 'parked')).retry('run')
    await (await until('run', 'completed')).fork('run', { before: 'ship', id: 'fork' })
    await until('fork', 'failed')

    expect([...attempts.keys()]).toEqual(['pack', 'charge', 'ship run', 'ship fork'])
    for (const [label, seen] of attempts)
      expect(new Set(seen.map(({ id }) => id)).size, label).toBe(1)
    expect(attempts.get('charge')[0].id).toMatch(/\+[0-9a-f]{12}$/)
  })

  it(`compensates with the id of the step in a run that the ${order[0]} build began, and gives its fork another`, async () => {
    const { runs, until, attempts } = await alternatingDeploys(order)
    await runs.begin(2, { id: 'other' })
    const next = await until('other', 'failed')
    const count = attempts.get('charge').length
    await next.fork('other', { before: 'charge', id: 'fork' })
    await until('fork', 'failed')
    const ids = attempts.get('charge').map(({ id }) => id)
    expect([
      new Set(ids.slice(0, count)).size,
      new Set(ids.slice(count)).size,
      new Set(ids).size,
    ]).toEqual([1, 1, 2])
  })
}

it('lets release 0.6 leave the runs alone that hold or await a key', async (context) => {
  if (previousRelease !== releases['0.6']) context.skip()
  const store = await newStore('sqlite')
  onTestFinished(store.stop)
  const entered: string[] = []
  async function deploy(build: Build) {
    const node = nodeOf(builds[build], join(store.address.folder, 'runs.db'))
    onTestFinished(node.stop)
    const runs = node.workflow('turn', {}, (_, flow) => {
      const work = async () => {
        await flow.waitForSignal('go')
        await flow.step('enter', () => void entered.push(`${flow.id} on ${build}`))
      }
      return build === 'present' ? flow.exclusive('till', work) : work()
    })
    await node.start()
    return { ...node, runs }
  }
  const first = await deploy('present')
  await first.runs.beginAll(['a', 'b'].map((id) => ({ id, input: null })))
  await expect.poll(async () => (await first.runs.find('a')).steps.length).toBe(2)
  await first.stop()
  const old = await deploy('previous')
  for (const id of ['b', 'a']) await old.runs.signal(id, 'go')
  await expect.poll(() => old.events.map(({ name }) => name)).toContain('workflowUnreadable')
  await (await deploy('present')).runs.wait('b')
  expect(entered).toEqual(['a on present', 'b on present'])
}, 60_000)
