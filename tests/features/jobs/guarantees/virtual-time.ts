/** Tests in virtual time, with processes on one SQLite file that can be started, paused and killed. */
import { type HoldfastNode, holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { inVirtualTime, type World } from 'holdfast/testing'
import { expect, it } from 'vitest'

export interface Deployed<App> {
  readonly app: App
  readonly node: HoldfastNode
  kill(): void
  pause(durationMs: number): void
}

export interface Fixture {
  /** Of the test's own process. It is started, and never killed. */
  readonly node: HoldfastNode
  readonly world: World
  nowMs(): number
  pass(durationMs: number): Promise<void>
  /** Starts another process. */
  deploy<App>(define: (node: HoldfastNode) => App, options?: object): Promise<Deployed<App>>
  /** The fields of the events of this name, from all processes. */
  events(name: string): Record<string, unknown>[]
}

/** Every backoff gets this share of its jitter, so that its length is exact. */
const jitterShare = 0.5

function withFixedJitter(runtime) {
  const { random } = runtime
  const fraction = (stream) => (stream.endsWith('-retry') ? jitterShare : random.fraction(stream))
  return { ...runtime, random: { ...random, fraction } }
}

function withFixture<Value>(body: (fixture: Fixture) => Promise<Value>): Promise<Value> {
  return inVirtualTime(async (world, runtime) => {
    const seen = []
    const observe = [{ event: (event, fields) => void seen.push({ event, fields }) }]
    const nodeOn = (own, options = {}) =>
      holdfast({
        namespace: 'test',
        otherwise: sqlite('/test.db'),
        runtime: withFixedJitter(own),
        observe,
        ...options,
      })
    let count = 0
    const deploy: Fixture['deploy'] = (define, options) =>
      new Promise((resolve) => {
        const process = world.machine('machine').process(`deploy-${++count}`, async (own) => {
          const node = nodeOn(own, options)
          const app = define(node)
          await node.start()
          resolve({ app, node, kill: () => process.kill(), pause: (ms) => process.pause(ms) })
          await new Promise(() => {})
        })
      })
    const node = nodeOn(runtime)
    await node.start()
    try {
      return await body({
        node,
        world,
        deploy,
        nowMs: () => runtime.clock.wallMs(),
        pass: (ms) => new Promise((resolve) => runtime.timers.schedule(ms, () => resolve())),
        events: (event) => seen.flatMap((one) => (one.event === event ? [one.fields] : [])),
      })
    } finally {
      await node.stop({ drainMs: 0 })
    }
  })
}

export function test(name: string, body: (fixture: Fixture) => Promise<void>): void {
  it(name, () => withFixture(body))
}

/** Compares the lines that `body` returns with `expected/NAME.txt`. After an intended change, run Vitest with `-u` and read the diff. */
export function testOutput(name: string, body: (fixture: Fixture) => Promise<string[]>): void {
  it(name, async () => {
    const text = `${(await withFixture(body)).join('\n')}\n`
    await expect(text).toMatchFileSnapshot(`expected/${name.replaceAll(' ', '-')}.txt`)
  })
}

export const hang = (): Promise<never> => new Promise(() => {})

/** The time between neighbours. */
export const gapsOf = (timesMs: readonly number[]): number[] =>
  timesMs.slice(1).map((atMs, index) => atMs - timesMs[index])
