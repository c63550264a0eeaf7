/** Protocol endpoints: one procedure over HTTP, Connect and gRPC. Needs zod, @bufbuild/protobuf and @connectrpc/connect. */
import { holdfast, refuse } from 'holdfast'
import { gateway, procedure, serve, service } from 'holdfast/services'
import { z } from 'zod'

const reserve = procedure({
  input: z.object({ sku: z.string(), count: z.int().min(1) }),
  output: z.object({ sku: z.string(), left: z.int() }),
})
const inventory = service('inventory', { procedures: { reserve, wipe: procedure() } })

const node = holdfast({ namespace: 'examples' })
serve(node, inventory, {
  reserve: ({ sku, count }) => (count > 9 ? refuse('sold out') : { sku, left: 9 - count }),
  wipe() {},
})
const front = gateway(node, 'api', {
  listen: '127.0.0.1:0',
  routes: [{ service: inventory, procedures: ['reserve'], doors: ['http', 'connect', 'grpc'] }],
})
await node.start()

const ask = (path, init) => fetch(`http://${front.address}${path}`, init)
async function post(path, count) {
  const headers = { 'content-type': 'application/json' }
  const body = JSON.stringify({ sku: 'soap', count })
  const response = await ask(path, { method: 'POST', headers, body })
  return [response.status, await response.json()]
}
console.log('HTTP:', ...(await post('/inventory/v1/reserve', 2)))
console.log('Connect:', ...(await post('/inventory.v1.Inventory/Reserve', 2)))
const [status, { detail }] = await post('/inventory/v1/reserve', 10)
console.log('refused:', status, detail)
console.log('not named:', (await post('/inventory/v1/wipe'))[0])
console.log(Object.keys((await (await ask('/openapi.json')).json()).paths)) // for people: /openapi
console.log((await (await ask('/inventory.v1.proto')).text()).match(/rpc .*/)[0]) // for gRPC
await node.stop()
