/**
 * One instance of the gateway, wherever it runs: everything but the door. Whoever opens it decides how
 * customers come in, then starts the node.
 */

import type { HoldfastNode } from 'holdfast'
import { client, consistentHash } from 'holdfast/services'
import { account, inventory, order } from '../shared/contracts.ts'
import { openDatabase } from '../shared/databases.ts'
import { callOptions, type ShopContext, shopNode } from '../shared/shop-node.ts'
import { audit } from './audit.ts'
import { catalogue } from './catalogue.ts'
import { productSearch } from './product-search.ts'
import { type ShopApi, type ShopApiParts, shopApi } from './shop-api.ts'

export interface GatewayContext extends ShopContext {
  /** See `ShopApiParts`: SHA-256 is Node's, so it comes from outside. */
  readonly hash: ShopApiParts['hash']
  /** Where the node listens, if it serves. Default: any free port of this machine. */
  readonly listen?: string
}

export async function openGateway(
  context: GatewayContext,
  apiOf: typeof shopApi = shopApi,
): Promise<{ readonly node: HoldfastNode; readonly api: ShopApi }> {
  const { observer, hash, listen } = context
  const node = shopNode(context, listen ? { listen } : {})
  const { clock, random } = node.runtime
  const books = {
    orders: await openDatabase(node, 'order', context),
    stock: await openDatabase(node, 'inventory', context),
    ledger: await openDatabase(node, 'account', context),
  }
  const stock = client(node, inventory, callOptions)
  const api = apiOf({
    order: client(node, order, { ...callOptions, balancer: consistentHash() }),
    inventory: stock,
    catalogue: catalogue(node, stock),
    account: client(node, account, callOptions),
    newId: () => random.id('request'),
    hash,
    search: productSearch(node),
    invariants: audit(clock, observer, books),
  })
  return { node, api }
}
