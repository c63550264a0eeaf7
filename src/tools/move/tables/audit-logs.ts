/**
 * The entries of audit logs and the heads of their hash chains. They are copied as they are, so `verify` gives the same verdict.
 */
import { textOf } from '../../../core/sql/join/runner.ts'
import { auditLogSchema, upsertHead } from '../../../features/events/audit-log/audit-table.ts'
import { listPaths, type Row, readPage } from '../transactional-work.ts'
import { type Entry, type HistoryKind, query } from './history.ts'

const columns = 'number, at, entry, proof'
const ofLog = 'FROM holdfast_audit WHERE name = ?'

const toEntry = ({ number, at, entry, proof }: Row): Entry => ({
  position: Number(number),
  values: [Number(at), textOf(entry), textOf(proof)],
})

export const auditLogs: HistoryKind = {
  kind: 'audit',
  noun: 'audit log',
  schema: auditLogSchema,
  tables: ['audit', 'audit_head'],
  pathColumn: 'name',
  async paths(database, namespace) {
    // A head without entries shows that they were deleted.
    const heads = await listPaths(
      database,
      namespace,
      'holdfast_audit_head',
      'name',
      'WHERE number <> 0',
    )
    const logs = await listPaths(database, namespace, 'holdfast_audit', 'name')
    return [...new Set([...heads, ...logs])]
  },
  async last(database, path) {
    const text = `SELECT ${columns} ${ofLog} ORDER BY number DESC LIMIT 1`
    return (await query(database, text, path)).map(toEntry)[0]
  },
  async includes(database, path, { position, values: [, , proof] }) {
    const [row] = await query(database, `SELECT proof ${ofLog} AND number = ?`, path, position)
    return row !== undefined && textOf(row.proof) === proof
  },
  async read(database, path, after) {
    const from = `${ofLog} AND number > ? ORDER BY number`
    const rows = await readPage(database, { columns, large: 'entry', from, values: [path, after] })
    return rows.map(toEntry)
  },
  offset: async () => 0,
  write: (database, path, entries) =>
    database.run({
      text: `INSERT INTO holdfast_audit (name, ${columns}) VALUES ${entries.map(() => '(?, ?, ?, ?, ?)')}`,
      values: entries.flatMap(({ position, values }) => [path, position, ...values]),
    }),
  async finish({ from, to }, path) {
    const [head] = await query(from, 'SELECT * FROM holdfast_audit_head WHERE name = ?', path)
    if (head === undefined) return
    await to.run(upsertHead(to.dialect, path))
    const text = 'UPDATE holdfast_audit_head SET number = ?, link = ? WHERE name = ?'
    await query(to, text, Number(head.number), textOf(head.link), path)
  },
}
