/**
 * Fault injection for search: an SQLite file whose every batch passes a function that may delay, lose or refuse it.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { SqlBatch, SqlOpenOptions, SqlOutcome } from '../../../src/core/runtime/sql.ts'

export type Interference = (run: () => Promise<SqlOutcome>, batch: SqlBatch) => Promise<SqlOutcome>

export function unreliableEngine(path: string, interfere: Interference): Driver<'search'> {
  const driver = sqlite(path)
  return {
    ...driver,
    open({ runtime, ...context }) {
      async function open(options: SqlOpenOptions) {
        const file = await runtime.sql.open(options)
        return { ...file, run: (batch: SqlBatch) => interfere(() => file.run(batch), batch) }
      }
      return driver.open({ ...context, runtime: { ...runtime, sql: { open } } })
    },
  }
}
