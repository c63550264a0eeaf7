/** Statistics know a new participant or workflow only after a tenth of the table has changed. */
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { schemaStatements } from '../../../../src/core/runtime/migrations/sql-statements.ts'
import { join } from '../../../../src/core/sql/join/join.ts'
import {
  updateStepRow,
  workflowStepSchema,
} from '../../../../src/features/jobs/workflow/transactions/step-table.ts'
import {
  participantSchema,
  updateMarker,
} from '../../../../src/features/transactions/participant/marker-table.ts'

const key = { scope: 'new', id: '7', run: 'run' }
const tables = {
  holdfast_effects: {
    schema: participantSchema,
    columns: "'applied', 'null'",
    update: (dialect) => updateMarker(dialect, key, { state: 'confirmed', result: 'changed' }, 1),
  },
  holdfast_workflow_step: {
    schema: workflowStepSchema,
    columns: "'run', 0, ''",
    update: (dialect) => updateStepRow(dialect, key, { closed: 0, result: 'changed' }),
  },
}

engineSuiteWith(describe, { controlled: true })('postgres', 'without statistics', () => {
  it('updates a marker and a step without scanning their scope', async () => {
    const server = await postgresServer({ settings: { autovacuum: 'off' } })
    const tx = new pg.Client(server.url)
    onTestFinished(() => tx.end().then(server.stop))
    await tx.connect()
    await tx.query('begin')
    for (const [table, { schema, columns, update }] of Object.entries(tables)) {
      await tx.query(schemaStatements(schema, 'postgres').join(';'))
      await tx.query(
        `insert into ${table} select 'new', n, ${columns}, n from generate_series(1, 3000) as n`,
      )
      await join(tx, update)
      const { rows } = await tx.query(`select
        pg_stat_get_xact_tuples_returned('${table}_age'::regclass)::int as scanned,
        array(select id::text from ${table} where result = 'changed') as changed`)
      expect(rows, table).toEqual([{ scanned: 0, changed: ['7'] }])
    }
  })
})
