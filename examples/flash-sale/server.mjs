/** One server of the sale: `POST /buy/SKU/BUYER` and `POST /pay/SKU/BUYER`. */
import { createServer } from 'node:http'
import { buy, expire, expiry, node, pay } from './sale.mjs'

const actions = { buy, pay }

// A real shop takes the buyer from the session, and lets only its payment provider call `pay`.
const server = createServer(async (request, response) => {
  const [, action, sku, buyer] =
    /^\/(buy|pay)\/([a-z\d-]{1,64})\/(\d{1,15})$/.exec(request.url) ?? []
  if (request.method !== 'POST' || action === undefined) return response.writeHead(404).end()
  try {
    const result = await actions[action](sku, Number(buyer))
    response.writeHead(result === 'too-fast' ? 429 : 200).end(result)
  } catch (error) {
    // Both actions are safe to repeat, so the client can retry after any error.
    if (error.code !== 'busy') console.error(error)
    response.writeHead(503).end()
  }
})

expiry.consume(expire)
process.once('disconnect', () => process.exit())
await node.start()
server.listen(Number(process.env.PORT ?? 0), '127.0.0.1', () => {
  process.send?.(server.address().port)
})
