/** Cache and database: an update leaves the cache stale; write-through or invalidation in the transaction repairs it. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { cache } from 'holdfast/data'
import { closeDatabase, database, sql, sqlIn, transaction } from './database.mjs'
import { cacheDriver } from './engine.mjs'

await sql('CREATE TABLE product (sku varchar(40), cents INT)')
await sql("INSERT INTO product VALUES ('soap', 499)")
const load = async (sku) => (await sql('SELECT cents FROM product WHERE sku = ?', sku))[0].cents
const update = (tx, sku, cents) =>
  sqlIn(tx, 'UPDATE product SET cents = ? WHERE sku = ?', cents, sku)

const node = holdfast({ namespace: 'examples', cache: cacheDriver(), database })
let loads = 0
const prices = cache(node, 'prices', {
  freshMs: 3_600_000,
  timeoutMs: 60_000,
  load(sku) {
    loads += 1
    return load(sku)
  },
  save: (sku, cents) => transaction((tx) => update(tx, sku, cents)),
})
const pages = cache(node, 'pages', {
  freshMs: 3_600_000,
  timeoutMs: 60_000,
  async load(path, { addTags }) {
    addTags(['product:soap'])
    return `${path} shows ${await load('soap')}`
  },
})
await node.start()
async function compare(title) {
  const [stored, cached] = [await load('soap'), await prices.get('soap')]
  console.log(`${title}: database ${stored}, cache ${cached}${stored === cached ? '' : ' (STALE)'}`)
}

const reads = await Promise.all(Array.from({ length: 1_000 }, () => prices.get('soap')))
console.log(`A hot key: ${reads.length} concurrent misses cause ${loads} database read.`)

await transaction((tx) => update(tx, 'soap', 549))
await compare('After an update that bypasses the cache')

await prices.set('soap', 599)
await compare('After a write through the cache')

await transaction(async (tx) => {
  await update(tx, 'soap', 649)
  await prices.invalidate(tx, 'soap') // removes the entry if and only if this commits
})
while ((await prices.get('soap')) === 599) await sleep(10)
await compare('A moment after an update that invalidates in its transaction')

const showPages = async () => `${await pages.get('/soap')}, ${await pages.get('/offers')}`
await showPages()
await prices.set('soap', 699)
console.log(`Two cached pages after the price became 699: ${await showPages()}`)
await pages.deleteTag('product:soap')
console.log(`After their tag is deleted: ${await showPages()}`)

console.log(
  '\nNotice: the stale entry would have lasted for its whole TTL. An invalidation that commits with the update survives a crash.',
)
await node.stop()
await closeDatabase()
