/** Exports as a job: it writes the confirmed orders to a CSV file, page by page, and reports its progress. */
import { randomUUID } from 'node:crypto'
import { mkdir, readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { job } from 'holdfast/jobs'
import type { SqlRow } from 'holdfast/runtime'
import { numbers, rowsOf } from '../audit/books.ts'
import { type ExportProgress, type ExportView, exportPath, exportsFolder } from './contract.ts'
import type { Office } from './start.ts'

const pageSize = 500
const retainMs = 3_600_000

export interface Exports {
  begin(id: string): Promise<void>
  find(id: string): Promise<ExportView | null>
}

export function exporting({ node, database }: Office, dataFolder: string): Exports {
  const exports = job<null, ExportProgress>(node, 'export-orders', { retainMs })

  exports.consume(
    async (_, { id, signal, progress }) => {
      const sql = 'SELECT COUNT(*) AS total, MAX(at_ms) AS until_ms FROM sale'
      const [total, untilMs] = numbers(await rowsOf(database, sql), 'total', 'until_ms')
      let rows = 0
      async function* text(): AsyncGenerator<string> {
        yield 'time,order,customer,cents\n'
        for await (const page of pages(untilMs)) {
          yield page.map(lineOf).join('')
          rows += page.length
          await progress({ rows, total: Math.max(rows, total) })
        }
      }
      await removeExpired(exportsFolder(dataFolder))
      // A job can run twice, so each attempt writes its own file and renames it when it is complete.
      const draft = exportPath(dataFolder, randomUUID())
      await writeFile(draft, text(), { signal })
      await rename(draft, exportPath(dataFolder, id))
      return { rows, total: rows }
    },
    { concurrency: 2, ttlMs: 4_000 },
  )

  async function* pages(untilMs: number): AsyncGenerator<readonly SqlRow[]> {
    const sql = `SELECT * FROM sale WHERE (at_ms, order_id) > (?1, ?2) AND at_ms <= ?3
                 ORDER BY at_ms, order_id LIMIT ${pageSize}`
    for (let last: SqlRow | undefined = { at_ms: 0, order_id: '' }; last !== undefined;) {
      const page = await rowsOf(database, sql, Number(last.at_ms), String(last.order_id), untilMs)
      if (page.length > 0) yield page
      last = page.at(-1)
    }
  }

  return {
    begin: async (id) => void (await exports.begin(null, { id })),
    async find(id) {
      const found = await exports.find(id)
      if (found === undefined) return null
      const { status, result, progress, error } = found
      const counts = result ?? (progress as ExportProgress | undefined)
      return { id, status, ...counts, ...(error && { reason: error.message }) }
    },
  }
}

function lineOf({ at_ms: atMs, order_id: orderId, user_id: userId, cents }: SqlRow): string {
  // The apostrophe keeps a spreadsheet from reading a customer's name as a formula.
  const customer = String(userId)
    .replace(/^[=+@-]/, "'$&")
    .replaceAll('"', '""')
  return `${new Date(Number(atMs)).toISOString()},${orderId},"${customer}",${cents}\n`
}

/** Removes the files of expired jobs, and the drafts of attempts that crashed. */
async function removeExpired(folder: string): Promise<void> {
  await mkdir(folder, { recursive: true })
  for (const name of await readdir(folder)) {
    const file = await stat(`${folder}/${name}`).catch(() => undefined)
    if (file && file.mtimeMs < Date.now() - retainMs) await rm(`${folder}/${name}`, { force: true })
  }
}
