/** A service with a cache, a search index and a consumer group that follow the table `products`. */
import { cache, searchIndex, tableChanges } from 'holdfast/data'

export const productsTable = 'CREATE TABLE products (sku VARCHAR(20) PRIMARY KEY, name VARCHAR(50))'

export function defineShop(node, { hasIndex = true } = {}) {
  const changes = tableChanges(node, 'products', { table: 'products', key: 'sku', everyMs: 10 })
  async function readNames(skus: readonly string[]) {
    const database = await node.port('database')
    const { rows } = await database.run({ text: 'SELECT sku, name FROM products', values: [] })
    const wanted = rows.filter(({ sku }) => skus.includes(sku))
    return new Map(wanted.map(({ sku, name }) => [sku, { name }]))
  }
  const names = cache(node, 'names', {
    freshMs: 3_600_000,
    follows: [changes],
    load: async (sku) => (await readNames([sku])).get(sku)?.name,
  })
  const index =
    hasIndex &&
    searchIndex(node, 'products', {
      fields: { name: 'text' },
      source: { changes, load: readNames },
    })
  const seen: string[] = []
  changes.group('export').consume(({ kind, key }) => void seen.push(key ?? kind))
  return {
    names,
    seen,
    /** The names in the index, once it has caught up. */
    async indexed() {
      await index.ready()
      return (await index.find('')).hits.map(({ document }) => document.name).sort()
    },
  }
}

export const run = async (node, text) => (await node.port('database')).run({ text, values: [] })

export const patience = { timeout: 60_000, interval: 50 }
