/**
 * The jobs and runs of a MariaDB or MySQL database, for `holdfast move`.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { JobItem } from '../../../core/ports/transfer/job-items.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { jobCollection } from '../../shared/jobs/job-transfer.ts'
import type { MysqlTransferContext } from './context.ts'
import { createJobReader } from './job-reads.ts'
import { createJobWriter } from './job-writes.ts'

const namesStatement = 'select name from holdfast_job_name where namespace = ? order by name'

export function mysqlJobCollection(context: MysqlTransferContext): Collection<JobItem> {
  const { connection, database, namespace } = context
  return jobCollection({
    async names() {
      if (!(await hasTable(database, 'holdfast_job_name'))) return []
      const rows = await connection.query<{ name: unknown }>(namesStatement, [namespace])
      return rows.map(({ name }) => String(name))
    },
    ...createJobReader(context),
    ...createJobWriter(context),
  })
}
