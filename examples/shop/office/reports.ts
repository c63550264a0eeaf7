/**
 * Batch jobs over the journal of the last day: a sales report by map-reduce, and customer segments by k-means. Each exports
 * its input to a file, all offices work on it, and the newest result is kept.
 */
import { randomUUID } from 'node:crypto'
import { appendFile, mkdir, rm } from 'node:fs/promises'
import { jsonLines, kMeans, mapReduce, training } from 'holdfast/compute'
import { files } from 'holdfast/drivers/files'
import type { SqlDatabase } from 'holdfast/ports'
import { rowsOf } from '../audit/books.ts'
import { type Item, priceCents } from '../shared/catalog.ts'
import { removingLeftovers } from '../shared/leftover-files.ts'
import type { ShopContext } from '../shared/shop-node.ts'
import type { Reports } from './contract.ts'
import type { Office } from './start.ts'

type Customer = { readonly orders: number; readonly cents: number }

const dayMs = 86_400_000
const clusters = 3
const customersMax = 100_000
const job = { ttlMs: 5_000, timeoutMs: 50_000, retainMs: 60_000 } as const
const sumOf = (values: Iterable<number>): number => [...values].reduce((sum, one) => sum + one, 0)
const jsonLinesOf = (rows: readonly object[]): string =>
  rows.map((row) => `${JSON.stringify(row)}\n`).join('')
/** Logarithms make twice as often count as much as twice as large. */
const features = ({ orders, cents }: Customer) => [Math.log(orders), Math.log(cents / orders)]

/** @returns makes a report, unless too little was sold for it. */
export function reporting(
  { node, database }: Office,
  { dataFolder }: ShopContext,
): (name: keyof Reports) => Promise<boolean> {
  const folder = `${dataFolder}/exports`
  removingLeftovers(node, folder, '.jsonl')
  const soldBySku = mapReduce(node, 'sales-report', {
    ...job,
    shuffle: files(folder),
    map: ({ items }: { readonly items: readonly Item[] }) =>
      items.map(({ sku, quantity }) => [sku, quantity] as const),
    combine: (_sku, quantities) => sumOf(quantities),
    reduce: (_sku, quantities) => sumOf(quantities),
  })
  const clustering = training(node, 'customer-segments', {
    ...job,
    learner: kMeans({ clusters }),
    features,
  })

  async function sales(file: string, atMs: number): Promise<Reports['sales']> {
    const exportedCents = await exportSales(database, file, atMs)
    if (exportedCents === 0) return undefined
    const lines = []
    for await (const [sku, pieces] of await soldBySku.run(jsonLines(file))) {
      lines.push({ sku, pieces, cents: pieces * priceCents(sku) })
    }
    return { atMs, exportedCents, lines: lines.sort((one, other) => other.cents - one.cents) }
  }

  async function segments(file: string, atMs: number): Promise<Reports['segments']> {
    const sql = `SELECT COUNT(*) AS orders, SUM(cents) AS cents FROM sale WHERE at_ms > ?1
                 GROUP BY user_id ORDER BY 2 DESC LIMIT ${customersMax}`
    const customers = (await rowsOf(database, sql, atMs - dayMs)) as readonly Customer[]
    if (new Set(customers.map((one) => features(one).join())).size < clusters) return undefined
    await appendFile(file, jsonLinesOf(customers))
    const model = await clustering.run(jsonLines(file))
    const lines = Array.from({ length: clusters }, (_, cluster) =>
      totalsOf(customers.filter((one) => model.predict(one) === cluster)),
    )
    return {
      atMs,
      exportedCents: totalsOf(customers).cents,
      lines: lines.filter((line) => line.customers > 0),
    }
  }

  return async (name) => {
    const file = `${folder}/${randomUUID()}.jsonl`
    await mkdir(folder, { recursive: true })
    const make = name === 'sales' ? sales : segments
    const report = await make(file, Date.now()).finally(() => rm(file, { force: true }))
    if (report === undefined) return false
    const sql =
      'INSERT INTO report VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET body = excluded.body'
    await database.run({ statements: [{ sql, parameters: [name, JSON.stringify(report)] }] })
    return true
  }
}

function totalsOf(customers: readonly Customer[]) {
  return {
    customers: customers.length,
    orders: sumOf(customers.map(({ orders }) => orders)),
    cents: sumOf(customers.map(({ cents }) => cents)),
  }
}

/** @returns what the customers paid for the exported sales. */
async function exportSales(database: SqlDatabase, file: string, untilMs: number): Promise<number> {
  const sql = `SELECT * FROM sale WHERE (at_ms, order_id) > (?1, ?2) AND at_ms <= ?3
               ORDER BY at_ms, order_id LIMIT 2000`
  let cents = 0
  for (let after = [untilMs - dayMs, '']; ;) {
    const page = await rowsOf(database, sql, ...after, untilMs)
    const last = page.at(-1)
    if (last === undefined) return cents
    await appendFile(
      file,
      jsonLinesOf(page.map((row) => ({ ...row, items: JSON.parse(String(row.items)) }))),
    )
    cents += sumOf(page.map((row) => Number(row.cents)))
    after = [Number(last.at_ms), String(last.order_id)]
  }
}
