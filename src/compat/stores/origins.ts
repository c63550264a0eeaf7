/**
 * What an adapted store or driver stands on. Features use the original where they can, so that they store exactly
 * what the current features store. A copy that a program has wrapped is not listed, so its wrapper is respected.
 */
import type { Driver } from '../../ports/driver.ts'
import type { QueueStore } from '../../ports/queue-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Registry } from '../../ports/registry.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'

export const origins: {
  readonly drivers: WeakMap<object, Driver<never>>
  readonly queues: WeakMap<object, QueueStore>
  readonly records: WeakMap<object, RecordStore>
  readonly registries: WeakMap<object, Registry>
} = processWide('compat-origins', () => ({
  drivers: new WeakMap(),
  queues: new WeakMap(),
  records: new WeakMap(),
  registries: new WeakMap(),
}))
