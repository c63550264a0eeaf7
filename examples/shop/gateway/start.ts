/**
 * One instance of the gateway, wherever it runs: everything but the door. Whoever opens it decides how
 * customers come in, then starts the node.
 */

import type { HoldfastNode } from 'holdfast'
import { tableChanges } from 'holdfast/data'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { client, consistentHash } from 'holdfast/services'
import { audit } from '../audit/audit.ts'
import type { Books, Check } from '../audit/books.ts'
import { invariants } from '../audit/invariants.ts'
import { account, giftCards, inventory, order, refunds } from '../shared/contracts.ts'
import { openBooks } from '../shared/databases.ts'
import { retentionOf } from '../shared/retention.ts'
import { callOptions, type ShopContext, shopNode } from '../shared/shop-node.ts'
import { catalogue } from './catalogue.ts'
import { productSearch } from './product-search.ts'
import { type ShopApi, type ShopApiParts, shopApi } from './shop-api.ts'

export interface GatewayContext extends ShopContext {
  /** See `ShopApiParts`: SHA-256 is Node's, so it comes from outside. */
  readonly hash: ShopApiParts['hash']
  /** Where the node listens, if it serves. Default: any free port of this machine. */
  readonly listen?: string
  /** The invariants of what runs only on a real machine. */
  readonly moreChecks?: (books: Books, nowMs: number) => Promise<readonly Check[]>
}

export async function openGateway(
  context: GatewayContext,
  apiOf: typeof shopApi = shopApi,
): Promise<{ readonly node: HoldfastNode; readonly api: ShopApi }> {
  const { observer, hash, listen } = context
  // All callers of the inventory share their records, where a rollout keeps its traffic split.
  const node = shopNode(context, { recordsOf: 'order', ...(listen && { listen }) })
  const { clock, random } = node.runtime
  // Only the audit reads them, and each file takes a thread, so the first audit opens them.
  let books: Books | undefined
  // The table that the catalogue follows must exist. On SQLite, `stockFile` creates it.
  await context.openTables?.('inventory')
  const retention = retentionOf(context.environment)
  const stock = client(node, inventory, callOptions)
  // The simulated shop gives the gateway no database.
  const changes =
    context.drivers?.database && tableChanges(node, 'stock', { table: 'stock', key: 'sku' })
  async function isInStock(sku: string, signal: AbortSignal): Promise<boolean> {
    const level = await stock.level({ sku }, { signal })
    return level !== null && level.available > 0
  }
  const api = apiOf({
    order: client(node, order, { ...callOptions, balancer: consistentHash() }),
    inventory: stock,
    catalogue: catalogue(node, stock, changes ? [changes] : []),
    account: client(node, account, callOptions),
    giftCards: client(node, giftCards, { ...callOptions, timeoutMs: 10_000 }),
    refunds: client(node, refunds, callOptions),
    // A store that is away must not stop the sales.
    checkoutLimit: limiter(node, 'checkout', {
      rate: tokenBucket({ count: 50, everyMs: 1_000, burst: 200 }),
      outage: 'allow',
    }),
    newId: () => random.id('request'),
    hash,
    search: productSearch(node, changes && { changes, isInStock }),
    invariants: audit(clock, observer, async (nowMs) => {
      books ??= await openBooks(node, context)
      return [
        ...(await invariants(books, nowMs, retention)),
        ...((await context.moreChecks?.(books, nowMs)) ?? []),
      ]
    }),
  })
  return { node, api }
}
