/**
 * What a cache publishes for the console and the gauges.
 */
import type { Counts } from './counters.ts'
import type { HotKey } from './hot-keys.ts'
import type { RecentFigures } from './recent-activity.ts'

/** The snapshot section `caches/NAME`. */
export interface CacheSection extends Readonly<Counts> {
  readonly nearEntries: number
  readonly recent?: RecentFigures<keyof Counts>
  readonly servers?: readonly {
    readonly server: string
    readonly state: 'closed' | 'open' | 'half-open'
  }[]
}

/** Keys can be secrets, such as tokens. They are therefore not in the section, which viewers can read. */
export const readHotKeys: unique symbol = Symbol.for('holdfast.cache.hotKeys')

export interface WithHotKeys {
  [readHotKeys](): readonly HotKey[]
}
