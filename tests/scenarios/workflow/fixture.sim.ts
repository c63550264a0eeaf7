/**
 * A fixture for tests of workflows in virtual time: processes on one SQLite file that can be deployed, stopped and killed.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { Fields } from '../../../src/core/observability/observer.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import type { HoldfastOptions } from '../../../src/node/index.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

export interface Deployed<App> {
  readonly app: App
  readonly node: HoldfastNode
  kill(): void
}

export interface WorkflowFixture {
  /** Of the test's own process. It is started, and never killed. */
  readonly node: HoldfastNode
  /** The fields of the events of this name, from all processes. */
  events(name: string): readonly Fields[]
  pass(durationMs: number): Promise<void>
  /** Starts another process. */
  deploy<App>(
    define: (node: HoldfastNode) => App,
    options?: Partial<HoldfastOptions>,
  ): Promise<Deployed<App>>
}

export function withWorkflows(
  body: (fixture: WorkflowFixture) => Promise<void>,
  options: Partial<HoldfastOptions> = {},
): () => Promise<void> {
  return () =>
    inVirtualTime(async (world, runtime) => {
      const events: { readonly name: string; readonly fields: Fields }[] = []
      const observe = [
        { event: (name: string, fields: Fields = {}) => void events.push({ name, fields }) },
      ]
      const nodeOn = (own: Runtime, more: Partial<HoldfastOptions> = {}): HoldfastNode =>
        world.node(own, {
          otherwise: sqlite('/test.db'),
          observe,
          ...options,
          ...more,
        })
      const node = nodeOn(runtime)
      let count = 0
      await node.start()
      try {
        await body({
          node,
          events: (name) => events.flatMap((one) => (one.name === name ? [one.fields] : [])),
          pass: (durationMs) => sleep(runtime.timers, durationMs),
          deploy: (define, more) =>
            new Promise((resolve) => {
              const process = world.machine('machine').process(`deploy-${++count}`, async (own) => {
                const deployed = nodeOn(own, more)
                const app = define(deployed)
                await deployed.start()
                resolve({ app, node: deployed, kill: () => process.kill() })
                await new Promise(() => {})
              })
            }),
        })
      } finally {
        await node.stop({ drainMs: 0 })
      }
    })
}
