/**
 * The hit ratio of `lru` and `lfu` on access traces: files with one key on each line, plain or gzipped. The simulator of
 * Caffeine (github.com/ben-manes/caffeine) publishes such traces, and names their sources.
 *
 *   npm run build && node bench/peers/cache-eviction.mjs FOLDER [ENTRIES]
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join, parse } from 'node:path'
import process from 'node:process'
import { gunzipSync } from 'node:zlib'
import { createBoundedMap, lfu, lru } from '../../dist/features/caches/eviction.js'

const [folder, entries = '512'] = process.argv.slice(2)
if (folder === undefined) {
  console.error('usage: node bench/peers/cache-eviction.mjs FOLDER [ENTRIES]')
  process.exit(2)
}

function hitPercent(policy, keys) {
  const map = createBoundedMap(policy({ entriesMax: Number(entries) }), () => {})
  let hits = 0
  for (const key of keys) {
    if (map.get(key)) hits += 1
    else map.set(key, {})
  }
  return (100 * hits) / keys.length
}

const rows = readdirSync(folder).map((file) => {
  const bytes = readFileSync(join(folder, file))
  const keys = String(file.endsWith('.gz') ? gunzipSync(bytes) : bytes)
    .trim()
    .split(/\r?\n/)
  return { trace: parse(file).name, lru: hitPercent(lru, keys), lfu: hitPercent(lfu, keys) }
})
const mean = (column) => rows.reduce((sum, row) => sum + row[column], 0) / rows.length
console.log('| trace | `lru` | `lfu` |\n| --- | --: | --: |')
for (const row of [...rows, { trace: 'mean', lru: mean('lru'), lfu: mean('lfu') }]) {
  console.log(`| ${row.trace} | ${row.lru.toFixed(1)} | ${row.lfu.toFixed(1)} |`)
}
