/**
 * A test fixture: a node in virtual time, on one SQLite file of its machine, stopped when the body is done.
 */

import type { HoldfastNode } from '../core/ports/node.ts'
import { sqlite } from '../drivers/sqlite/driver.ts'
import { holdfast } from '../node/holdfast.ts'
import type { HoldfastOptions } from '../node/index.ts'
import type { World } from './simulator/world.ts'
import { inVirtualTime } from './world.ts'

export interface NodeFixture {
  readonly node: HoldfastNode
  readonly world: World
  /** Another node of the same namespace and file, in the same process. Stop it yourself. */
  another(options?: Partial<HoldfastOptions>): HoldfastNode
}

/** For `it(…, withNode(async ({ node }) => …))`. */
export function withNode(
  body: (fixture: NodeFixture) => Promise<void>,
  options: Partial<HoldfastOptions> = {},
): () => Promise<void> {
  return async () => {
    await inVirtualTime(async (world, runtime) => {
      const another = (extra: Partial<HoldfastOptions> = {}): HoldfastNode =>
        holdfast({
          namespace: 'test',
          otherwise: sqlite('/test.db'),
          runtime,
          ...options,
          ...extra,
        })
      const node = another()
      try {
        await body({ node, world, another })
      } finally {
        await node.stop()
      }
    })
  }
}
