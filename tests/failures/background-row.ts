/**
 * A row of `outages.live.test.ts`. Each file in `background/` exports `rows: Record<string, BackgroundRow>`.
 * `HOLDFAST_ROWS=pattern` runs only the rows whose name matches.
 */
import type { HoldfastNode } from '../../src/index.ts'

export interface BackgroundRow {
  /** For a feature that the other engine cannot serve. */
  readonly only?: 'redis' | 'postgres'
  /** Defines the feature and sets it running. The test calls `node.start()` afterwards, and stops the node. */
  start(fixture: {
    readonly node: HoldfastNode
    readonly engine: 'redis' | 'postgres'
    /** The node's ioredis client or pg pool. */
    readonly client: unknown
    readonly url: string
  }): unknown
}
