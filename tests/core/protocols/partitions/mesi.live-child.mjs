/**
 * A process with a coherent cache.
 */
import { cache } from 'holdfast/data'
import { node, serve } from './member.mjs'

const prices = cache(node, 'prices', {
  freshMs: 3_600_000,
  coherence: 'mesi',
  ttlMs: 3_000,
  timeoutMs: 1_000,
})
await serve({
  get: prices.get,
  set: prices.set,
  isDirectory: async () => (await node.publications.read())['coherence/prices'].isDirectory,
})
