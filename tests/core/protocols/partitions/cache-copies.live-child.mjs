/**
 * A member of a cache that is spread over the nodes themselves.
 */
import { cache } from 'holdfast/data'
import { members, node, serve } from './member.mjs'

const prices = cache(node, 'prices', { freshMs: 600_000, members, copies: 3 })
await serve({ set: (cents) => prices.set('soap', cents), get: () => prices.get('soap') })
