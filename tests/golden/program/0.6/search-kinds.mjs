/** Search indexes and collected logs. See `../store-kinds.mjs` for the form. */
import fs from 'node:fs'
import { join } from 'node:path'
import { searchIndex, tableChanges } from 'holdfast/data'
import { logs } from 'holdfast/observability'
import { packed, unpacked } from '../0.3/file-kinds.mjs'
import { all, until, yearMs } from '../waiting.mjs'
import { createTable, nodeWithMount } from './shared.mjs'

const needs = ['search']
const idsOf = async (index, ...query) => (await index.find(...query)).hits.map(({ id }) => id)
const documentsOf = async (index) =>
  Object.fromEntries((await index.find('')).hits.map(({ id, document }) => [id, document.by]))

export const kinds = {
  'search index with parts of words, weights and ranges': {
    needs,
    expected: { part: ['2'], joined: ['1'], split: ['1'], weighted: ['3', '1'], range: ['1', '3'] },
    define({ node }) {
      const fields = { name: { kind: 'text', weight: 5 }, about: 'text', price: 'number' }
      const offers = searchIndex(node, 'offers', { fields })
      return {
        async write() {
          await offers.set(1, { name: 'Wi-Fi stick', about: '128GB case', price: 19.99 })
          await offers.set(2, { name: '女装连衣裙', about: 'red', price: 200 })
          await offers.set(3, { name: 'Leather case', about: 'dark brown', price: -0.5 })
        },
        read: async () => ({
          part: await idsOf(offers, '衣裙'),
          joined: await idsOf(offers, 'wifi'),
          split: await idsOf(offers, '128 gb'),
          weighted: await idsOf(offers, 'case'),
          range: await idsOf(offers, '', {
            where: { price: { min: -1, max: 20 } },
            sort: { price: 'desc' },
          }),
        }),
      }
    },
  },
  'search documents with the versions of their rows': {
    needs,
    not: ['opensearch'], // it forgets a deletion after a minute
    expected: { newer: 'write', older: 'read' },
    define({ node, mode }) {
      const rows = searchIndex(node, 'rows', { fields: { by: 'keyword' } })
      return {
        async write() {
          await rows.set('older', { by: mode }, { version: 1 })
          await rows.set('newer', { by: mode }, { version: 3 })
          await rows.delete('deleted', { version: 3 })
        },
        async read() {
          for (const id of ['older', 'newer', 'deleted'])
            await rows.set(id, { by: mode }, { version: 2 })
          return documentsOf(rows)
        },
      }
    },
  },
  'search index whose next generation is being filled': {
    needs,
    expected: { serving: 2, ids: ['before', 'meanwhile'] },
    define({ newNode, mode }) {
      function define(generation) {
        const node = newNode({ namespace: 'articles' })
        const fields = { title: 'text', ...(generation === 2 && { author: 'keyword' }) }
        return { node, articles: searchIndex(node, 'articles', { generation, fields }) }
      }
      const { node, articles } = define(mode === 'write' ? 1 : 2)
      const article = { title: 'Soap', author: 'ann' }
      return {
        async write() {
          await articles.set('before', article)
          await node.stop()
          // A fill waits for a second before its first page.
          const next = define(2)
          await next.articles.set('meanwhile', article)
          await next.node.stop()
        },
        async read() {
          await articles.ready({ timeoutMs: 90_000 })
          const ids = await idsOf(articles, 'soap', { where: { author: 'ann' } })
          return { serving: (await articles.status()).serving, ids: ids.sort() }
        },
      }
    },
  },
  // The reader cannot load `kept`, so its document stays also after the reset that a restored server causes.
  'search index that follows a table, with a failed row': {
    needs: ['search', 'database'],
    expected: { kept: 'write', failed: 'read', added: 'read' },
    async define(context) {
      const { newNode, own, mode } = context
      const insert = (id) => own.query(`INSERT INTO app_product VALUES ('${id}')`)
      if (mode === 'write') {
        await createTable(context, 'app_product (id VARCHAR(9) PRIMARY KEY)')
        for (const id of ['kept', 'failed']) await insert(id)
      }
      const node = newNode({ namespace: 'catalogue', observe: [] })
      const changes = tableChanges(node, 'products', { table: 'app_product', key: 'id' })
      function load(ids) {
        if (ids.includes(mode === 'write' ? 'failed' : 'kept')) throw new Error('cannot load')
        return new Map(ids.map((id) => [id, { by: mode }]))
      }
      const options = { generation: 3, fields: { by: 'keyword' }, source: { changes, load } }
      const products = searchIndex(node, 'products', options)
      return {
        async write() {
          await until(async () => {
            const { fill, source } = await products.status()
            return !fill && source.failedRows > 0 && (await documentsOf(products)).kept
          })
          await node.stop()
          await insert('added')
        },
        async read() {
          await until(async () => {
            const { failed, added } = await documentsOf(products)
            return failed && added
          })
          return documentsOf(products)
        },
      }
    },
  },
  // Each line has the service of the process that collected it.
  'log lines, and the checkpoint of a file that is then rotated': {
    needs: ['search', 'records'],
    not: ['opensearch'],
    expected: ['read after the rotation', 'read before the rotation', 'write collected'],
    define(context, facts) {
      const folder = unpacked(context.folder, facts?.files)
      const file = join(folder, 'app.log')
      const append = (msg) => fs.appendFileSync(file, `${JSON.stringify({ level: 50, msg })}\n`)
      if (facts) {
        fs.renameSync(file, join(folder, 'yesterday.txt'))
        append('after the rotation')
      }
      const node = nodeWithMount(context, 'collecting', folder)
      const collected = logs(node, 'shop', {
        files: [{ path: '/mounted/*.log', service: context.mode }],
        machine: 'web-1',
        retainMs: yearMs,
      })
      return {
        async write() {
          append('collected')
          await collected.flush()
          await node.stop()
          append('before the rotation')
          return { files: packed(folder) }
        },
        async read() {
          await collected.flush()
          const lines = await all(collected.find('', { levelMin: 'warn', limit: 100 }))
          return lines.map(({ process, text }) => `${process} ${text}`).sort()
        },
      }
    },
  },
}
