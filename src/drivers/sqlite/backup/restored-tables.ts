/**
 * Hands the tables of Holdfast in a restored file to a restore, and moves the positions of its topics.
 */
import type { Recovery } from '../../../core/ports/data/backup-engine.ts'
import { type CopyConnection, skipCounters } from '../../shared/backup/restored-tables.ts'
import { advanceAllPositions } from '../logs/advance-positions.ts'
import type { ReaderProcess } from './reader-process.ts'

export async function finishRestore(
  { finish }: Recovery,
  call: ReaderProcess['call'],
  nowMs: number,
): Promise<void> {
  if (finish === undefined) return
  const tables = await call('listTables')
  const copy: CopyConnection = {
    has: async (table) => tables.includes(table),
    run: async (sql) => void (await call('query', sql)),
    column: (sql) => call('query', sql),
  }
  await finish({
    ...copy,
    dialect: 'sqlite',
    skipCounters: (skip) => skipCounters(copy, 'holdfast_document', skip),
  })
  if (!tables.includes('holdfast_log_partition')) return
  for (const sql of advanceAllPositions(nowMs)) await copy.run(sql)
}
