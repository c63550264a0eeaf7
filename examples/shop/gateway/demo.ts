/**
 * What the demo adds to the gateway, so that the console has something to show: customers, a reverse proxy for them, and a rule.
 */
import { dynamicRules, type HoldfastNode } from 'holdfast'
import { gateway, registration } from 'holdfast/services'
import { simulatedCustomers } from './simulated-customers.ts'

const to = 'shop-http'
const paths = ['/api/orders', '/api/catalogue/*', '/api/search']
const saleMs = 7 * 86_400_000

/**
 * Call it before the node starts.
 * @param address that of the shop's HTTP server.
 * @returns a function for the started node, which sets a rule and sends customers. Its result stops them.
 */
export function addDemo(node: HoldfastNode, address: string): () => Promise<() => Promise<void>> {
  const rules = dynamicRules(node)
  registration(node, to, { address })
  const routes = paths.map((path) => ({ path, to }))
  const storefront = gateway(node, 'storefront', { listen: '127.0.0.1:0', routes })
  return async () => {
    // A restart must not undo what an operator has changed.
    if ((await rules.history()).length === 0)
      await rules.set('limiter/checkout', { count: 100 }, { by: 'spring sale', forMs: saleMs })
    return simulatedCustomers(storefront.address ?? address)
  }
}
