/**
 * A node on a record store that a scenario has prepared, with its faults.
 */

import type { Runtime } from '../../../src/api/runtime.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { type HoldfastOptions, holdfast } from '../../../src/node/index.ts'

export function nodeOnRecords(
  runtime: Runtime,
  records: RecordStore,
  options: Partial<HoldfastOptions> = {},
): HoldfastNode {
  const driver: Driver<'records'> = {
    name: 'sqlite',
    offers: { records: true },
    open: async () => ({ records, close: async () => {} }),
  }
  return holdfast({ namespace: 'trial', runtime, records: driver, ...options })
}
