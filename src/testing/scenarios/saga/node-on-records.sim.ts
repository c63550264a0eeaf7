/**
 * A node on a record store that a scenario has prepared, with its faults.
 */
import { type HoldfastOptions, holdfast } from '../../../node/index.ts'
import type { Driver } from '../../../ports/driver.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { RecordStore } from '../../../ports/record-store.ts'
import type { Runtime } from '../../../runtime/index.ts'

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
