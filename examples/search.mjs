/** Distributed search: four shards rank their matches, and the merged result reads like that of one index. */
import { holdfast } from 'holdfast'
import { searchIndex } from 'holdfast/data'
import { otherwise, search } from './engine.mjs'

const node = holdfast({ namespace: 'examples', search, otherwise })
const catalogue = searchIndex(node, 'products', {
  fields: { name: 'text', category: 'keyword', priceCents: 'number' },
  shards: 4,
})
const products = {
  'soap-1': { name: 'Kelp soap', category: 'bath', priceCents: 450 },
  'soap-2': { name: 'Dish soap with kelp and sea salt', category: 'kitchen', priceCents: 300 },
  'soap-3': { name: '这块肥皂是用海藻做的', category: 'bath', priceCents: 900 },
}
await Promise.all(Object.entries(products).map(([sku, product]) => catalogue.set(sku, product)))

const found = await catalogue.find('kelp soap', { facets: ['category'], highlight: ['name'] })
const marked = ({ text, isMatch }) => (isMatch ? `[${text}]` : text)
console.log('"kelp soap" over four shards, best match first:')
for (const { id, highlights } of found.hits)
  console.log(' ', id, highlights.name.map(marked).join(''))
console.log('Matches by category:', found.facets.category)

const ids = ({ hits }) => hits.map(({ id }) => id).join()
const where = { category: 'bath', priceCents: { max: 499 } }
console.log('Bath products under 500 cents:', ids(await catalogue.find('', { where })))
console.log('A search for 肥皂 (soap):', ids(await catalogue.find('肥皂')))
await node.stop()
console.log(
  '\nNotice: each shard returns only ids and scores (query). Documents are read just for the merged page (fetch).',
)
