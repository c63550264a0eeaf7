/**
 * A real record store behind an unreliable connection, for scenarios: requests that never arrive,
 * answers that get lost, and requests that arrive long after their sender gave up. Nothing here
 * invents an answer.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { script as counterTable } from '../../../src/drivers/sqlite/migrations/002-counter.sql'
import { script as recordTables } from '../../../src/drivers/sqlite/migrations/002-records.sql'
import { sqliteRecords } from '../../../src/drivers/sqlite/records/records.ts'

export interface RecordFaults {
  /** Share of writes that meet trouble, 0 to 1. */
  readonly share?: number
  readonly durability?: 'full' | 'relaxed'
}

export async function openUnreliableRecords(
  runtime: Runtime,
  { share = 0, durability = 'full' }: RecordFaults = {},
): Promise<RecordStore> {
  const file = await runtime.sql.open({
    path: '/records.db',
    migrations: [counterTable + recordTables],
  })
  const records = sqliteRecords(file, { runtime, namespace: 'trial', durability })
  return share === 0 ? records : behindBadLine(runtime, records, share)
}

function behindBadLine(runtime: Runtime, records: RecordStore, share: number): RecordStore {
  const random = (): number => runtime.random.fraction('bad-line')
  return {
    ...records,
    async put(write) {
      if (random() >= share) return records.put(write)
      const kind = Math.floor(random() * 4)
      if (kind === 0) throw new UnavailableError('the store is out of reach')
      if (kind === 1) throw new OutcomeUnknownError('the request got lost')
      if (kind === 2) {
        runtime.tasks.spawn('late-copy', async () => {
          await sleep(runtime.timers, random() * 3_000)
          await records.put(write).catch(() => {})
        })
        throw new OutcomeUnknownError('the request is on its way')
      }
      await records.put(write)
      throw new OutcomeUnknownError('the answer got lost')
    },
  }
}
