/** An application that follows a table, and another program that writes it. */
import { expect, onTestFinished } from 'vitest'
import { cache, lru, tableChanges } from '../../../src/api/data.ts'
import { type HoldfastOptions, holdfast } from '../../../src/index.ts'

export interface Place {
  readonly engines: Partial<HoldfastOptions>
  /** For `doctor`. */
  readonly url: string
  /** Names are written in double quotes for every engine. */
  run(text: string): Promise<Record<string, unknown>[]>
  connect?(): Promise<{ query(text: string): Promise<unknown>; release(): void }>
}

export const eventually = (read: () => unknown) =>
  expect.poll(read, { timeout: 90_000, interval: 20 })

let count = 0

export async function createTable({ run }: Place, columns = 'id BIGINT PRIMARY KEY, cents INT') {
  const table = `products_${++count}`
  await run(`CREATE TABLE ${table} (${columns})`)
  return table
}

export function define(place: Place, table: string, options = {}, engines = place.engines) {
  const events: Record<string, unknown>[] = []
  const observe = [{ event: (event, fields) => void events.push({ event, ...fields }) }]
  const node = holdfast({ namespace: `shop${count}`, singleton: false, observe, ...engines })
  onTestFinished(() => node.stop())
  const changes = tableChanges(node, 'products', { table, key: 'id', everyMs: 10, ...options })
  return {
    node,
    changes,
    named: (name: string) => events.filter(({ event }) => event === name),
    prices: () =>
      cache(node, 'prices', {
        freshMs: 3_600_000,
        absentMs: 3_600_000,
        near: lru({ entriesMax: 100 }),
        follows: [changes],
        load: async (id) =>
          (await place.run(`SELECT cents FROM ${table} WHERE id = '${id}'`))[0]?.cents ?? null,
      }),
    consume() {
      const seen: unknown[] = []
      changes.group('test').consume((change) => void seen.push(change))
      return seen
    },
  }
}

export async function startPrices(...definition: Parameters<typeof define>) {
  const app = define(...definition)
  const prices = app.prices()
  await app.node.start()
  return { ...app, prices }
}
