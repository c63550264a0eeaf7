/** A rollback: a worker of the real 0.3 meets runs that today's build began and half executed. */
import { join } from 'node:path'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { builtRelease, newStore, project, releases } from '../stores.mjs'
import { nodeOf } from './builds.mjs'

let release: string
beforeAll(() => {
  release = builtRelease(releases['0.3'])
}, 900_000)

/** @returns a function that starts a worker on a new store. The workflow waits for the signal `go` after `before`. */
async function deploys(before: (flow) => unknown, options = {}) {
  const store = await newStore('sqlite')
  onTestFinished(store.stop)
  return async (build: string, ownOptions = build === project ? options : {}) => {
    const node = nodeOf(build, join(store.address.folder, 'runs.db'))
    onTestFinished(node.stop)
    const work: string[] = []
    const executed = new Set<string>()
    const child = node.job('child')
    child.consume(() => work.push('child') && 'child')
    const runs = node.workflow('order', ownOptions, async (_, flow) => {
      executed.add(flow.id)
      const step = (name: string) =>
        flow.step(name, ({ id }) => work.push(`${name} ${id}`) && name, {
          compensate: (_, { id }) => work.push(`undo ${name} ${id}`),
        })
      const results = [await step('charge'), await flow.run('pack', child, null)]
      results.push(await step('charge'), flow.uuid())
      await flow.sleep('pause', 10)
      await before(flow)
      return [...results, await flow.waitForSignal('go'), await step('ship')]
    })
    await node.start()
    return { runs, work, executed, stop: node.stop, events: node.events }
  }
}

async function untilAtGo(runs, id: string): Promise<void> {
  await expect.poll(async () => (await runs.find(id)).steps.at(-1)?.name).toBe('go')
}

interface Feature {
  before?(flow): unknown
  readonly options?: object
  /** @returns the id of the run that 0.3 must leave alone, if that is another. */
  after?(runs): Promise<string | undefined>
}

const features: Record<string, Feature> = {
  'the namespace in its step ids': {},
  'a request': { before: (flow) => flow.waitForRequest('change', { timeoutMs: 10 }) },
  waitForAny: { before: (flow) => flow.waitForAny('any', { signals: ['x'], timeoutMs: 10 }) },
  onCancel: { before: (flow) => flow.onCancel('notify', () => {}) },
  'a stream': { before: (flow) => flow.emit('text', 'hello') },
  timeoutMs: { options: { timeoutMs: 3_600_000 } },
  'a fork': {
    async after(runs) {
      const { id } = await runs.fork('run', { before: 'pause' })
      await untilAtGo(runs, id)
      return id
    },
  },
}

for (const [name, { before = () => {}, options, after }] of Object.entries(features)) {
  it(`leaves a run with ${name} to today's build`, async () => {
    const deploy = await deploys(before, options)
    const present = await deploy(project)
    await present.runs.begin(null, { id: 'run' })
    await untilAtGo(present.runs, 'run')
    const id = (await after?.(present.runs)) ?? 'run'
    await present.stop()

    const old = await deploy(release)
    await old.runs.signal(id, 'go', 'now')
    await expect
      .poll(() => old.events.filter((event) => event.id === id).map((event) => event.name))
      .toContainEqual(expect.stringMatching(/^workflow(VersionMissing|Unreadable)$/))
    await old.stop()
    expect([old.work, [...old.executed]]).toEqual([[], []])

    const again = await deploy(project)
    expect(await again.runs.wait(id)).toMatchObject({ status: 'completed' })
    expect(again.work).toEqual([expect.stringMatching(/^ship /)])
  })
}

it('leaves a job with its own attempts alone, also past its own limit', async () => {
  const store = await newStore('sqlite')
  onTestFinished(store.stop)
  const attempts: string[] = []
  async function deploy(build: string, lastAttempt: number) {
    const node = nodeOf(build, join(store.address.folder, 'jobs.db'))
    onTestFinished(node.stop)
    const mail = node.job('mail')
    const handler = (_, { attempt }) => {
      attempts.push(`${build === project ? 'present' : '0.3'} ${attempt}`)
      if (attempt === lastAttempt) void node.stop()
      throw new Error('down')
    }
    mail.consume(handler, { attemptsMax: 1 })
    await node.start()
    return { mail, ...node }
  }
  const first = await deploy(project, 2)
  await first.mail.begin(null, { id: 'a', attemptsMax: 4, backoff: { baseMs: 50, capMs: 50 } })
  await expect.poll(() => attempts.length).toBe(2)
  await first.stop()

  const old = await deploy(release, 0)
  await expect.poll(() => old.events.map(({ reason }) => reason).join()).toContain('version -1')
  await old.stop()

  const { mail } = await deploy(project, 0)
  expect(await mail.wait('a')).toMatchObject({ status: 'failed', error: { message: 'down' } })
  expect(attempts).toEqual([1, 2, 3, 4].map((attempt) => `present ${attempt}`))
})
